//! Cancelling, retrying and listing jobs through any broker.

use hqueue_protocol::generated::{THQueueServiceSyncClient, TJobCounts};
use hqueue_tests::cluster::SHORT;
use hqueue_tests::job_changes::{Hook, PendingChanges, enqueue, reach, wait_for_letters};
use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, PATIENCE, wait};

use crate::cluster::{name, owners, setup, start, wait_until_even};

#[test]
fn changes_through_another_broker_survive_the_owner() {
    let url = Postgres::shared_url();
    let mut brokers = start([&url, &url], SHORT);
    brokers[0].create("q", 1);
    wait_until_even(&brokers, "q");
    let owner = usize::from(owners(&brokers[0], "q").unwrap() == [name(&brokers[1])]);
    let changes = PendingChanges::begin(&brokers[1 - owner]);
    changes.check_pending(&brokers[1 - owner]);
    brokers[owner].kill();
    changes.check_pending(&brokers[1 - owner]);
    changes.finish(&brokers[1 - owner]);
}

#[test]
fn every_broker_counts_and_awaits_the_jobs_of_all_partitions() {
    let url = Postgres::shared_url();
    let brokers = start([&url, &url], "30s");
    brokers[0].create("q", 2);
    wait_until_even(&brokers, "q");
    let hook = Hook::subscribe(&brokers[0]);
    let jobs = ["running-1", "running-2", "dead", "scheduled"].map(|value| enqueue(&brokers[0], "mail", value));
    assert_ne!(jobs[0].split('-').next(), jobs[1].split('-').next());
    for broker in &brokers {
        let count = || broker.gateway().count_jobs("q".into(), Vec::new(), Vec::new()).ok();
        let is_right = |counts: TJobCounts| [counts.scheduled, counts.running, counts.dead] == [1, 2, 1].map(Some);
        wait("the jobs are counted", PATIENCE, || count().is_some_and(is_right));
    }
    let await_job = |broker: &Broker, job: &String, wait_ms| {
        broker.gateway().await_job("q".into(), job.clone(), Vec::new(), wait_ms).unwrap().state.unwrap()
    };
    std::thread::scope(|scope| {
        let pairs = brokers.iter().flat_map(|broker| jobs[..2].iter().map(move |job| (broker, job)));
        let waits: Vec<_> = pairs.clone().map(|(broker, job)| scope.spawn(move || await_job(broker, job, 20_000))).collect();
        pairs.for_each(|(broker, job)| assert_eq!(await_job(broker, job, 50), "running"));
        hook.repair();
        waits.into_iter().for_each(|wait| assert_eq!(wait.join().unwrap(), "succeeded"));
    });
}

#[test]
fn a_large_job_is_retried_although_another_broker_has_its_letter() {
    let url = Postgres::shared_url();
    let brokers = [(); 2].map(|()| {
        let mut broker = Broker::prepared(setup(&url, "30s"));
        broker.set_flags(vec!["--max-message-bytes".to_owned(), "16000000".to_owned()]);
        broker.restart();
        broker
    });
    let first = &brokers[0];
    first.create("q", 1);
    let hook = Hook::subscribe(first);
    let value = format!("dead-{}", "x".repeat(13_000_000));
    let large = first.run_with(&["put", "q", "--topic", "import", "--format", "json", "-"], value.as_bytes()).json();
    let jobs = [large["job_id"].as_str().unwrap().to_owned(), enqueue(first, "import", "dead-small")];
    wait_for_letters(first, 2);
    first.run(&["balancer", "off"]).text();
    for (queue, broker) in ["q", "q.dlq"].into_iter().zip(&brokers) {
        first.run(&["move", queue, "0", &broker.address()]).text();
        wait("the partition has moved", PATIENCE, || owners(first, queue) == Some(vec![name(broker)]));
    }
    hook.repair();
    wait("the retry is stored", PATIENCE, || first.run(&["retry", "q", "--task", "import", "--yes"]).code == Some(0));
    for job in &jobs {
        reach(first, job, "succeeded");
    }
}
