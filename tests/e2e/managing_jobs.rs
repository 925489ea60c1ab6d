//! The commands for jobs without a subscriber's name, and the grant `operate`.

use hqueue_protocol::generated::{THQueueAdminServiceSyncClient, THQueueServiceSyncClient, TJobCounts, TQueueSpec};
use hqueue_tests::Broker;
use hqueue_tests::deferred::run;
use hqueue_tests::job_changes::{Hook, enqueue, listed, reach, wait_for_letters};
use hqueue_tests::security::Security;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{PATIENCE, wait};

fn start() -> (Broker, Hook) {
    let broker = Broker::start();
    broker.create("q", 2);
    let hook = Hook::subscribe(&broker);
    (broker, hook)
}

/// A queue as an SDK's first enqueue leaves it.
fn start_without_worker() -> Broker {
    let broker = Broker::start();
    let spec = TQueueSpec {
        name: Some("q".into()),
        partitions: Some(2),
        ttl_seconds: Some(3600),
        purpose: Some("jobs".into()),
        ..TQueueSpec::default()
    };
    broker.admin().declare_queue(spec).unwrap();
    broker
}

fn subscribers(broker: &Broker) -> Vec<String> {
    let all = broker.status("q").subscriptions.into_iter().flatten();
    all.map(|status| String::from_utf8(status.name.unwrap()).unwrap()).collect()
}

#[test]
fn a_list_has_tabs_in_a_pipe_and_can_be_piped_into_retry() {
    let (broker, hook) = start();
    let jobs = ["dead-1", "dead-2"].map(|value| enqueue(&broker, "send mail", value));
    wait_for_letters(&broker, 2);
    let list = run(&broker, "jobs q --state dead");
    let tasks: Vec<_> = list.text().lines().map(|line| line.split('\t').nth(1).unwrap()).collect();
    assert_eq!(tasks, ["TASK", "send mail", "send mail"]);
    assert!(run(&broker, "attempts q").text().starts_with("TIME\tJOB_ID\t"));
    hook.repair();
    broker
        .run_with(&["retry", "q", "-"], format!("{}\nnonsense\n", jobs[0]).as_bytes())
        .refused(1, &["line 2", "nothing was done"]);
    assert_eq!(broker.run_with(&["retry", "q", "-"], b"").text(), "");
    assert_eq!(listed(&broker, "dead", "").len(), 2);
    broker.run_with(&["retry", "q", "-"], &list.out).text();
    for job in &jobs {
        reach(&broker, job, "succeeded");
    }
}

#[test]
fn all_jobs_are_changed_only_with_the_flag_and_stay_cancelled_after_a_crash() {
    let (mut broker, hook) = start();
    let dead = enqueue(&broker, "mail", "dead");
    wait_for_letters(&broker, 1);
    run(&broker, "pause q").text();
    let jobs = [("mail", "a"), ("news", "b"), ("news", "scheduled")].map(|(task, value)| enqueue(&broker, task, value));
    for verb in ["cancel", "retry"] {
        run(&broker, &format!("{verb} q --yes")).refused(2, &["job ids", "standard input", "--task", "--key", "--all"]);
    }
    assert_eq!(run(&broker, "cancel q --all --yes --format json").json()["jobs"], 3);
    let later = enqueue(&broker, "mail", "later");
    broker.kill();
    broker.restart();
    hook.repair();
    assert_eq!(run(&broker, "retry q --all --yes --format json").json()["jobs"], 1);
    run(&broker, "unpause q").text();
    for job in [&dead, &later] {
        reach(&broker, job, "succeeded");
    }
    for job in &jobs {
        assert_eq!(reach(&broker, job, "skipped")["reason"], "cancelled");
    }
    assert_eq!(hook.runs(), ["dead", "dead", "later"]);
}

#[test]
fn the_only_subscriber_is_the_default_and_several_are_named_in_the_error() {
    let broker = Broker::start();
    broker.create("q", 1);
    let rejecting = Receiver::start(|_, _| status("422\r\nwebhook-delivery: abort-message"));
    broker.subscribe("q", "hook", &rejecting.url(), &[]);
    let [first, second, scheduled] = ["a", "b", "scheduled"].map(|value| enqueue(&broker, "t", value));
    wait("both are dead", PATIENCE, || run(&broker, "dlq list q").text().lines().count() == 2);
    run(&broker, &format!("dlq drop q {first} --yes")).text();
    run(&broker, &format!("retry q {second}")).text();
    rejecting.wait_for(3);
    run(&broker, &format!("cancel q {scheduled}")).text();

    // A name with the form of a job id still names its subscriber.
    broker.subscribe("q", &second, &rejecting.url(), &[]);
    run(&broker, &format!("dlq drop q {second} --yes")).text();
    let by_id = format!("cancel q {first}");
    for command in ["jobs q", "attempts q", "pause q", "unpause q", "dlq list q", "retry q --all --yes", &by_id] {
        run(&broker, command).refused(2, &["several subscribers", "hook"]);
    }
}

#[test]
fn a_cancel_and_a_pause_work_before_the_first_worker() {
    let broker = start_without_worker();
    let job = enqueue(&broker, "mail", "a");
    run(&broker, &format!("cancel q {job}")).text();
    assert_eq!(reach(&broker, &job, "skipped")["reason"], "cancelled");

    let broker = start_without_worker();
    let job = enqueue(&broker, "mail", "a");
    run(&broker, "pause q").text();
    assert_eq!(reach(&broker, &job, "queued")["reason"], "paused");
}

#[test]
fn counts_and_dry_runs_add_no_subscriber() {
    let broker = start_without_worker();
    for (task, value) in [("mail", "a"), ("mail", "b"), ("news", "c"), ("mail", "scheduled")] {
        enqueue(&broker, task, value);
    }
    let count = |task: &str| broker.gateway().count_jobs("q".into(), "tasks".into(), task.into()).unwrap();
    assert_eq!(count(""), TJobCounts::new(1, 3, 0, 0, 0, false));
    assert_eq!(count("mail"), TJobCounts::new(None, 2, 0, 0, 0, false));
    assert_eq!(run(&broker, "cancel q --task mail --dry-run --format json").json()["jobs"], 3);
    assert_eq!(subscribers(&broker), [""; 0]);
}

#[test]
fn a_list_into_a_pipe_has_all_pages() {
    let broker = start_without_worker();
    broker.run_with(&["put", "q", "--task", "mail", "-"], "{}\n".repeat(1100).as_bytes()).text();
    assert_eq!(run(&broker, "jobs q --state queued").text().lines().count(), 1 + 1100);
}

#[test]
fn no_subscriber_is_added_that_no_worker_would_use() {
    let broker = start_without_worker();
    run(&broker, "put q --task add --header celery-sent=1 {}").text();
    run(&broker, "pause q tasks").refused(1, &["no subscriber"]);
    run(&broker, "pause q celery").text();
    run(&broker, "pause q tasks").refused(1, &["no subscriber"]);
    assert_eq!(subscribers(&broker), ["celery"]);

    let broker = start_without_worker();
    run(&broker, "add_subscriber q mailer").text();
    run(&broker, "pause q tasks").refused(1, &["no subscriber"]);
    assert_eq!(subscribers(&broker), ["mailer"]);

    let broker = Broker::start();
    broker.create("q", 1);
    run(&broker, "pause q").refused(1, &["no subscriber"]);
    assert_eq!(subscribers(&broker), [""; 0]);
}

#[test]
fn operate_changes_jobs_and_shows_their_keys_but_not_their_arguments() {
    let security = Security::init();
    security.add("support", &["operate:q"]);
    let broker = security.broker(&[]);
    let run = |principal, line: &str| security.run(&broker, principal, &line.split(' ').collect::<Vec<_>>());
    run("admin", "create q").text();
    run("admin", "add_subscriber q tasks").text();
    let [queued, scheduled] =
        ["", " --delay 1h"].map(|flag| run("admin", &format!("put q --job-ids --task t --key acme secret{flag}")));
    for state in ["queued", "scheduled"] {
        let page = run("support", &format!("jobs q --state {state} --key acme --format json"));
        assert_eq!(page.json()["jobs"][0]["key"], "acme");
        assert!(!page.text().contains("secret"), "{page}");
    }
    for flag in ["", " --delay 1h"] {
        run("admin", &format!("put q --task hashed --unique secret{flag}")).text();
    }
    for list in ["jobs q --state queued", "jobs q --state scheduled", "jobs q --task hashed"] {
        assert!(run("admin", list).text().contains("hq-unique-"), "{list}");
        assert!(!run("support", list).text().contains("hq-unique-"), "{list}");
    }
    for search in ["jobs q --state queued", "jobs q", "delayed list q", "cancel q --dry-run", "retry q --dry-run"] {
        run("support", &format!("{search} --key hq-unique-0")).refused(1, &["the grant"]);
    }
    run("support", "pause q --task t").text();
    run("support", &format!("cancel q {} {}", queued.text().trim(), scheduled.text().trim())).text();
    run("support", "retry q --all --yes").text();
    run("support", "scan q").refused(1, &["permission denied"]);
    run("support", "delete_subscriber q tasks --yes").refused(1, &["permission denied"]);
}

#[test]
fn a_subscriber_can_follow_the_dead_letters_before_the_first_one() {
    let (broker, _hook) = start();
    let follower = Receiver::start(|_, _| status("204"));
    broker.subscribe("q.dlq", "rows", &follower.url(), &[]);
    enqueue(&broker, "mail", "dead");
    follower.wait_for(1);
    assert_eq!(follower.bodies(), ["dead"]);
    run(&broker, "add_subscriber missing.dlq rows").refused(1, &["missing"]);
}
