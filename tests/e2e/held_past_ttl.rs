//! Who holds messages past the TTL, and how long dead letters last.

use hqueue_protocol::generated::{THQueueAdminServiceSyncClient, TQueueSpec};
use hqueue_tests::clock::FAKETIME;
use hqueue_tests::deferred::run;
use hqueue_tests::holds::{check_jobs_outlast_the_ttl, jobs_spec, named_holders, pass_ttl};
use hqueue_tests::job_changes::{Hook, change, enqueue, reach, wait_for_letters};
use hqueue_tests::letters::letters;
use hqueue_tests::{Broker, PATIENCE, Setup, wait};
use tempfile::TempDir;

fn start_on_day(data: &TempDir, day: u32) -> Broker {
    let before = format!("export LD_PRELOAD={FAKETIME} FAKETIME=+{day}d FAKETIME_DONT_FAKE_MONOTONIC=1");
    Broker::with(Setup { before: Some(before), data: Some(data.path().to_owned()), ..Setup::default() })
}

#[test]
fn unfinished_jobs_are_kept_and_finished_ones_expire() {
    check_jobs_outlast_the_ttl(&mut Broker::start());
}

#[test]
fn a_queue_of_jobs_keeps_everything_for_its_first_worker() {
    let broker = Broker::start();
    broker.admin().declare_queue(jobs_spec(Some(1))).unwrap();
    run(&broker, "add_subscriber q audit").text();
    check_first_worker_gets_expired_job(&broker);
}

#[test]
fn a_queue_that_an_operator_has_created_keeps_jobs_for_their_first_worker() {
    let broker = Broker::start();
    run(&broker, "create q --partitions 1 --ttl 1s").text();
    broker.admin().declare_queue(jobs_spec(None)).unwrap();
    check_first_worker_gets_expired_job(&broker);
}

#[test]
#[ignore = "needs faketime"]
fn a_queue_without_a_ttl_keeps_jobs_that_another_subscriber_has_finished() {
    let data = tempfile::tempdir().unwrap();
    let mut broker = start_on_day(&data, 0);
    run(&broker, "create q --partitions 1").text();
    broker.admin().declare_queue(jobs_spec(None)).unwrap();
    let job = enqueue(&broker, "mail", "early");
    run(&broker, "add_subscriber q audit --from latest").text();
    broker.stop();
    let broker = start_on_day(&data, 8);
    let hook = Hook::subscribe(&broker);
    wait(&format!("job {job} has run"), PATIENCE, || hook.runs() == ["early"]);
}

#[test]
fn an_operator_can_free_a_queue_whose_jobs_go_to_another_subscriber() {
    let broker = Broker::start();
    broker.admin().declare_queue(jobs_spec(Some(1))).unwrap();
    run(&broker, "add_subscriber q hook").text();
    enqueue(&broker, "mail", "old");
    pass_ttl(&broker);
    assert!(run(&broker, "status q").text().contains("hqueue alter q --ttl 1s"));
    run(&broker, "alter q --ttl 1s --yes").text();
    wait("the job has expired", PATIENCE, || broker.scan("q", 0).is_empty());
}

#[test]
#[ignore = "needs faketime"]
fn a_queue_without_a_ttl_keeps_everything_only_for_its_first_subscriber() {
    let data = tempfile::tempdir().unwrap();
    let mut broker = start_on_day(&data, 0);
    for queue in ["q", "left"] {
        run(&broker, &format!("create {queue} --partitions 1")).text();
        broker.put(queue, 0, &["early"]);
    }
    run(&broker, "add_subscriber left s").text();
    run(&broker, "delete_subscriber left s --yes").text();
    broker.stop();
    let broker = start_on_day(&data, 8);
    wait("only the second queue is empty", PATIENCE, || ["q", "left"].map(|queue| broker.scan(queue, 0).len()) == [1, 0]);
    assert_eq!(named_holders(&broker), [None]);
    run(&broker, "add_subscriber q s").text();
    assert_eq!(broker.subscription("q", "s").lag(), 1);
}

#[test]
#[ignore = "needs faketime"]
fn finished_jobs_that_a_start_only_hides_keep_their_subscriber_from_being_deleted() {
    let data = tempfile::tempdir().unwrap();
    let mut broker = start_on_day(&data, 0);
    broker.admin().declare_queue(jobs_spec(None)).unwrap();
    enqueue(&broker, "mail", "finished");
    run(&broker, "add_subscriber q tasks --from latest").text();
    broker.stop();
    let broker = start_on_day(&data, 8);
    wait("the job is hidden", PATIENCE, || broker.scan("q", 0).is_empty());
    run(&broker, "delete_subscriber q tasks --yes").refused(1, &["--rerun-finished"]);
}

fn check_first_worker_gets_expired_job(broker: &Broker) {
    let job = enqueue(broker, "mail", "early");
    pass_ttl(broker);
    assert_eq!((broker.scan("q", 0).len(), named_holders(broker)), (1, vec![None]));
    let hook = Hook::subscribe(broker);
    wait("it has run and expired", PATIENCE, || broker.scan("q", 0).is_empty());
    assert_eq!(hook.runs(), ["early"], "{job}");
}

#[test]
#[ignore = "needs faketime"]
fn only_a_queue_without_a_chosen_ttl_holds_for_every_subscriber() {
    let data = tempfile::tempdir().unwrap();
    let mut broker = start_on_day(&data, 0);
    for (queue, flags) in [("q", ""), ("chosen", " --ttl 7d")] {
        run(&broker, &format!("create {queue} --partitions 1{flags}")).text();
        run(&broker, &format!("add_subscriber {queue} s")).text();
        broker.put(queue, 0, &["unread"]);
    }
    broker.stop();
    let broker = start_on_day(&data, 8);
    assert_eq!(["q", "chosen"].map(|queue| broker.scan(queue, 0).len()), [1, 0]);
    assert!(!run(&broker, "definitions q").text().contains("ttl"));
    run(&broker, "alter q --ttl 30d --yes").text();
    assert_eq!((broker.scan("q", 0).len(), broker.subscription("q", "s").lag()), (1, 1));
    assert!(run(&broker, "definitions q").text().contains(r#"ttl = "30d""#));
}

#[test]
#[ignore = "needs faketime"]
fn a_dead_job_lasts_half_a_year_and_a_pending_retry_longer() {
    let data = tempfile::tempdir().unwrap();
    let mut broker = start_on_day(&data, 0);
    broker.admin().declare_queue(jobs_spec(None)).unwrap();
    let hook = Hook::subscribe(&broker);
    let [_, retried] = ["dead-left", "dead-retried"].map(|value| enqueue(&broker, "mail", value));
    wait_for_letters(&broker, 2);
    run(&broker, "pause q tasks").text();
    broker.stop();

    let mut broker = start_on_day(&data, 179);
    wait_for_letters(&broker, 2);
    hook.repair();
    change(&broker, "retry", &retried);
    broker.stop();

    // A retry that has waited so long is ended, which leaves a new letter.
    let broker = start_on_day(&data, 400);
    reach(&broker, &retried, "dead");
    wait_for_letters(&broker, 1);
    assert_eq!(letters(&broker, "q", "tasks")[0]["job_id"], retried);
}

#[test]
fn the_values_in_the_code_apply_until_an_operator_sets_them() {
    let broker = Broker::start();
    let declare = |ttl_seconds, window_ms| {
        let spec = TQueueSpec { dedup_window_ms: window_ms, ..jobs_spec(ttl_seconds) };
        let warnings = broker.admin().declare_queue(spec).unwrap();
        let queue = broker.admin().describe_queue("q".into()).unwrap();
        (queue.ttl_seconds.unwrap(), queue.dedup_window_ms.unwrap(), warnings.len())
    };
    assert_eq!(declare(None, None), (604_800, 120_000, 0));
    assert_eq!(declare(Some(1_000_000), Some(3_600_000)), (1_000_000, 3_600_000, 0));
    assert_eq!(declare(Some(60), None), (1_000_000, 3_600_000, 1));
    run(&broker, "alter q --ttl 1h --yes").text();
    assert_eq!(declare(Some(1_000_000), Some(7_200_000)), (3600, 7_200_000, 1));
}
