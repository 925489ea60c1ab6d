# For `promtool test rules`. For 30 minutes the series show only brief or old faults; then each develops a lasting one.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - series: hqueue_problem{instance="b",kind="retrying",severity="notice",queue="q",subscriber="healthy"}
        values: 1x60
      - series: up{instance="b",job="hqueue"}
        values: 1x30 0x30
      - series: hqueue_session_held{instance="b"}
        values: 1x30 0x30
      - series: hqueue_store_reachable{instance="b"}
        values: 1x30 0x30
      - series: hqueue_partitions_offline{instance="b"}
        values: 0x27 4x33
      - series: hqueue_log_failed{instance="b",queue="q"}
        values: 0x30 1x30
      - series: hqueue_damaged_blocks_total{instance="b"}
        values: 0x30 1x30
      - series: hqueue_messages_lost{instance="b",queue="q"}
        values: 0x30 1x30
      - series: hqueue_problem{instance="b",kind="waiting",severity="warning",queue="q",subscriber="absent"}
        values: _x20 1x40
      - series: hqueue_puts_refused_total{instance="b",queue="q"}
        values: 0x24 1x5 2+1x30
      - series: hqueue_problem{instance="b",kind="blocked",severity="critical",queue="q",subscriber="blocked"}
        values: _x30 1x30
      - series: hqueue_problem{instance="b",kind="task_failing",severity="warning",queue="q",subscriber="tasks",topic="mail"}
        values: _x30 1x30
      - series: hqueue_problem{instance="b",kind="no_subscriber",severity="warning",queue="q"}
        values: _x30 1x30
      - series: hqueue_problem{instance="b",kind="behind",severity="notice",queue="q",subscriber="slow"}
        values: _x30 1x30
      - series: hqueue_problem{instance="b",kind="task_expired",severity="warning",queue="q",subscriber="codes"}
        values: _x30 1x30
      - series: hqueue_problem{instance="b",kind="nearly_full",severity="notice",queue="q"}
        values: _x30 1x30
      - series: hqueue_problem{instance="b",kind="expired",severity="critical",queue="q",subscriber="s"}
        values: _x35 1x25
      - series: hqueue_problem{instance="b",kind="dead_letters",severity="warning",queue="q",subscriber="s"}
        values: _x35 1x25
      - series: hqueue_problem{instance="b",kind="letters_expiring",severity="notice",queue="q",subscriber="s"}
        values: _x35 1x25
      - series: hqueue_log_lines_dropped_total{instance="b"}
        values: 5x35 6x25
      - series: hqueue_delayed_overdue_seconds{instance="b",queue="q"}
        values: 1x30 120x30
      - series: hqueue_cluster_member{instance="b",cluster_uuid="one"}
        values: 1x60
      - series: hqueue_cluster_member{instance="standby",cluster_uuid="one"}
        values: 1x60
      - series: hqueue_outbox_active{instance="standby",database="d"}
        values: 0x60
      - series: hqueue_outbox_active{instance="b",database="d"}
        values: 1x29 0x31
      - series: hqueue_outbox_state{instance="b",database="d",state="displaced"}
        values: _x30 1x30
      - series: hqueue_outbox_state{instance="b",database="e",state="failed"}
        values: _x28 1x32
      - series: hqueue_outbox_oldest_seconds{instance="b",database="d",queue="q"}
        values: 1x30 120x30
      - series: hqueue_outbox_failed_rows{instance="b",database="d",queue="q"}
        values: 0x30 1x30
      - series: hqueue_certificate_expiry_timestamp_seconds{instance="b",file="broker.pem"}
        values: 1211700x60
      - series: hqueue_security_reload_failed{instance="b"}
        values: 0x30 1x30
      - series: hqueue_unauthenticated_requests_total{instance="b"}
        values: 0+1x30 90+60x30
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HQueueBrokerDown"}', value: 1}
          - {labels: '{alertname="HQueueSessionLost"}', value: 1}
          - {labels: '{alertname="HQueueStoreUnreachable"}', value: 1}
          - {labels: '{alertname="HQueuePartitionsOffline"}', value: 1}
          - {labels: '{alertname="HQueueLogFailed"}', value: 1}
          - {labels: '{alertname="HQueueDataCorrupted"}', value: 1}
          - {labels: '{alertname="HQueueMessagesLost"}', value: 1}
          - {labels: '{alertname="HQueueMessagesHeldBack"}', value: 1}
          - {labels: '{alertname="HQueuePutsRejected"}', value: 1}
          - {labels: '{alertname="HQueueSubscriptionStuck"}', value: 1}
          - {labels: '{alertname="HQueueSubscriberLagging"}', value: 1}
          - {labels: '{alertname="HQueueTaskFailing"}', value: 1}
          - {labels: '{alertname="HQueueJobsNotRunning"}', value: 1}
          - {labels: '{alertname="HQueueJobsExpiring"}', value: 1}
          - {labels: '{alertname="HQueueQueueNearlyFull"}', value: 1}
          - {labels: '{alertname="HQueueMessagesExpiredUnread"}', value: 1}
          - {labels: '{alertname="HQueueMessagesDeadLettered"}', value: 1}
          - {labels: '{alertname="HQueueDeadLettersExpiring"}', value: 1}
          - {labels: '{alertname="HQueueLogLinesDropped"}', value: 1}
          - {labels: '{alertname="HQueueDelayedMessagesStuck"}', value: 1}
          - {labels: '{alertname="HQueueOutboxNotRelayed"}', value: 1}
          - {labels: '{alertname="HQueueOutboxContested"}', value: 1}
          - {labels: '{alertname="HQueueOutboxRelayFailing"}', value: 1}
          - {labels: '{alertname="HQueueOutboxRowsWaiting"}', value: 1}
          - {labels: '{alertname="HQueueOutboxRowsFailed"}', value: 1}
          - {labels: '{alertname="HQueueCertificateExpiring"}', value: 1}
          - {labels: '{alertname="HQueueSecurityReloadFailed"}', value: 1}
          - {labels: '{alertname="HQueueAuthenticationFailing"}', value: 1}
  # One customer is down from the start, and many are after 30 minutes.
  - interval: 1m
    input_series:
      - series: hqueue_subscriber_notifies{instance="b",queue="q",subscriber="a"}
        values: 1x60
      - series: hqueue_problem{instance="b",kind="failing",severity="notice",queue="q",subscriber="a"}
        values: 1x60
      - series: hqueue_problem{instance="b",kind="retrying",severity="notice",queue="q",subscriber="a"}
        values: 1x60
      - series: hqueue_problem{instance="b",kind="behind",severity="notice",queue="q",subscriber="a"}
        values: 1x60
      - series: hqueue_problem{instance="b",kind="expired",severity="notice",queue="q",subscriber="a"}
        values: 1x60
      - series: hqueue_problem{instance="b",kind="dead_letters",severity="notice",queue="q",subscriber="a"}
        values: 1x60
      - series: hqueue_problem{instance="b",kind="endpoints_failing",severity="warning",queue="q"}
        values: _x30 1x30
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HQueueEndpointsFailing"}', value: 1}
  # One paused topic is forgotten, one is unpaused after 10 minutes, and one is a customer's.
  - interval: 1m
    input_series:
      - series: hqueue_problem{instance="b",queue="q",subscriber="tasks",kind="task_paused",severity="notice",topic="mail"}
        values: 1x20
      - series: hqueue_problem{instance="b",queue="q",subscriber="tasks",kind="task_paused",severity="notice",topic="resize"}
        values: 1x10 stale
      - series: hqueue_problem{instance="b",queue="q",subscriber="a",kind="task_paused",severity="notice",topic="mail"}
        values: 1x20
      - series: hqueue_subscriber_notifies{instance="b",queue="q",subscriber="a"}
        values: 1x20
    alert_rule_test:
      - {alertname: HQueueMessagesHeldBack, eval_time: 14m, exp_alerts: []}
      - alertname: HQueueMessagesHeldBack
        eval_time: 16m
        exp_alerts:
          - exp_labels: {queue: q, subscriber: tasks, topic: mail, cause: task_paused, severity: warning}
            exp_annotations:
              summary: Messages are held back (task_paused) in queue q for subscriber tasks, topic mail
  # The workers of one subscriber are gone, and the only task of another fails. Of their effects, only the total outage raises an alert.
  - interval: 1m
    input_series:
      - series: hqueue_problem{instance="b",job="hqueue",kind="waiting",severity="warning",queue="q",subscriber="tasks"}
        values: 1x40
      - series: hqueue_problem{instance="b",job="hqueue",kind="behind",severity="notice",queue="q",subscriber="tasks"}
        values: _x15 1x25
      - series: hqueue_problem{instance="b",job="hqueue",kind="task_failing",severity="warning",queue="q",subscriber="s",topic="mail"}
        values: 1x40
      - series: hqueue_problem{instance="b",job="hqueue",kind="keys_failing",severity="warning",queue="q",subscriber="s"}
        values: 1x40
      - series: hqueue_problem{instance="b",job="hqueue",kind="failing",severity="critical",queue="q",subscriber="s"}
        values: _x10 1x30
      - series: hqueue_problem{instance="b",job="hqueue",kind="dead_letters",severity="warning",queue="q",subscriber="s"}
        values: _x10 1x30
      - series: hqueue_problem{instance="b",job="hqueue",kind="task_expired",severity="warning",queue="q",subscriber="s"}
        values: _x10 1x30
    promql_expr_test:
      - expr: count by (alertname) (last_over_time(ALERTS{alertstate="firing",job="hqueue"}[40m]))
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HQueueJobsNotRunning"}', value: 1}
          - {labels: '{alertname="HQueueTaskFailing"}', value: 1}
          - {labels: '{alertname="HQueueSubscriptionStuck"}', value: 1}
  # Two clusters with the label `hqueue_cluster` have the same queue. A task fails on both brokers of staging, and production is behind and has dead letters.
  - interval: 1m
    input_series:
      - series: hqueue_session_held{instance="a",pod="mq-0",hqueue_cluster="test",namespace="staging"}
        values: 1x20
      - series: hqueue_session_held{instance="c",pod="mq-0",hqueue_cluster="live",namespace="shop",team="pay"}
        values: 1x20
      - series: hqueue_problem{instance="a",pod="mq-0",hqueue_cluster="test",namespace="staging",kind="task_failing",severity="warning",queue="q",subscriber="s",topic="mail"}
        values: 1x20
      - series: hqueue_problem{instance="b",pod="mq-1",hqueue_cluster="test",namespace="staging",kind="task_failing",severity="warning",queue="q",subscriber="s",topic="mail"}
        values: 1x20
      - series: hqueue_problem{instance="a",pod="mq-0",hqueue_cluster="test",namespace="staging",kind="behind",severity="notice",queue="q",subscriber="s"}
        values: 1x20
      - series: hqueue_subscriber_notifies{instance="a",pod="mq-0",hqueue_cluster="test",namespace="staging",queue="q",subscriber="s"}
        values: 1x20
      - series: hqueue_problem{instance="c",pod="mq-0",hqueue_cluster="live",namespace="shop",team="pay",kind="behind",severity="notice",queue="q",subscriber="s"}
        values: 1x20
      - series: hqueue_problem{instance="c",pod="mq-0",hqueue_cluster="live",namespace="shop",team="pay",kind="dead_letters",severity="warning",queue="q",subscriber="s"}
        values: 1x20
    promql_expr_test:
      - expr: sum without (alertstate, severity, queue, subscriber) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HQueueTaskFailing", hqueue_cluster="test", namespace="staging", topic="mail"}', value: 1}
          - {labels: '{alertname="HQueueSubscriberLagging", hqueue_cluster="live", namespace="shop", team="pay"}', value: 1}
          - {labels: '{alertname="HQueueMessagesDeadLettered", hqueue_cluster="live", namespace="shop", team="pay"}', value: 1}
  # Long jobs fill every slot. The exports end after four minutes, and the imports hang.
  - interval: 1m
    input_series:
      - series: hqueue_problem{instance="b",kind="task_hung",severity="warning",queue="healthy",subscriber="tasks",topic="export"}
        values: _ 1x3 stale
      - series: hqueue_problem{instance="b",kind="workers_full",severity="warning",queue="healthy",subscriber="tasks"}
        values: _ 1x3 stale
      - series: hqueue_problem{instance="b",kind="task_hung",severity="warning",queue="q",subscriber="tasks",topic="import"}
        values: _ 1x20
      - series: hqueue_problem{instance="b",kind="workers_full",severity="warning",queue="q",subscriber="tasks"}
        values: _ 1x20
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: count by (alertname, queue, kind) (last_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HQueueJobsNotRunning", queue="q", kind="task_hung"}', value: 1}
  # A dead letter is left alone, and another comes after 30 minutes. The broker restarts just before a third, so its counter stays at 2.
  - interval: 1m
    input_series:
      - series: hqueue_problem{instance="b",kind="dead_letters",severity="warning",queue="q",subscriber="s"}
        values: _x5 1x70
      - series: hqueue_dead_lettered_messages_total{instance="b",queue="q",subscriber="s"}
        values: 0x4 1x24 2x45
      - series: hqueue_dead_letters{instance="b",queue="q",subscriber="s"}
        values: _x5 1x24 2x29 3x15
    promql_expr_test:
      - expr: count by (letters) (last_over_time(ALERTS{alertstate="firing"}[29m]))
        eval_time: 29m
        exp_samples: &old
          - {labels: '{}', value: 1}
      - expr: count by (letters) (ALERTS{alertstate="firing"})
        eval_time: 32m
        exp_samples: &old-and-new
          - {labels: '{}', value: 1}
          - {labels: '{letters="new"}', value: 1}
      - {expr: 'count by (letters) (ALERTS{alertstate="firing"})', eval_time: 50m, exp_samples: *old}
      - {expr: 'count by (letters) (ALERTS{alertstate="firing"})', eval_time: 62m, exp_samples: *old-and-new}
  # The brokers of one cluster differ in `az`, and share a namespace.
  # A task fails on all of them, a cause and its effect are on different ones, and a problem moves every minute.
  - interval: 1m
    input_series:
      - series: hqueue_session_held{instance="a",az="a",namespace="shop"}
        values: 1x8
      - series: hqueue_cluster_member{instance="a",az="a",namespace="shop",cluster_uuid="one"}
        values: 1x8
      - series: hqueue_session_held{instance="b",az="b",namespace="shop"}
        values: 1x8
      - series: hqueue_cluster_member{instance="b",az="b",namespace="shop",cluster_uuid="one"}
        values: 1x8
      - series: hqueue_session_held{instance="c",az="c",namespace="shop"}
        values: 1x8
      - series: hqueue_cluster_member{instance="c",az="c",namespace="shop",cluster_uuid="one"}
        values: 1x8
      - series: hqueue_problem{instance="a",az="a",namespace="shop",kind="task_failing",severity="warning",queue="everywhere",subscriber="s",topic="t"}
        values: 1x8
      - series: hqueue_problem{instance="b",az="b",namespace="shop",kind="task_failing",severity="warning",queue="everywhere",subscriber="s",topic="t"}
        values: 1x8
      - series: hqueue_problem{instance="c",az="c",namespace="shop",kind="task_failing",severity="warning",queue="everywhere",subscriber="s",topic="t"}
        values: 1x8
      - series: hqueue_problem{instance="a",az="a",namespace="shop",kind="task_failing",severity="warning",queue="cause",subscriber="s",topic="t"}
        values: 1x8
      - series: hqueue_problem{instance="b",az="b",namespace="shop",kind="dead_letters",severity="warning",queue="cause",subscriber="s"}
        values: 1x8
      - series: hqueue_problem{instance="a",az="a",namespace="shop",kind="task_failing",severity="warning",queue="moves",subscriber="s",topic="t"}
        values: 1 stale _ 1 stale _ 1 stale _
      - series: hqueue_problem{instance="b",az="b",namespace="shop",kind="task_failing",severity="warning",queue="moves",subscriber="s",topic="t"}
        values: _ 1 stale _ 1 stale _ 1 stale
      - series: hqueue_problem{instance="c",az="c",namespace="shop",kind="task_failing",severity="warning",queue="moves",subscriber="s",topic="t"}
        values: _ _ 1 stale _ 1 stale _ 1
    promql_expr_test:
      - expr: sum without (alertstate, severity, subscriber) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="HQueueTaskFailing", hqueue_cluster="one", namespace="shop", queue="everywhere", topic="t"}', value: 1}
          - {labels: '{alertname="HQueueTaskFailing", hqueue_cluster="one", namespace="shop", queue="cause", topic="t"}', value: 1}
          - {labels: '{alertname="HQueueTaskFailing", hqueue_cluster="one", namespace="shop", queue="moves", topic="t"}', value: 1}
  # The brokers of one cluster differ in `namespace`.
  # A task fails on all of them, a cause and its effect are on different ones, and a problem moves every minute.
  - interval: 1m
    input_series:
      - series: hqueue_session_held{instance="a",namespace="a"}
        values: 1x8
      - series: hqueue_cluster_member{instance="a",namespace="a",cluster_uuid="one"}
        values: 1x8
      - series: hqueue_session_held{instance="b",namespace="b"}
        values: 1x8
      - series: hqueue_cluster_member{instance="b",namespace="b",cluster_uuid="one"}
        values: 1x8
      - series: hqueue_session_held{instance="c",namespace="c"}
        values: 1x8
      - series: hqueue_cluster_member{instance="c",namespace="c",cluster_uuid="one"}
        values: 1x8
      - series: hqueue_problem{instance="a",namespace="a",kind="task_failing",severity="warning",queue="everywhere",subscriber="s",topic="t"}
        values: 1x8
      - series: hqueue_problem{instance="b",namespace="b",kind="task_failing",severity="warning",queue="everywhere",subscriber="s",topic="t"}
        values: 1x8
      - series: hqueue_problem{instance="c",namespace="c",kind="task_failing",severity="warning",queue="everywhere",subscriber="s",topic="t"}
        values: 1x8
      - series: hqueue_problem{instance="a",namespace="a",kind="task_failing",severity="warning",queue="cause",subscriber="s",topic="t"}
        values: 1x8
      - series: hqueue_problem{instance="b",namespace="b",kind="dead_letters",severity="warning",queue="cause",subscriber="s"}
        values: 1x8
      - series: hqueue_problem{instance="a",namespace="a",kind="task_failing",severity="warning",queue="moves",subscriber="s",topic="t"}
        values: 1 stale _ 1 stale _ 1 stale _
      - series: hqueue_problem{instance="b",namespace="b",kind="task_failing",severity="warning",queue="moves",subscriber="s",topic="t"}
        values: _ 1 stale _ 1 stale _ 1 stale
      - series: hqueue_problem{instance="c",namespace="c",kind="task_failing",severity="warning",queue="moves",subscriber="s",topic="t"}
        values: _ _ 1 stale _ 1 stale _ 1
    promql_expr_test:
      - expr: sum without (alertstate, severity, subscriber) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="HQueueTaskFailing", hqueue_cluster="one", queue="everywhere", topic="t"}', value: 1}
          - {labels: '{alertname="HQueueTaskFailing", hqueue_cluster="one", queue="cause", topic="t"}', value: 1}
          - {labels: '{alertname="HQueueTaskFailing", hqueue_cluster="one", queue="moves", topic="t"}', value: 1}
  # Workers that are full while no task seems to hang raise the alert after 2 minutes.
  - interval: 1m
    input_series:
      - series: hqueue_problem{instance="b",kind="workers_full",severity="warning",queue="q",subscriber="s"}
        values: 1x5
    promql_expr_test:
      - expr: sum without (alertstate, severity, subscriber) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="HQueueJobsNotRunning", kind="workers_full", queue="q"}', value: 1}
  # Two clusters share a job, a queue and the name of an outbox, and their targets have no labels. A task fails on both brokers of staging,
  # whose subscriber has --notify. Production is behind, has dead letters, and does not relay its outbox.
  - interval: 1m
    input_series:
      - series: hqueue_session_held{job="hqueue",instance="a"}
        values: 1x20
      - series: hqueue_cluster_member{job="hqueue",instance="a",cluster_uuid="staging"}
        values: 1x20
      - series: hqueue_session_held{job="hqueue",instance="b"}
        values: 1x20
      - series: hqueue_cluster_member{job="hqueue",instance="b",cluster_uuid="staging"}
        values: 1x20
      - series: hqueue_session_held{job="hqueue",instance="c"}
        values: 1x20
      - series: hqueue_cluster_member{job="hqueue",instance="c",cluster_uuid="production"}
        values: 1x20
      - series: hqueue_problem{job="hqueue",instance="a",kind="task_failing",severity="warning",queue="q",subscriber="s",topic="mail"}
        values: 1x20
      - series: hqueue_problem{job="hqueue",instance="b",kind="task_failing",severity="warning",queue="q",subscriber="s",topic="mail"}
        values: 1x20
      - series: hqueue_problem{job="hqueue",instance="b",kind="dead_letters",severity="warning",queue="q",subscriber="s"}
        values: 1x20
      - series: hqueue_subscriber_notifies{job="hqueue",instance="a",queue="q",subscriber="s"}
        values: 1x20
      - series: hqueue_outbox_active{job="hqueue",instance="a",database="d"}
        values: 1x20
      - series: hqueue_outbox_active{job="hqueue",instance="b",database="d"}
        values: 0x20
      - series: hqueue_problem{job="hqueue",instance="c",kind="behind",severity="notice",queue="q",subscriber="s"}
        values: 1x20
      - series: hqueue_problem{job="hqueue",instance="c",kind="dead_letters",severity="warning",queue="q",subscriber="s"}
        values: 1x20
      - series: hqueue_outbox_active{job="hqueue",instance="c",database="d"}
        values: 0x20
      - series: hqueue_dead_letters{job="hqueue",instance="b",queue="q",subscriber="s"}
        values: 1+1x20
    promql_expr_test:
      - expr: count by (alertname, hqueue_cluster) (last_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HQueueTaskFailing", hqueue_cluster="staging"}', value: 1}
          - {labels: '{alertname="HQueueSubscriberLagging", hqueue_cluster="production"}', value: 1}
          - {labels: '{alertname="HQueueMessagesDeadLettered", hqueue_cluster="production"}', value: 1}
          - {labels: '{alertname="HQueueOutboxNotRelayed", hqueue_cluster="production"}', value: 1}
  # Three standalone brokers share a job and a queue, and two of them the name of the instance. A task fails on one.
  # The others have dead letters, and one of them keeps getting more.
  - interval: 1m
    input_series:
      - series: hqueue_session_held{job="hqueue",instance="mq",namespace="staging"}
        values: 1x20
      - series: hqueue_session_held{job="hqueue",instance="mq",namespace="shop"}
        values: 1x20
      - series: hqueue_session_held{job="hqueue",instance="other"}
        values: 1x20
      - series: hqueue_problem{job="hqueue",instance="mq",kind="task_failing",severity="warning",queue="q",subscriber="s",namespace="staging",topic="mail"}
        values: 1x20
      - series: hqueue_problem{job="hqueue",instance="mq",kind="dead_letters",severity="warning",queue="q",subscriber="s",namespace="staging"}
        values: 1x20
      - series: hqueue_problem{job="hqueue",instance="mq",kind="dead_letters",severity="warning",queue="q",subscriber="s",namespace="shop"}
        values: 1x20
      - series: hqueue_problem{job="hqueue",instance="other",kind="dead_letters",severity="warning",queue="q",subscriber="s"}
        values: 1x20
      - series: hqueue_dead_letters{job="hqueue",instance="other",queue="q",subscriber="s"}
        values: 1+1x20
    promql_expr_test:
      - expr: count by (alertname, hqueue_cluster, namespace, letters) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HQueueTaskFailing", hqueue_cluster="staging/mq", namespace="staging"}', value: 1}
          - {labels: '{alertname="HQueueMessagesDeadLettered", hqueue_cluster="shop/mq", namespace="shop"}', value: 1}
          - {labels: '{alertname="HQueueMessagesDeadLettered", hqueue_cluster="other"}', value: 1}
          - {labels: '{alertname="HQueueMessagesDeadLettered", hqueue_cluster="other", letters="new"}', value: 1}
  # A target's own label has priority, which separates a cluster from its restored copy. Another target has two ids for a while.
  - interval: 1m
    input_series:
      - series: hqueue_session_held{job="hqueue",instance="mq",hqueue_cluster="copy"}
        values: 1x20
      - series: hqueue_cluster_member{job="hqueue",instance="mq",hqueue_cluster="copy",cluster_uuid="same"}
        values: 1x20
      - series: hqueue_session_held{job="hqueue",instance="mq",hqueue_cluster="live"}
        values: 1x20
      - series: hqueue_cluster_member{job="hqueue",instance="mq",hqueue_cluster="live",cluster_uuid="same"}
        values: 1x20
      - series: hqueue_session_held{job="hqueue",instance="moved"}
        values: 1x20
      - series: hqueue_cluster_member{job="hqueue",instance="moved",cluster_uuid="first"}
        values: 1x20
      - series: hqueue_cluster_member{job="hqueue",instance="moved",cluster_uuid="second"}
        values: 1x20
      - series: hqueue_problem{job="hqueue",instance="mq",kind="task_failing",severity="warning",queue="q",subscriber="s",hqueue_cluster="copy",topic="mail"}
        values: 1x20
      - series: hqueue_problem{job="hqueue",instance="mq",kind="dead_letters",severity="warning",queue="q",subscriber="s",hqueue_cluster="live"}
        values: 1x20
    promql_expr_test:
      - expr: count by (alertname, hqueue_cluster) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HQueueTaskFailing", hqueue_cluster="copy"}', value: 1}
          - {labels: '{alertname="HQueueMessagesDeadLettered", hqueue_cluster="live"}', value: 1}
      - {expr: count(hqueue:cluster), eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
