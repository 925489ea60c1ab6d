use hqueue_protocol::generated::{
    TClusterStatus, TPartitionStatus, TProblem, TQueueStatus, TQueueSummary, TSubscriptionStatus, TTaskStatus, TWorkerStatus,
    TWorkload,
};

use super::{Kind, list, older, rules, sentence, subscriber};

/// As a broker before 0.1.4 reports it.
fn status(name: &str, state: &str, lag: i64) -> TSubscriptionStatus {
    TSubscriptionStatus {
        name: Some(name.into()),
        state: Some(state.to_owned()),
        lag_messages: Some(lag),
        last_error: None,
        problems: None,
        ..Default::default()
    }
}

fn decide(mut status: TSubscriptionStatus) -> Vec<TProblem> {
    subscriber::decide(&mut status, "q", false);
    status.problems.unwrap()
}

fn texts(problems: &[TProblem]) -> Vec<&str> {
    problems.iter().map(|problem| problem.text.as_deref().unwrap()).collect()
}

fn kinds(status: TSubscriptionStatus) -> Vec<Kind> {
    decide(status).iter().map(Kind::of).collect()
}

fn task(topic: &str, finished: i64, failed: i64) -> TTaskStatus {
    TTaskStatus {
        topic: Some(topic.into()),
        recent_finished: Some(finished),
        recent_failed: Some(failed),
        last_error: None,
        ..Default::default()
    }
}

#[test]
fn each_state_keeps_its_released_sentence() {
    for (state, text) in [
        ("blocked", "blocked by a message after 16 attempts, 7 messages wait; use resume to retry"),
        ("failing", "failing on every message, attempt 16, 7 messages wait"),
        ("retrying", "retrying, attempt 16, 7 messages wait"),
        ("waiting", "no endpoint, 7 messages wait"),
    ] {
        assert_eq!(texts(&decide(TSubscriptionStatus { attempts: Some(16), ..status("s", state, 7) })), [text]);
    }
    assert_eq!(texts(&decide(status("s", "retrying", 0))), ["an endpoint does not answer"]);
    for (state, lag) in [("active", 7), ("waiting", 0), ("paused", 0)] {
        assert_eq!(kinds(status("s", state, lag)), []);
    }
}

#[test]
fn brokers_report_one_problem_with_the_whole_backlog_and_the_latest_error() {
    let report = |lag, time: &str, key: &str| TSubscriptionStatus {
        last_error: Some(format!("500; response body: at {time}")),
        last_error_time: Some(time.to_owned()),
        blocked_keys: Some(vec![key.into()]),
        ..status("s", "retrying", lag)
    };
    let mut problems = [report(3, "1", "a"), report(4, "2", ""), report(0, "3", "a")].map(decide).concat();
    list::arrange(&mut problems);
    let shown = ["retrying, 7 messages wait; last error 2: 500; response body: at 2", "blocked keys: (no key), a"];
    assert_eq!(texts(&problems), shown);
    for problem in &mut problems {
        sentence::hide(problem);
    }
    assert_eq!(texts(&problems), ["retrying, 7 messages wait; last error 2: 500", "blocked keys: (hidden), (hidden)"]);
}

#[test]
fn a_list_is_sorted_before_it_is_cut() {
    let mut subscriptions: Vec<_> = (0..150).map(|n| status(&format!("a{n}"), "paused", 1)).collect();
    subscriptions.push(status("zebra", "blocked", 1));
    let mut queue = TQueueStatus { subscriptions: Some(subscriptions), problems: None, ..Default::default() };
    older::complete_queue(&mut queue);
    assert_eq!(queue.omitted_problems, Some(51));
    assert_eq!(queue.problems.unwrap()[0].subscriber.as_deref(), Some("zebra"));
}

#[test]
fn a_kind_from_a_newer_broker_keeps_its_name_and_severity() {
    let trial = TProblem { kind: Some("trial".to_owned()), ..Kind::Broken.problem("new") };
    let mut problems = vec![Kind::Held.problem("known"), trial];
    list::arrange(&mut problems);
    assert_eq!(texts(&problems), ["new", "known"]);
    assert_eq!(problems[0].kind.as_deref(), Some("trial"));
}

#[test]
fn no_part_of_a_key_in_an_older_warning_survives_hiding() {
    for key in ["acme", "", "a\" of key \"b"] {
        let warning = format!("message 1:0 of key \"{key}\" is due");
        let mut cluster = TClusterStatus {
            warnings: Some(vec![warning.clone()]),
            queue_warnings: Some([("q".to_owned(), vec![warning.clone()])].into()),
            queues: Some(vec![TQueueSummary::default()]),
            trouble: None,
            problems: None,
            ..Default::default()
        };
        older::complete_cluster(&mut cluster, |_| None);
        assert_eq!(cluster.warnings.unwrap(), [warning]);
        let mut problems = cluster.problems.unwrap();
        sentence::hide(&mut problems[0]);
        assert_eq!(texts(&problems), ["message 1:0 of key (hidden) is due"]);
        assert_eq!(problems[0].queue.as_deref(), Some("q"));
    }
}

#[test]
fn a_failing_task_is_named_instead_of_its_workers() {
    let with_tasks = |state, tasks| TSubscriptionStatus {
        tasks: Some(tasks),
        problems: Some(vec![Kind::EndpointFailing.problem("unhealthy")]),
        ..status("s", state, 5)
    };
    let tasks = vec![task("good", 500, 0), task("flaky", 500, 2), task("deployed", 970, 30)];
    let problems = decide(with_tasks("retrying", tasks.clone()));
    assert_eq!(texts(&problems), ["task deployed has failed in 3% of its recent attempts", "retrying, 5 messages wait"]);
    assert_eq!(kinds(with_tasks("active", tasks)), [Kind::EndpointFailing]);
    assert!(kinds(with_tasks("retrying", vec![task("a", 5, 5), task("b", 5, 5)])).contains(&Kind::EndpointFailing));
}

#[test]
fn workers_are_full_only_if_all_of_them_are_and_jobs_are_ready() {
    let with_workers = |ready, full_ms: [Option<i64>; 2]| TSubscriptionStatus {
        workload: Some(TWorkload { ready: Some(ready), ready_seconds: Some(90.0.into()), ..Default::default() }),
        workers: Some(full_ms.map(|full_ms| TWorkerStatus { full_ms, ..Default::default() }).to_vec()),
        ..status("s", "active", 5)
    };
    assert_eq!(kinds(with_workers(3, [Some(60_000), Some(99_000)])), [Kind::WorkersFull]);
    assert_eq!(kinds(with_workers(3, [None, Some(99_000)])), [Kind::Lagging]);
    assert_eq!(kinds(with_workers(0, [Some(60_000), Some(99_000)])), []);
}

#[test]
fn offline_partitions_are_grouped_by_broker() {
    let all = [("a", "offline"), ("a", "offline"), ("b", "online"), ("", "offline"), ("a", "offline")];
    let partition = |(number, (owner, state)): (i16, (&str, &str))| TPartitionStatus {
        partition: Some(number),
        owner: Some(owner.to_owned()),
        state: Some(state.to_owned()),
        ..Default::default()
    };
    let mut problems = rules::of_partitions("q", &(0..).zip(all).map(partition).collect::<Vec<_>>());
    list::arrange(&mut problems);
    assert_eq!(texts(&problems), ["partitions 0-1, 4: offline, with broker a", "partition 3: offline, no broker owns it yet"]);
}

#[test]
fn an_idle_pool_does_not_hide_a_full_one() {
    let worker = |task: &str, full_ms| TWorkerStatus { tasks: Some(vec![task.into()]), full_ms, ..Default::default() };
    let problems = decide(TSubscriptionStatus {
        workload: Some(TWorkload { ready: Some(5), ready_seconds: Some(90.0.into()), ..Default::default() }),
        workers: Some(vec![worker("mail", None), worker("export", Some(90_000))]),
        ..status("s", "active", 5)
    });
    assert!(texts(&problems)[0].starts_with("every worker for task export is full"));
}

#[test]
fn full_slots_are_no_problem_if_they_are_a_tasks_own() {
    let worker = |task: &str, full_ms| TWorkerStatus { tasks: Some(vec![task.into()]), full_ms, ..Default::default() };
    let export = TWorkerStatus { own_slots: Some(true), ..worker("export", Some(90_000)) };
    let with_workers = |workers| TSubscriptionStatus {
        workload: Some(TWorkload { ready: Some(5), ready_seconds: Some(90.0.into()), ..Default::default() }),
        workers: Some(workers),
        ..status("s", "active", 5)
    };
    assert_eq!(kinds(with_workers(vec![export.clone()])), [Kind::Lagging]);
    assert_eq!(kinds(with_workers(vec![export.clone(), worker("mail", None)])), [Kind::Lagging]);
    let problems = decide(with_workers(vec![export, worker("mail", Some(90_000))]));
    assert!(texts(&problems)[0].starts_with("every worker for task mail is full"));
}

#[test]
fn no_worker_is_needed_while_every_job_waits() {
    let workload = Some(TWorkload { waiting: Some(5), ..Default::default() });
    assert_eq!(kinds(TSubscriptionStatus { workload: workload.clone(), ..status("s", "waiting", 5) }), []);
    assert_eq!(kinds(TSubscriptionStatus { workload, ..status("s", "waiting", 6) }), [Kind::Waiting]);
}

#[test]
fn a_task_is_named_once_wherever_its_letters_are() {
    let report = |letters| {
        let task = TTaskStatus { dead: Some(3), dead_letters: Some(letters), ..task("mail", 0, 3) };
        decide(TSubscriptionStatus { tasks: Some(vec![task]), ..status("s", "active", 0) })
    };
    assert_eq!(report(0)[0].severity.as_deref(), Some("notice"));
    let mut problems = [report(0), report(6)].concat();
    list::arrange(&mut problems);
    assert_eq!(problems, report(6));
}
