# promtool test rules docs/deploy/alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    external_labels: { outbox_page: "https://outboxd.example" }
    input_series:
      - { series: 'outboxd_oldest_due_seconds{topic="orders", instance="a"}', values: '0+60x20' }
      - { series: 'outboxd_oldest_due_seconds{topic="quick", instance="a"}', values: '1x20' }
      # The first one, as a relay exports it; one more than there were.
      - { series: 'outboxd_settled_total{topic="orders", instance="a", result="dead"}', values: '_x15 1x30' }
      - { series: 'outboxd_settled_total{topic="mail", instance="a", result="dead"}', values: '7x29 8x20' }
      - { series: 'up{job="outboxd", instance="a"}', values: '1x30' }
      - { series: 'up{job="outboxd", instance="b"}', values: '1x9 0x20' }
      - { series: 'outboxd_settled_total{topic="quick", instance="a", result="delivered"}', values: '0+100x20' }
      - { series: 'outboxd_topics_parked{topic="orders", instance="a"}', values: '0x5 1x15' }
      - { series: 'outboxd_unrouted_messages{topic="orders", instance="a"}', values: '3x20' }
      - { series: 'outboxd_unrouted_messages{topic="orders", instance="b"}', values: '0x20' }
      - { series: 'outboxd_unrouted_messages{topic="mail", instance="a"}', values: '3x20' }
      - { series: 'outboxd_unrouted_messages{topic="mail", instance="b"}', values: '3x20' }
      - { series: 'outboxd_blocked_keys{topic="orders", instance="a"}', values: '0x5 2x20' }
      - { series: 'outboxd_settles_fenced_total{instance="a"}', values: '0x9 2x10' }
      - { series: 'outboxd_settles_fenced_total{instance="b"}', values: '0x20' }
      - { series: 'outboxd_settles_unknown_total{instance="a"}', values: '0x20' }
      - { series: 'outboxd_settles_unknown_total{instance="b"}', values: '0x9 1x10' }
      - { series: 'outboxd_listener_up{instance="a"}', values: '1x5 0x20' }
      - { series: 'outboxd_listener_up{instance="b"}', values: '1x25' }
      - { series: 'outboxd_oldest_snapshot_seconds{instance="a"}', values: '0+60x30' }
      - { series: 'outboxd_oldest_snapshot_seconds{instance="b"}', values: '0+60x30' }
      - { series: 'outboxd_outboxes{outbox="eu", state="down", instance="a"}', values: '0x5 1x20' }
      - { series: 'outboxd_outboxes{outbox="us", state="down", instance="a"}', values: '0x25' }
    alert_rule_test:
      - alertname: OutboxdOutboxDown
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: page, outbox: eu }
            exp_annotations:
              summary: "outbox eu is unreachable, not migrated or of another environment; see: outboxd doctor"
              page: "https://outboxd.example/"
      - alertname: OutboxdDown
        eval_time: 11m
        exp_alerts: []
      - alertname: OutboxdDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: page, job: outboxd, instance: b }
            exp_annotations:
              summary: "relay b is down"
              page: "https://outboxd.example/"
      - alertname: OutboxdMessagesLate
        eval_time: 8m
        exp_alerts: []
      - alertname: OutboxdMessagesLate
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: page, topic: orders }
            exp_annotations:
              summary: "the oldest due message of topic orders has waited 12m 0s"
              page: "https://outboxd.example/messages?state=pending&topic=orders"
      - alertname: OutboxdDeadLetters
        eval_time: 14m
        exp_alerts: []
      - alertname: OutboxdDeadLetters
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: ticket, topic: orders }
            exp_annotations:
              summary: "messages of topic orders were dead-lettered; see: outboxd messages list --state dead"
              page: "https://outboxd.example/failures?topic=orders"
      - alertname: OutboxdDeadLetters
        eval_time: 26m
        exp_alerts: []
      - alertname: OutboxdDeadLetters
        eval_time: 32m
        exp_alerts:
          - exp_labels: { severity: ticket, topic: mail }
            exp_annotations:
              summary: "messages of topic mail were dead-lettered; see: outboxd messages list --state dead"
              page: "https://outboxd.example/failures?topic=mail"
      - alertname: OutboxdKeysBlocked
        eval_time: 15m
        exp_alerts: []
      - alertname: OutboxdKeysBlocked
        eval_time: 17m
        exp_alerts:
          - exp_labels: { severity: ticket, topic: orders }
            exp_annotations:
              summary: "2 keys of topic orders are blocked by a dead letter; see: outboxd keys --state blocked"
              page: "https://outboxd.example/keys?state=blocked&topic=orders"
      - alertname: OutboxdTopicParked
        eval_time: 9m
        exp_alerts:
          - exp_labels: { severity: page, topic: orders }
            exp_annotations:
              summary: "topic orders is parked because its plugin keeps failing; new messages are still tried; see: outboxd plugin list"
              page: "https://outboxd.example/#plugins"
      - alertname: OutboxdTopicUnrouted
        eval_time: 9m
        exp_alerts: []
      # Of topic orders one relay has the plugin: the messages are delivered there.
      - alertname: OutboxdTopicUnrouted
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: ticket, topic: mail }
            exp_annotations:
              summary: "messages of topic mail are waiting because no relay has a plugin for it"
              page: "https://outboxd.example/#plugins"
      - alertname: OutboxdSettlesFenced
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: a }
            exp_annotations:
              summary: "relay a lost leases, which causes duplicates; check for stalls, or raise relay.lease"
              page: "https://outboxd.example/failures"
      - alertname: OutboxdSettlesUnknown
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: b }
            exp_annotations:
              summary: "relay b could not confirm that results were saved; the database was slow or unavailable"
              page: "https://outboxd.example/"
      - alertname: OutboxdListenerLost
        eval_time: 10m
        exp_alerts: []
      - alertname: OutboxdListenerLost
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: a }
            exp_annotations:
              summary: "relay a receives no notifications and is only polling"
              page: "https://outboxd.example/"
      - alertname: OutboxdSnapshotHeld
        eval_time: 15m
        exp_alerts: []
      - alertname: OutboxdSnapshotHeld
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              summary: "a transaction, standby or slot has blocked vacuum for 16m 0s, so the table grows; see: outboxd doctor"
              page: "https://outboxd.example/"
  - interval: 1m
    external_labels: { outbox_page: "https://outboxd.example" }
    input_series:
      - { series: 'outboxd_discovery_problem{entry="tenants", kind="failed", instance="a"}', values: '1x20' }
      - { series: 'outboxd_discovery_problem{entry="shop", kind="skipped-shards", instance="a"}', values: '1x20' }
      - { series: 'outboxd_discovery_problem{entry="trials", kind="failed", instance="a"}', values: '0x5 1x3 0x12' }
      - { series: 'outboxd_discovery_problem{entry="trials", kind="skipped-names", instance="a"}', values: '1x20' }
      - { series: 'outboxd_oldest_waiting_seconds{topic="orders", cause="failure", instance="a"}', values: '0+60x40' }
      - { series: 'outboxd_oldest_waiting_seconds{topic="orders", cause="key", instance="a"}', values: '5x40' }
      - { series: 'outboxd_oldest_waiting_seconds{topic="hooks/@endpoints", cause="failure", instance="a"}', values: '0+60x40' }
      - { series: 'outboxd_schedule_stopped{schedule="report", instance="a"}', values: '1x20' }
      # Relay b serves this schedule's outbox.
      - { series: 'outboxd_schedule_stopped{schedule="eu", instance="a"}', values: '1x20' }
      - { series: 'outboxd_schedule_stopped{schedule="eu", instance="b"}', values: '0x20' }
      - { series: 'outboxd_locked_results{instance="a"}', values: '3x20' }
      - { series: 'outboxd_locked_results{instance="b"}', values: '0x5 1 0x14' }
    alert_rule_test:
      - alertname: OutboxdDiscoveryFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: page, entry: tenants, kind: failed }
            exp_annotations:
              summary: "some outboxes of tenants may not be served (discovery: failed); see: outboxd doctor"
              page: "https://outboxd.example/"
          - exp_labels: { severity: page, entry: shop, kind: skipped-shards }
            exp_annotations:
              summary: "some outboxes of shop may not be served (discovery: skipped-shards); see: outboxd doctor"
              page: "https://outboxd.example/"
      - alertname: OutboxdNamesSkipped
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: ticket, entry: trials }
            exp_annotations:
              summary: "the discovery query of trials returns rows that are skipped; see: outboxd doctor"
              page: "https://outboxd.example/"
      - alertname: OutboxdMessagesWaiting
        eval_time: 35m
        exp_alerts: []
      - alertname: OutboxdMessagesWaiting
        eval_time: 36m
        exp_alerts:
          - exp_labels: { severity: ticket, topic: orders, cause: failure }
            exp_annotations:
              summary: "a message of topic orders has waited 36m 0s (cause: failure); its page says for what"
              page: "https://outboxd.example/messages?state=pending,held&topic=orders"
      - alertname: OutboxdScheduleStopped
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: ticket, schedule: report }
            exp_annotations:
              summary: "schedule report has stopped; see the relay's log and: outboxd doctor"
              page: "https://outboxd.example/"
      - alertname: OutboxdResultsLocked
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: a }
            exp_annotations:
              summary: "3 results of relay a wait for a row lock; look for a transaction that was left open"
              page: "https://outboxd.example/"
  - interval: 1m
    external_labels: { outbox_page: "https://outboxd.example" }
    input_series:
      # A quiet night with 20 broken endpoints; then 6 more fail while others work; then none works.
      - { series: 'outboxd_endpoints{state="healthy", instance="a"}', values: '500x70' }
      - { series: 'outboxd_endpoints{state="failing", instance="a"}', values: '20x70' }
      - { series: 'outboxd_endpoints{state="newly-failing", instance="a"}', values: '1x20 6x50' }
      - { series: 'outboxd_settled_total{topic="hooks/@endpoints", result="delivered", instance="a"}', values: '0x19 10+10x20 210x30' }
    alert_rule_test:
      - alertname: OutboxdEndpointsFailing
        eval_time: 19m
        exp_alerts: []
      - alertname: OutboxdEndpointsFailing
        eval_time: 40m
        exp_alerts: []
      - alertname: OutboxdEndpointsFailing
        eval_time: 60m
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "every customer endpoint that gets messages is failing; check the relays' network, DNS and proxy"
              page: "https://outboxd.example/endpoints"
  - interval: 1m
    external_labels: { outbox_page: "https://outboxd.example" }
    input_series:
      # One of two endpoints fails, and then the other.
      - { series: 'outboxd_endpoints{state="healthy", instance="a"}', values: '1x20 0x20' }
      - { series: 'outboxd_endpoints{state="failing", instance="a"}', values: '1x40' }
      - { series: 'outboxd_endpoints{state="newly-failing", instance="a"}', values: '0x20 1x20' }
    alert_rule_test:
      - alertname: OutboxdEndpointsFailing
        eval_time: 20m
        exp_alerts: []
      - alertname: OutboxdEndpointsFailing
        eval_time: 31m
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              summary: "every customer endpoint that gets messages is failing; check the relays' network, DNS and proxy"
              page: "https://outboxd.example/endpoints"
  - interval: 1m
    input_series:
      - { series: 'outboxd_settles_fenced_total{job="production", instance="a"}', values: '0x5 stale' }
      - { series: 'outboxd_settles_fenced_total{job="staging", instance="b"}', values: '0x20' }
    alert_rule_test:
      - alertname: OutboxdNoRelay
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: page, job: production }
            exp_annotations:
              summary: "no relay is running in job production"
              page: "http://127.0.0.1:8787/"
  - name: a removed subscriber's copies raise no alert before they are discarded
    interval: 1m
    input_series:
      - { series: 'outboxd_oldest_due_seconds{topic="crm/orders"}', values: 0+60x12 0x10 }
      - { series: 'outboxd_unrouted_messages{topic="crm/orders"}', values: 1+1x12 0x10 }
    alert_rule_test:
      - { alertname: OutboxdMessagesLate, eval_time: 12m, exp_alerts: [] }
      - { alertname: OutboxdTopicUnrouted, eval_time: 12m, exp_alerts: [] }
  - name: a relay that refuses to deliver pages, unless its database is down
    interval: 1m
    input_series:
      - { series: 'outboxd_delivery_stopped{instance="a"}', values: 1x5 }
      - { series: 'outboxd_delivery_stopped{instance="b"}', values: 1x5 }
      - { series: 'outboxd_database_up{instance="b"}', values: 0x5 }
    alert_rule_test:
      - alertname: OutboxdDeliveryStopped
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: page, instance: a }
            exp_annotations:
              summary: "relay a reaches its database but delivers nothing; its /readyz says why"
              page: "http://127.0.0.1:8787/"
  - name: a dead letter right after a restart raises an alert, though its counter looks unchanged
    interval: 1m
    input_series:
      - { series: 'outboxd_settled_total{instance="a", topic="mail", result="dead"}', values: 1x40 }
      - { series: 'outboxd_wakes_total{instance="a", source="poll"}', values: 0+60x19 5+60x20 }
    alert_rule_test:
      - { alertname: OutboxdDeadLetters, eval_time: 19m, exp_alerts: [] }
      - alertname: OutboxdDeadLetters
        eval_time: 21m
        exp_alerts:
          - exp_labels: { severity: ticket, topic: mail }
            exp_annotations:
              summary: "messages of topic mail were dead-lettered; see: outboxd messages list --state dead"
              page: "http://127.0.0.1:8787/failures?topic=mail"
      - { alertname: OutboxdDeadLetters, eval_time: 31m, exp_alerts: [] }
