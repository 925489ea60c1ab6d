# Alert rules for brokers that are scraped as the job "hqueue". They need Prometheus 2.42 or newer.
# The table of problems in docs/status.md says what each alert means, and what to do about it.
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
        expr: >-
          sum by (hqueue_cluster, database) (
            hqueue_outbox_active{hqueue_cluster=""} * ignoring (database, hqueue_cluster) group_left (hqueue_cluster) hqueue:cluster
            or ignoring (hqueue_cluster) hqueue_outbox_active) == 0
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
  # The brokers decide what is a problem, and these rules present that.
  # - They drop the labels that tell brokers apart and keep firing for a while, so that an alert lasts while partitions move and brokers restart.
  # - A cause comes before its effects, whose rules look it up in ALERTS and stay quiet.
  # - A cluster is the targets that have the same `job` and `hqueue_cluster`. A target without that label gets it from hqueue:cluster.
  # - The kind `incomplete` has no series.
  - name: hqueue-problems
    interval: 15s
    rules:
      # The cluster of each target that does not name one. A standalone broker goes by its target, because a restored backup has the same ids.
      # `topk` keeps the joins from failing while Prometheus has two ids for a target.
      - record: hqueue:cluster
        expr: >-
          group without (cluster_uuid) (label_replace(
            topk without (cluster_uuid) (1, hqueue_cluster_member{hqueue_cluster=""}), "hqueue_cluster", "$1", "cluster_uuid", "(.*)"))
          or ignoring (hqueue_cluster) group without () (label_replace(
            label_join(hqueue_session_held{hqueue_cluster=""}, "hqueue_cluster", "/", "namespace", "instance"),
            "hqueue_cluster", "$1", "hqueue_cluster", "/(.*)"))
      - record: hqueue:broker_problem
        expr: >-
          hqueue_problem{hqueue_cluster=""}
            * ignoring (kind, severity, queue, subscriber, topic, hqueue_cluster) group_left (hqueue_cluster) hqueue:cluster
          or ignoring (hqueue_cluster) hqueue_problem
      - record: hqueue:subscriber_notifies
        expr: >-
          group by (job, hqueue_cluster, queue, subscriber) (
            hqueue_subscriber_notifies{hqueue_cluster=""}
              * ignoring (queue, subscriber, hqueue_cluster) group_left (hqueue_cluster) hqueue:cluster
            or ignoring (hqueue_cluster) hqueue_subscriber_notifies)
      # The counter starts again with its broker, and the gauge stays level if letters come and go, so neither is enough alone.
      - record: hqueue:new_dead_letters
        expr: increase(hqueue_dead_lettered_messages_total[10m]) > 0 or delta(hqueue_dead_letters[10m]) > 0
      # The clusters whose brokers differ in `namespace` or `team`. Looking back an hour keeps this steady while brokers restart.
      - record: hqueue:mixed_labels
        expr: >-
          count by (job, hqueue_cluster) (
            group by (job, hqueue_cluster, namespace, team) (
              last_over_time(hqueue:cluster[1h]) or last_over_time(hqueue_session_held{hqueue_cluster!=""}[1h]))) > 1
      # The problems of each cluster. They keep `namespace` and `team`, unless that would split the cluster's alerts.
      - record: hqueue:problem
        expr: >-
          max by (job, hqueue_cluster, namespace, team, kind, severity, queue, subscriber, topic) (
            hqueue:broker_problem unless on (job, hqueue_cluster) hqueue:mixed_labels)
          or max by (job, hqueue_cluster, kind, severity, queue, subscriber, topic) (
            hqueue:broker_problem and on (job, hqueue_cluster) hqueue:mixed_labels)
      # To get one notification when many tasks fail, group by `alertname` and `queue` in Alertmanager.
      # Dead letters that remain after the repair raise their own alert.
      - alert: HQueueTaskFailing
        expr: max by (job, hqueue_cluster, namespace, team, queue, subscriber, topic) (hqueue:problem{kind="task_failing", severity!="notice"})
        for: 90s
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations:
          summary: Task {{ $labels.topic }} of queue {{ $labels.queue }} keeps failing
      - alert: HQueueJobsNotRunning
        expr: >-
          max by (job, hqueue_cluster, namespace, team, kind, queue, subscriber, topic) (
            hqueue:problem{kind=~"no_subscriber|task_unknown"} or hqueue:problem{kind="waiting", subscriber="tasks"}
            or (hqueue:problem{kind="workers_full"} unless on (job, hqueue_cluster, queue, subscriber) hqueue:problem{kind="task_hung"}))
        for: 2m
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations: &jobs-not-running
          summary: Jobs of queue {{ $labels.queue }}{{ with $labels.topic }} for task {{ . }}{{ end }} do not run ({{ $labels.kind }})
      # `task_hung` is a guess from earlier run times, so this gives jobs that only have more to do time to finish.
      - alert: HQueueJobsNotRunning
        expr: max by (job, hqueue_cluster, namespace, team, queue, subscriber, topic) (hqueue:problem{kind="task_hung"})
        for: 10m
        keep_firing_for: 3m
        labels: {severity: warning, kind: task_hung}
        annotations: *jobs-not-running
      # `failing` means that nothing succeeds any more, so this also follows the warning about a task.
      - alert: HQueueSubscriptionStuck
        expr: >-
          max by (job, hqueue_cluster, namespace, team, queue, subscriber, state) (label_replace(
            hqueue:problem{kind=~"broken|blocked|failing", severity!="notice"}, "state", "$1", "kind", "(.*)"))
        for: 2m
        keep_firing_for: 3m
        labels: {severity: critical}
        annotations:
          summary: Subscriber {{ $labels.subscriber }} of queue {{ $labels.queue }} is {{ $labels.state }}
      - alert: HQueueMessagesHeldBack
        expr: >-
          max by (job, hqueue_cluster, namespace, team, cause, queue, subscriber, topic) (label_replace(
            ((hqueue:problem{kind=~"waiting|retrying", severity!="notice"}
                or on (job, hqueue_cluster, queue, subscriber) hqueue:problem{kind="keys_failing", severity!="notice"})
              unless on (job, hqueue_cluster, queue, subscriber) ALERTS{alertname=~"HQueue(TaskFailing|JobsNotRunning|SubscriptionStuck)"})
            or (hqueue:problem{kind=~"paused|task_paused|disabled"}
              unless on (job, hqueue_cluster, queue, subscriber) hqueue:subscriber_notifies),
            "cause", "$1", "kind", "(.*)"))
          or hqueue_held_back{cause=~"held|memory"}
        for: 15m
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations:
          summary: >-
            Messages are held back ({{ $labels.cause }}){{ with $labels.instance }} on broker {{ . }}{{ end }}
            {{- with $labels.queue }} in queue {{ . }}{{ end }}
            {{- with $labels.subscriber }} for subscriber {{ . }}{{ end }}{{ with $labels.topic }}, topic {{ . }}{{ end }}
      - alert: HQueueSubscriberLagging
        expr: >-
          max by (job, hqueue_cluster, namespace, team, queue, subscriber) (hqueue:problem{kind="behind"})
          unless on (job, hqueue_cluster, queue, subscriber) hqueue:subscriber_notifies
          unless on (job, hqueue_cluster, queue, subscriber) ALERTS{alertstate="firing", cause!="task_paused",
            alertname=~"HQueue(TaskFailing|JobsNotRunning|SubscriptionStuck|MessagesHeldBack)"}
        for: 5m
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations:
          summary: Subscriber {{ $labels.subscriber }} of queue {{ $labels.queue }} is over 15 minutes behind
      # One burst of skipped jobs, as after an outage, is a problem for at most 5 minutes. `task_expired` outlasts its cause by an hour.
      - alert: HQueueJobsExpiring
        expr: >-
          max by (job, hqueue_cluster, namespace, team, queue, subscriber) (
            (hqueue:problem{kind="task_skipping"}
              unless on (job, hqueue_cluster, queue, subscriber, topic) ALERTS{alertname="HQueueTaskFailing"})
            or (hqueue:problem{kind="task_expired"}
              unless on (job, hqueue_cluster, queue, subscriber)
                last_over_time(ALERTS{alertname="HQueueTaskFailing", alertstate="firing"}[1h])))
          unless on (job, hqueue_cluster, queue, subscriber) ALERTS{alertname="HQueueJobsNotRunning"}
        for: 6m
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations:
          summary: Jobs of queue {{ $labels.queue }} are skipped, because they are past their task's expiry
      - alert: HQueueEndpointsFailing
        expr: max by (job, hqueue_cluster, namespace, team) (hqueue:problem{kind="endpoints_failing"})
        for: 2m
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations:
          summary: Over a fifth of the subscribers with --notify are failing
      - alert: HQueueMessagesExpiredUnread
        expr: max by (job, hqueue_cluster, namespace, team, queue, subscriber) (hqueue:problem{kind="expired", severity!="notice"})
        keep_firing_for: 3m
        labels: {severity: critical}
        annotations:
          summary: Subscriber {{ $labels.subscriber }} of queue {{ $labels.queue }} lost messages to expiry
      - alert: HQueueMessagesDeadLettered
        expr: >-
          max by (job, hqueue_cluster, namespace, team, queue, subscriber) (hqueue:problem{kind="dead_letters", severity!="notice"})
          unless on (job, hqueue_cluster, queue, subscriber) ALERTS{alertname=~"HQueue(TaskFailing|SubscriptionStuck)"}
        for: 1m
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations:
          summary: Subscriber {{ $labels.subscriber }} of queue {{ $labels.queue }} has dead letters
      # The alert above lasts as long as any letter, so it cannot tell of those that come after it has fired.
      - alert: HQueueMessagesDeadLettered
        expr: >-
          max by (job, hqueue_cluster, namespace, team, queue, subscriber) (hqueue:problem{kind="dead_letters", severity!="notice"})
          and on (job, hqueue_cluster, queue, subscriber) (
            hqueue:new_dead_letters{hqueue_cluster=""}
              * ignoring (queue, subscriber, hqueue_cluster) group_left (hqueue_cluster) hqueue:cluster
            or ignoring (hqueue_cluster) hqueue:new_dead_letters)
          and on (job, hqueue_cluster, queue, subscriber)
            ALERTS{alertname="HQueueMessagesDeadLettered", alertstate="firing", letters=""} offset 10m
          unless on (job, hqueue_cluster, queue, subscriber) ALERTS{alertname=~"HQueue(TaskFailing|SubscriptionStuck)"}
        for: 1m
        keep_firing_for: 3m
        labels: {severity: warning, letters: new}
        annotations:
          summary: Subscriber {{ $labels.subscriber }} of queue {{ $labels.queue }} has new dead letters
      - alert: HQueueDeadLettersExpiring
        expr: max by (job, hqueue_cluster, namespace, team, queue, subscriber) (hqueue:problem{kind="letters_expiring"})
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations:
          summary: Subscriber {{ $labels.subscriber }} of queue {{ $labels.queue }} has dead letters that expire within an hour
      - alert: HQueueQueueNearlyFull
        expr: max by (job, hqueue_cluster, namespace, team, queue) (hqueue:problem{kind="nearly_full"})
        for: 1m
        keep_firing_for: 3m
        labels: {severity: warning}
        annotations:
          summary: Queue {{ $labels.queue }} has used 80% of its size limit, at which it rejects puts
