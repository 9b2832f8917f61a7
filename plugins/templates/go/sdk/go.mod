module outboxd

go 1.27
