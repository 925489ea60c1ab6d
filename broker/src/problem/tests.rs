use std::time::Duration;

use hqueue_protocol::generated::{
    TPartitionStatus, TProblem, TQueueStatus, TSubscriptionStatus, TTaskStatus, TWorkerStatus, TWorkload,
};

use super::findings::{Excuse, Findings, TaskFindings};
use super::trend::{Outcomes, TaskTrend};
use super::{Kind, Severity, list, rules, sentence, subscriber};

/// A status whose problems are not decided yet.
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

fn decide(status: TSubscriptionStatus) -> Vec<TProblem> {
    decide_with(status, &Findings { hung_workers: ["hung".to_owned()].into(), ..Findings::default() })
}

fn decide_with(mut status: TSubscriptionStatus, findings: &Findings) -> Vec<TProblem> {
    subscriber::decide(&mut status, "q", findings);
    status.problems.unwrap()
}

fn texts(problems: &[TProblem]) -> Vec<&str> {
    problems.iter().map(|problem| problem.text.as_deref().unwrap()).collect()
}

fn kinds(status: TSubscriptionStatus) -> Vec<Kind> {
    decide(status).iter().map(Kind::of).collect()
}

fn attempts(finished: u64, failed: u64) -> TaskFindings {
    let recent = Outcomes { finished, failed, skipped: 0 };
    TaskFindings { trend: TaskTrend { recent, ..TaskTrend::default() }, ..TaskFindings::default() }
}

fn task(topic: &str) -> TTaskStatus {
    TTaskStatus { topic: Some(topic.into()), last_error: None, workload: None, ..Default::default() }
}

fn of_tasks(mut status: TSubscriptionStatus, tasks: &[(&str, TaskFindings)]) -> Vec<TProblem> {
    status.tasks = Some(tasks.iter().map(|(topic, _)| task(topic)).collect());
    let tasks = tasks.iter().map(|(topic, found)| (Vec::from(*topic), *found)).collect();
    decide_with(status, &Findings { tasks, excuse: Some(Excuse::OrdinaryRetries), ..Findings::default() })
}

fn has_warning(task: TaskFindings) -> bool {
    of_tasks(status("s", "retrying", 5), &[("mail", task)]).iter().any(|problem| Severity::of(problem) != Severity::Notice)
}

/// It has finished nothing for 90 s.
fn full_worker(name: &str, task: &str) -> TWorkerStatus {
    TWorkerStatus { name: Some(name.to_owned()), tasks: Some(vec![task.into()]), full_ms: Some(90_000), ..Default::default() }
}

fn with_workers(ready: i64, workers: Vec<TWorkerStatus>) -> TSubscriptionStatus {
    let workload = TWorkload { ready: Some(ready), ready_seconds: Some(90.0.into()), ..Default::default() };
    TSubscriptionStatus { workload: Some(workload), workers: Some(workers), ..status("s", "active", 5) }
}

#[test]
fn each_state_has_its_sentence() {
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
    assert_eq!(texts(&problems), ["retrying, 7 messages wait; last error 2: 500", "blocked keys: 2 (hidden)"]);
}

#[test]
fn a_hidden_problem_has_no_causes() {
    let last_error = Some("cannot save; caused by: private".to_owned());
    let mut problems = decide(TSubscriptionStatus { last_error, last_error_time: None, ..status("s", "retrying", 7) });
    assert_eq!(texts(&problems), ["retrying, 7 messages wait: cannot save; caused by: private"]);
    sentence::hide(&mut problems[0]);
    assert_eq!(texts(&problems), ["retrying, 7 messages wait: cannot save"]);
    assert_eq!(problems[0].error.as_deref(), Some("cannot save"));
}

#[test]
fn a_list_is_sorted_before_it_is_cut() {
    let mut subscriptions: Vec<_> = (0..150).map(|n| status(&format!("a{n}"), "paused", 1)).collect();
    subscriptions.push(status("zebra", "blocked", 1));
    for status in &mut subscriptions {
        subscriber::decide(status, "q", &Findings::default());
    }
    let mut queue = TQueueStatus { subscriptions: Some(subscriptions), problems: None, ..Default::default() };
    super::status::finish_queue(&mut queue);
    assert_eq!(queue.omitted_problems, Some(51));
    assert_eq!(queue.problems.unwrap()[0].subscriber.as_deref(), Some("zebra"));
}

#[test]
fn an_unknown_kind_keeps_its_name_and_severity() {
    let trial = TProblem { kind: Some("trial".to_owned()), ..Kind::Broken.problem("new") };
    let mut problems = vec![Kind::Held.problem("known"), trial];
    list::arrange(&mut problems);
    assert_eq!(texts(&problems), ["new", "known"]);
    assert_eq!(problems[0].kind.as_deref(), Some("trial"));
}

#[test]
fn a_failing_task_is_named_instead_of_its_workers() {
    let status =
        TSubscriptionStatus { problems: Some(vec![Kind::EndpointFailing.problem("unhealthy")]), ..status("s", "retrying", 5) };
    let problems = of_tasks(status.clone(), &[("flaky", attempts(500, 2)), ("deployed", attempts(70, 30))]);
    assert_eq!(texts(&problems), ["task deployed has failed in 30% of its recent attempts", "retrying, 5 messages wait"]);
    assert!(texts(&of_tasks(status, &[("a", attempts(5, 5)), ("b", attempts(5, 5))])).contains(&"unhealthy"));
}

#[test]
fn a_task_fails_only_with_a_real_share_of_failures() {
    for (finished, failed, is_failing) in [(0, 2, false), (5, 1, false), (970, 30, false), (0, 3, true), (880, 120, true)] {
        assert_eq!(has_warning(attempts(finished, failed)), is_failing, "{failed} failed and {finished} finished");
    }
}

#[test]
fn a_busy_task_is_judged_by_its_latest_attempts() {
    let mut repaired = attempts(100, 900);
    repaired.trend.latest.finished = 100;
    assert!(!has_warning(repaired));
    let mut deployed = attempts(5000, 300);
    deployed.trend.latest = attempts(1000, 300).trend.recent;
    assert!(has_warning(deployed));
}

#[test]
fn a_task_that_is_held_needs_no_figures() {
    let problems = of_tasks(status("s", "retrying", 5), &[("mail", TaskFindings { is_held: true, ..attempts(0, 0) })]);
    assert!(texts(&problems)[0].starts_with("task mail keeps failing; its jobs are held during this outage"));
}

#[test]
fn a_task_hangs_if_overdue_jobs_take_half_of_its_slots() {
    let overdue = |jobs, slots| {
        let mut trend = TaskTrend { overdue: jobs, ..TaskTrend::default() };
        trend.run_times.note(100, Duration::from_secs(1));
        TaskFindings { trend, slots, ..TaskFindings::default() }
    };
    assert!(has_warning(overdue(12, 16)) && has_warning(overdue(2, 2)));
    assert!(!has_warning(overdue(7, 16)) && !has_warning(overdue(1, 1)));
    assert!(!has_warning(TaskFindings { has_timeout: true, ..overdue(16, 16) }));
}

#[test]
fn a_customers_failure_is_a_notice_unless_it_is_on_our_side() {
    let mut findings = Findings { excuse: Some(Excuse::Customer), ..Findings::default() };
    let worst = |state, findings: &Findings| Severity::of(&decide_with(status("s", state, 5), findings)[0]);
    assert_eq!(worst("failing", &findings), Severity::Notice);
    assert_eq!(worst("broken", &findings), Severity::Critical);
    findings.unsent_events = Some("the queue is missing".to_owned());
    assert_eq!(worst("failing", &findings), Severity::Warning);
}

#[test]
fn workers_are_full_only_if_all_of_them_hang_and_jobs_are_ready() {
    let [hung, busy] = ["hung", "busy"].map(|name| full_worker(name, "mail"));
    assert_eq!(kinds(with_workers(3, vec![hung.clone()])), [Kind::WorkersFull]);
    assert_eq!(kinds(with_workers(3, vec![hung.clone(), busy])), [Kind::Lagging]);
    assert_eq!(kinds(with_workers(0, vec![hung])), []);
}

#[test]
fn workers_are_also_full_if_a_task_hangs_in_their_slots() {
    let mut trend = TaskTrend { overdue: 2, ..TaskTrend::default() };
    trend.run_times.note(100, Duration::from_secs(1));
    let tasks = [("mail", TaskFindings { trend, slots: 2, ..TaskFindings::default() })];
    let found =
        |topic| of_tasks(with_workers(3, vec![full_worker("busy", topic)]), &tasks).iter().map(Kind::of).collect::<Vec<_>>();
    assert_eq!(found("mail"), [Kind::TaskHung, Kind::WorkersFull]);
    assert_eq!(found("export"), [Kind::TaskHung, Kind::Lagging]);
}

#[test]
fn tasks_that_hang_together_are_only_a_notice() {
    let mut trend = TaskTrend { overdue: 5, ..TaskTrend::default() };
    trend.run_times.note(100, Duration::from_secs(1));
    let found = |slots| {
        let tasks = ["mail", "export", "code"].map(|topic| (topic, TaskFindings { trend, slots, ..TaskFindings::default() }));
        of_tasks(with_workers(3, vec![full_worker("busy", "mail")]), &tasks).iter().map(Kind::of).collect::<Vec<_>>()
    };
    assert_eq!(found(16), [Kind::TasksSlow, Kind::Lagging]);
    assert!(found(16).iter().all(|kind| kind.usual_severity() == Severity::Notice), "the check passes");
    assert_eq!(found(32), [Kind::Lagging]);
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
fn other_slots_do_not_hide_that_a_task_hangs_in_its_own() {
    let export = TWorkerStatus { own_slots: Some(true), ..full_worker("hung", "export") };
    let problems = decide(with_workers(5, vec![full_worker("busy", "mail"), export]));
    assert!(texts(&problems)[0].starts_with("every worker for task export is full"));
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
        let task = TTaskStatus { dead: Some(3), dead_letters: Some(letters), ..task("mail") };
        let findings = Findings { tasks: [("mail".into(), attempts(0, 3))].into(), ..Findings::default() };
        decide_with(TSubscriptionStatus { tasks: Some(vec![task]), ..status("s", "active", 0) }, &findings)
    };
    assert_eq!(report(0)[0].severity.as_deref(), Some("notice"));
    let mut problems = [report(0), report(6)].concat();
    list::arrange(&mut problems);
    assert_eq!(problems, report(6));
}
