# Prometheus rules. Each names a trouble, and its annotation `page` links to the page that answers it. Set the address at
# which people reach a relay as `outbox_page` under `global.external_labels`.
groups:
  - name: outboxd
    rules:
      - alert: OutboxdDown
        expr: up{job="outboxd"} == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "relay {{ $labels.instance }} does not answer"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
      - alert: OutboxdMessagesLate
        expr: max by (topic) (outboxd_oldest_due_seconds) > 300
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "the oldest due message of topic {{ $labels.topic }} has waited {{ $value | humanizeDuration }}"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/messages?state=pending&topic={{ urlquery $labels.topic }}'
      - alert: OutboxdDeadLetters
        # A topic's first dead letter is a counter that begins with 1: increase() sees no step in it, so a new counter counts too.
        # The other counters here are there from a relay's start.
        expr: >-
          sum by (topic) (increase(outboxd_settled_total{result="dead"}[10m])) > 0
          or
          sum by (topic) (outboxd_settled_total{result="dead"} unless outboxd_settled_total{result="dead"} offset 10m) > 0
        labels: { severity: ticket }
        annotations:
          summary: "messages of topic {{ $labels.topic }} died; see: outboxd messages list --state dead"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/failures?topic={{ urlquery $labels.topic }}'
      - alert: OutboxdTopicParked
        expr: max by (topic) (outboxd_topics_parked) == 1
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "topic {{ $labels.topic }} waits: its plugin is unhealthy; see: outboxd plugin list"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/#plugins'
      - alert: OutboxdTopicUnrouted
        expr: min by (topic) (outboxd_unrouted_messages) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "messages of topic {{ $labels.topic }} wait: no relay has a plugin for it"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/#plugins'
      - alert: OutboxdKeysBlocked
        expr: max by (topic) (outboxd_blocked_keys) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} keys of topic {{ $labels.topic }} wait behind a dead letter; see: outboxd keys --state blocked"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/keys?state=blocked&topic={{ urlquery $labels.topic }}'
      - alert: OutboxdSettlesFenced
        expr: sum by (instance) (increase(outboxd_settles_fenced_total[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "relay {{ $labels.instance }} lost leases: messages came twice; is the host stalled, or relay.lease too short?"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/failures'
      - alert: OutboxdSettlesUnknown
        expr: sum by (instance) (increase(outboxd_settles_unknown_total[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "relay {{ $labels.instance }} could not learn what became of results: the database was away or slow"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
      - alert: OutboxdListenerLost
        expr: min by (instance) (outboxd_listener_up) == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "relay {{ $labels.instance }} hears no notification: messages wait for its poll"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
      - alert: OutboxdSnapshotHeld
        expr: max(outboxd_oldest_snapshot_seconds) > 900
        labels: { severity: ticket }
        annotations:
          summary: "a transaction keeps dead rows for {{ $value | humanizeDuration }} already, and claims get slower; who: outboxd doctor"
          page: '{{ or $externalLabels.outbox_page "http://127.0.0.1:8787" }}/'
