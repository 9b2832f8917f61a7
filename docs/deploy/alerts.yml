# Prometheus alert rules. The `page` annotation links to the relevant page of the admin UI. Set the admin UI's address as
# `outbox_page` under `global.external_labels`.
groups:
  - name: outboxd
    rules:
      - alert: OutboxdDown
        # A relay is known by its job, or by a metric that it has exported from startup.
        expr: up{job="outboxd"} == 0 or up == 0 and on (job, instance) last_over_time(outboxd_settles_fenced_total[1d])
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "relay {{ $labels.instance }} is down"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
      - alert: OutboxdNoRelay
        # A target that service discovery has removed has no `up`. The second part is for one of several jobs.
        expr: >-
          absent(outboxd_settles_fenced_total)
          or
          count by (job) (last_over_time(outboxd_settles_fenced_total[1h])) and on () outboxd_settles_fenced_total
          unless count by (job) (outboxd_settles_fenced_total)
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "no relay is running{{ with $labels.job }} in job {{ . }}{{ end }}"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
      - alert: OutboxdDatabaseDown
        expr: outboxd_database_up == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "relay {{ $labels.instance }} cannot reach its database, or waits for a migration; see: outboxd doctor"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
      - alert: OutboxdDeliveryStopped
        expr: outboxd_delivery_stopped == 1 unless outboxd_database_up == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "relay {{ $labels.instance }} reaches its database but delivers nothing; its /readyz says why"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
      - alert: OutboxdOutboxDown
        expr: max by (outbox) (outboxd_outboxes{state="down"}) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "outbox {{ $labels.outbox }} is unreachable, not migrated or of another environment; see: outboxd doctor"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
      - alert: OutboxdDiscoveryFailing
        expr: max by (entry, kind) (outboxd_discovery_problem{kind!="skipped-names"}) > 0
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "some outboxes of {{ $labels.entry }} may not be served (discovery: {{ $labels.kind }}); see: outboxd doctor"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
      - alert: OutboxdNamesSkipped
        expr: max by (entry) (outboxd_discovery_problem{kind="skipped-names"}) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "the discovery query of {{ $labels.entry }} returns rows that are skipped; see: outboxd doctor"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
      - alert: OutboxdMessagesLate
        # The copies of a missing subscriber wait for ten minutes, and are then discarded.
        expr: >-
          max by (topic) (outboxd_oldest_due_seconds) > 300
          unless (
            max by (topic) (outboxd_oldest_due_seconds{topic=~".+/.+"}) < 600
            and max by (topic) (outboxd_unrouted_messages) > 0
          )
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "the oldest due message of topic {{ $labels.topic }} has waited {{ $value | humanizeDuration }}"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/messages?state=pending&topic={{ urlquery $labels.topic }}'
      - alert: OutboxdMessagesWaiting
        # Some customers' endpoints are always failing. OutboxdEndpointsFailing covers all of them failing.
        expr: max by (topic, cause) (outboxd_oldest_waiting_seconds{topic!~".*/@endpoints"}) > 1800
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "a message of topic {{ $labels.topic }} has waited {{ $value | humanizeDuration }} (cause: {{ $labels.cause }}); its page says for what"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/messages?state=pending,held&topic={{ urlquery $labels.topic }}'
      - alert: OutboxdEndpointsFailing
        # Five endpoints have started to fail, or all of at least two are failing, and no endpoint accepts a message.
        expr: >-
          (
            sum(max by (outbox) (outboxd_endpoints{state="newly-failing"})) >= 5
            or
            sum(max by (outbox, state) (outboxd_endpoints)) >= 2 and sum(outboxd_endpoints{state="healthy"}) == 0
          )
          unless sum(increase(outboxd_settled_total{result="delivered",topic=~".*/@endpoints"}[5m])) > 0
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "every customer endpoint that gets messages is failing; check the relays' network, DNS and proxy"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/endpoints'
      - alert: OutboxdScheduleStopped
        # It is enough that one relay publishes the ticks.
        expr: min by (schedule) (outboxd_schedule_stopped) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "schedule {{ $labels.schedule }} has stopped; see the relay's log and: outboxd doctor"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
      - alert: OutboxdDeadLetters
        # A topic's counter first appears with the value 1, which increase() misses, so also alert on new series.
        # One that was missing only because a scrape had failed is not new.
        # After a restart, the counter may be back at its old value by the next scrape, so all of it is new.
        # The other counters in this file exist from startup. A customer endpoint that is down needs no ticket.
        expr: >-
          sum by (topic) (increase(outboxd_settled_total{result="dead",topic!~".*/@endpoints"}[10m])) > 0
          or
          sum by (topic) (
            outboxd_settled_total{result="dead",topic!~".*/@endpoints"}
            unless outboxd_settled_total{result="dead"} offset 10m
            unless (last_over_time(outboxd_settled_total{result="dead"}[1d] offset 10m) and on (job, instance) up offset 10m == 0)
          ) > 0
          or
          sum by (topic) (
            outboxd_settled_total{result="dead",topic!~".*/@endpoints"} and on (job, instance) resets(outboxd_wakes_total[10m]) > 0
          ) > 0
        labels: { severity: ticket }
        annotations:
          summary: "messages of topic {{ $labels.topic }} were dead-lettered; see: outboxd messages list --state dead"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/failures?topic={{ urlquery $labels.topic }}'
      - alert: OutboxdTopicParked
        expr: max by (topic) (outboxd_topics_parked) == 1
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "topic {{ $labels.topic }} is parked because its plugin keeps failing; new messages are still tried; see: outboxd plugin list"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/#plugins'
      - alert: OutboxdTopicUnrouted
        expr: min by (outbox, topic) (outboxd_unrouted_messages) > 0
        # Longer than the copies of a missing subscriber wait.
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "messages of topic {{ $labels.topic }} are waiting because no relay has a plugin for it"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/#plugins'
      - alert: OutboxdKeysBlocked
        expr: max by (topic) (outboxd_blocked_keys) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} keys of topic {{ $labels.topic }} are blocked by a dead letter; see: outboxd keys --state blocked"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/keys?state=blocked&topic={{ urlquery $labels.topic }}'
      - alert: OutboxdSettlesFenced
        expr: sum by (instance) (increase(outboxd_settles_fenced_total[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "relay {{ $labels.instance }} lost leases, which causes duplicates; check for stalls, or raise relay.lease"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/failures'
      - alert: OutboxdSettlesUnknown
        expr: sum by (instance) (increase(outboxd_settles_unknown_total[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "relay {{ $labels.instance }} could not confirm that results were saved; the database was slow or unavailable"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
      - alert: OutboxdResultsLocked
        expr: max by (instance) (outboxd_locked_results) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} results of relay {{ $labels.instance }} wait for a row lock; look for a transaction that was left open"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
      - alert: OutboxdListenerLost
        expr: min by (instance) (outboxd_listener_up) == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "relay {{ $labels.instance }} receives no notifications and is only polling"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
      - alert: OutboxdSnapshotHeld
        expr: max(outboxd_oldest_snapshot_seconds) > 900
        labels: { severity: ticket }
        annotations:
          summary: "a transaction, standby or slot has blocked vacuum for {{ $value | humanizeDuration }}, so the table grows; see: outboxd doctor"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
      - alert: OutboxdProblem
        # Every problem on a relay's list, except a pause and those that have an alert above.
        expr: >-
          outboxd_problems{kind!~"paused|database|stopped|notifications|snapshot|schedules|parked|unrouted|late|blocked-keys|dead-letters|failing"} > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "relay {{ $labels.instance }} has a problem ({{ $labels.kind }}); see: outboxd doctor --admin {{ $labels.instance }}"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
