module {{name}}-plugin

go 1.27

require outboxd v0.0.0

replace outboxd => ./.outboxd/sdk
