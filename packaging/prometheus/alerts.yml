# Alert rules for brokers that are scraped as the job "hqueue".
# Keep the threshold of HQueueSubscriberLagging well below the shortest queue TTL.
# Subscribers with --notify are usually customers' endpoints. Their failures count only towards HQueueEndpointsFailing.
groups:
  - name: hqueue
    rules:
      - alert: HQueueBrokerDown
        expr: up{job="hqueue"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Broker {{ $labels.instance }} does not answer
      - alert: HQueueSessionLost
        expr: hqueue_session_held == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Broker {{ $labels.instance }} has no session with ZooKeeper or PostgreSQL
      - alert: HQueueStoreUnreachable
        expr: hqueue_store_reachable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Broker {{ $labels.instance }} cannot reach its message store
      - alert: HQueuePartitionsOffline
        expr: hqueue_partitions_offline > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Broker {{ $labels.instance }} reports offline partitions
      - alert: HQueueLogFailed
        expr: hqueue_log_failed == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Queue {{ $labels.queue }} cannot write its log; check the disk
      - alert: HQueueDataCorrupted
        expr: hqueue_damaged_blocks_total > 0
        labels: {severity: critical}
        annotations:
          summary: Broker {{ $labels.instance }} skipped corrupted blocks
      - alert: HQueueMessagesLost
        expr: hqueue_messages_lost == 1
        labels: {severity: critical}
        annotations:
          summary: The store has lost acknowledged messages of queue {{ $labels.queue }}, as after a restore or a failover
      - alert: HQueuePutsRejected
        expr: rate(hqueue_puts_refused_total[3m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Queue {{ $labels.queue }} keeps rejecting puts
      - alert: HQueueSubscriptionStuck
        expr: >-
          hqueue_subscription_state{state="broken"} == 1
          or (hqueue_subscription_state{state=~"failing|blocked"} == 1 unless on (queue, subscriber) hqueue_subscriber_notifies)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Subscriber {{ $labels.subscriber }} of queue {{ $labels.queue }} is {{ $labels.state }}
      # The causes that are left out have rules of their own.
      - alert: HQueueMessagesHeldBack
        expr: >-
          hqueue_held_back{cause!~"offline|puts_rejected|delayed|failing|blocked|broken|keys_waiting"} == 1
          unless on (queue, subscriber) hqueue_subscriber_notifies
          or label_replace(max without (kind, severity) (hqueue_problem{kind="task_paused"} == 1), "cause", "task_paused", "", "")
          unless on (queue, subscriber) hqueue_subscriber_notifies
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            Broker {{ $labels.instance }} holds back messages ({{ $labels.cause }}){{ with $labels.queue }} of queue {{ . }}{{ end }}
            {{- with $labels.subscriber }} for subscriber {{ . }}{{ end }}{{ with $labels.topic }}, topic {{ . }}{{ end }}
      - alert: HQueueSubscriberLagging
        expr: hqueue_ready_age_seconds > 900 unless on (queue, subscriber) hqueue_subscriber_notifies
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Subscriber {{ $labels.subscriber }} of queue {{ $labels.queue }} is over 15 minutes behind
      - alert: HQueueTaskFailing
        expr: max by (queue, subscriber, topic) (hqueue_problem{kind="task_failing"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Task {{ $labels.topic }} of queue {{ $labels.queue }} keeps failing
      - alert: HQueueJobsNotRunning
        expr: max by (kind, queue, subscriber, topic) (hqueue_problem{kind=~"no_subscriber|task_unknown|workers_full"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: No worker takes the jobs of queue {{ $labels.queue }}{{ with $labels.topic }} for task {{ . }}{{ end }} ({{ $labels.kind }})
      # Some customers are always down. If a fifth of them are, the cause is probably on your side.
      - alert: HQueueEndpointsFailing
        expr: >-
          count(max by (queue, subscriber) (hqueue_subscriber_notifies)
            and on (queue, subscriber) (hqueue_problem{severity!="notice", kind!="dead_letters"} or hqueue_ready_age_seconds > 900))
          > count(max by (queue, subscriber) (hqueue_subscriber_notifies)) / 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} subscribers with --notify have problems"
      # increase() misses what a counter already holds when its series appears or its broker has restarted.
      - alert: HQueueMessagesExpiredUnread
        expr: >-
          (increase(hqueue_expired_unread_messages_total[10m]) > 0
          or (hqueue_expired_unread_messages_total > 0 unless hqueue_expired_unread_messages_total offset 10m)
          or (hqueue_expired_unread_messages_total > 0 and on (instance) time() - hqueue_start_timestamp_seconds < 600))
          unless on (queue, subscriber) hqueue_subscriber_notifies
        labels: {severity: critical}
        annotations:
          summary: Subscriber {{ $labels.subscriber }} of queue {{ $labels.queue }} lost messages to expiry
      - alert: HQueueMessagesDeadLettered
        expr: >-
          (increase(hqueue_dead_lettered_messages_total[10m]) > 0
          or (hqueue_dead_lettered_messages_total > 0 unless hqueue_dead_lettered_messages_total offset 10m)
          or (hqueue_dead_lettered_messages_total > 0 and on (instance) time() - hqueue_start_timestamp_seconds < 600))
          unless on (queue, subscriber) hqueue_subscriber_notifies
        labels: {severity: warning}
        annotations:
          summary: Subscriber {{ $labels.subscriber }} of queue {{ $labels.queue }} has new dead letters
      - alert: HQueueDeadLettersExpiring
        expr: hqueue_dead_letter_expiry_timestamp_seconds - time() < 3600 unless on (queue, subscriber) hqueue_subscriber_notifies
        labels: {severity: warning}
        annotations:
          summary: Subscriber {{ $labels.subscriber }} of queue {{ $labels.queue }} has dead letters that expire within an hour
      - alert: HQueueLogLinesDropped
        expr: increase(hqueue_log_lines_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Broker {{ $labels.instance }} is dropping log lines
      - alert: HQueueDelayedMessagesStuck
        expr: hqueue_delayed_blocked == 1 or hqueue_delayed_overdue_seconds > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Queue {{ $labels.queue }} is not releasing delayed messages on time
      # The label `database` comes from the URL, so give all brokers the same one.
      - alert: HQueueOutboxNotRelayed
        expr: sum by (database) (hqueue_outbox_active) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No broker relays the outbox in {{ $labels.database }}
      - alert: HQueueOutboxContested
        expr: hqueue_outbox_state{state=~"refused|displaced"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Broker {{ $labels.instance }} shares the outbox in {{ $labels.database }} with another installation
      - alert: HQueueOutboxRelayFailing
        expr: hqueue_outbox_state{state="failed"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Broker {{ $labels.instance }} cannot relay the outbox in {{ $labels.database }}
      - alert: HQueueOutboxRowsWaiting
        expr: hqueue_outbox_oldest_seconds > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Rows for queue {{ $labels.queue }} are waiting in the outbox in {{ $labels.database }}
      - alert: HQueueOutboxRowsFailed
        expr: hqueue_outbox_failed_rows > 0
        labels: {severity: warning}
        annotations:
          summary: The outbox in {{ $labels.database }} has failed rows for queue {{ $labels.queue }}
      - alert: HQueueCertificateExpiring
        expr: hqueue_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: A certificate in {{ $labels.file }} on broker {{ $labels.instance }} expires within 14 days
      - alert: HQueueSecurityReloadFailed
        expr: hqueue_security_reload_failed == 1
        labels: {severity: warning}
        annotations:
          summary: Broker {{ $labels.instance }} failed to reload its security directory and still uses the old settings
      - alert: HQueueAuthenticationFailing
        expr: rate(hqueue_unauthenticated_requests_total[3m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Broker {{ $labels.instance }} keeps receiving invalid credentials
