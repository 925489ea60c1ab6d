//! A full disk: puts are refused with that reason, reading and pushing go on, nothing is deleted, and puts resume by themselves.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use hqueue_protocol::generated::{TErrorCode, THQueueAdminServiceSyncClient, THQueueServiceSyncClient};
use hqueue_tests::finished_job::FinishedJob;
use hqueue_tests::gateway::put_for_ids;
use hqueue_tests::holds::{jobs_spec, pass_ttl};
use hqueue_tests::job_changes::{Hook, enqueue};
use hqueue_tests::letters::letters;
use hqueue_tests::message::to_put;
use hqueue_tests::order::check_order;
use hqueue_tests::small_disk::SmallDisk;
use hqueue_tests::{Answer, Broker, Consumer, Id, PATIENCE, Setup, refusal, wait};

/// Puts until the disk is full; returns the ids that were acknowledged.
fn fill(broker: &Broker) -> Vec<Id> {
    let mut gateway = broker.gateway();
    let mut acknowledged = Vec::new();
    for n in 0..100_000 {
        match put_for_ids(&mut gateway, "q", 0, vec![to_put("t", vec![b'x'; 100_000])]) {
            Ok((_, ids)) => acknowledged.extend(ids),
            error => {
                let refused = refusal(error);
                println!("put {n}: {}", refused.message);
                assert_eq!(refused.code, TErrorCode::NO_SPACE, "{}", refused.message);
                assert!(refused.message.to_lowercase().contains("space"), "{}", refused.message);
                return acknowledged;
            }
        }
    }
    panic!("the disk is never full");
}

fn take_the_rest(path: &Path) {
    let taken = io::copy(&mut io::repeat(1), &mut fs::File::create(path).unwrap());
    assert_eq!(taken.unwrap_err().kind(), io::ErrorKind::StorageFull);
}

/// Uses up the last page of the metadata journal with new subscribers of the queue `other`.
fn fill_metadata_page(broker: &Broker) {
    let is_refused = |n: u32| broker.run(&["add_subscriber", "other", &format!("s{}{n}", broker.pid())]).code != Some(0);
    assert!((0..1000).any(is_refused));
}

fn has_space(broker: &Broker) -> bool {
    put_for_ids(&mut broker.gateway(), "other", 0, vec![to_put("t", vec![b'x'; 500_000])]).is_ok()
}

fn is_stored(broker: &Broker, ids: &[Id]) -> bool {
    let stored: BTreeSet<Id> = broker.scan("q", 0).into_iter().map(|m| m.id).collect();
    ids.iter().all(|id| stored.contains(id))
}

#[test]
#[ignore = "needs the right to mount a tmpfs"]
fn a_full_disk() {
    let disk = SmallDisk::mount(320).unwrap();
    // Another program's file, which goes away later.
    let ballast = disk.path().join("ballast");
    let mut broker = Broker::with(Setup { data: Some(disk.path().join("data")), ..Setup::default() });
    fs::write(&ballast, vec![1; 150 << 20]).unwrap();
    broker.create("q", 1);
    let consumer = Consumer::answering(|_| Answer::Value(-2));
    broker.subscribe("q", "s", &consumer.address(), &[("retry-min", "50ms"), ("retry-max", "100ms")]);
    let acknowledged = fill(&broker);
    assert!(acknowledged.len() > 100, "{} messages fit", acknowledged.len());
    assert!(is_stored(&broker, &acknowledged), "scans go on");
    consumer.answer_all();
    wait("pushing goes on", PATIENCE, || consumer.count() >= acknowledged.len());

    // Somebody else takes the last byte, too.
    let rest = disk.path().join("rest");
    take_the_rest(&rest);
    broker.run(&["put", "q", "--topic", "t", &"x".repeat(100_000)]).refused(1, &["space"]);
    let spec = hqueue_tests::queue_spec("another", 1, 60);
    let refused = refusal(broker.admin().create_queue(spec.clone()));
    println!("create: {refused:?}");
    assert_eq!(refused.code, TErrorCode::NO_SPACE);

    broker.kill();
    broker.restart();
    assert!(is_stored(&broker, &acknowledged), "a start on the full disk deletes nothing");
    let refused = put_for_ids(&mut broker.gateway(), "q", 0, vec![to_put("t", vec![b'x'; 1_000_000])]);
    assert_eq!(refusal(refused).code, TErrorCode::NO_SPACE, "after the restart");

    fs::remove_file(&rest).unwrap();
    fs::remove_file(&ballast).unwrap();
    wait("queues can be made again", PATIENCE, || broker.admin().create_queue(spec.clone()).is_ok());
    let mut gateway = broker.gateway();
    wait("puts resume by themselves", PATIENCE, || put_for_ids(&mut gateway, "q", 0, vec![to_put("t", "space again")]).is_ok());
    for _ in 0..100 {
        put_for_ids(&mut gateway, "q", 0, vec![to_put("t", vec![b'x'; 100_000])]).unwrap();
    }
    wait("and are pushed", PATIENCE, || consumer.has("space again") && consumer.count() > acknowledged.len() + 100);
    broker.wait_for_no_lag("q", "s");
    check_order(&consumer.accepted());
    drop(gateway);
    broker.stop();
    broker.restart();
    assert!(is_stored(&broker, &acknowledged));
    // Before the disk that it lies on.
    drop(broker);
}

#[test]
#[ignore = "needs the right to mount a tmpfs"]
fn commits_and_status_name_the_full_disk() {
    let disk = SmallDisk::mount(16).unwrap();
    let broker = Broker::with(Setup { data: Some(disk.path().join("data")), ..Setup::default() });
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "s"]).text();
    let ids = broker.put("q", 0, &["a"; 5000]);
    fill(&broker);
    fs::remove_file(broker.data().join("coordination/reserve")).unwrap();
    take_the_rest(&disk.path().join("rest"));
    let mut gateway = broker.gateway();
    let failed = ids.into_iter().map(|id| gateway.commit("q".into(), "s".into(), 0, id.into())).find(Result::is_err);
    assert_eq!(refusal(failed.unwrap()).code, TErrorCode::NO_SPACE);
    let partition = broker.status("q").partitions.unwrap().remove(0);
    assert_eq!(partition.state.as_deref(), Some("online"), "{partition:?}");
    drop(broker);
}

#[test]
#[ignore = "needs the right to mount a tmpfs"]
fn a_full_disk_is_freed_by_finishing_the_held_jobs() {
    let disk = SmallDisk::mount(16).unwrap();
    let broker = Broker::with(Setup { data: Some(disk.path().join("data")), ..Setup::default() });
    broker.create("other", 1);
    broker.admin().declare_queue(jobs_spec(Some(1))).unwrap();
    let acknowledged = fill(&broker);
    take_the_rest(&disk.path().join("rest"));
    fill_metadata_page(&broker);

    let consumer = Consumer::start();
    broker.subscribe("q", "tasks", &consumer.address(), &[("give-up-after", "never")]);
    wait("there is space", PATIENCE, || has_space(&broker));
    wait("every job has run", PATIENCE, || consumer.count() >= acknowledged.len());
    drop(broker);
}

#[test]
#[ignore = "needs the right to mount a tmpfs"]
fn old_jobs_are_not_copied_to_dead_letters_on_a_disk_that_they_would_fill() {
    let disk = SmallDisk::mount(64).unwrap();
    let broker = Broker::with(Setup { data: Some(disk.path().join("data")), ..Setup::default() });
    broker.admin().declare_queue(jobs_spec(Some(1))).unwrap();
    let hook = Hook::subscribe(&broker);
    broker.run(&["pause", "q", "tasks"]).text();
    let job = enqueue(&broker, "mail", "old");
    pass_ttl(&broker);
    pass_ttl(&broker);
    broker.run(&["unpause", "q", "tasks"]).text();
    wait("the job has run", PATIENCE, || hook.runs() == ["old"]);
    assert_eq!(letters(&broker, "q", "tasks").len(), 0, "{job}");
    drop(broker);
}

#[test]
#[ignore = "needs the right to mount a tmpfs"]
fn every_remedy_frees_a_full_disk_also_after_a_restart() {
    let disk = SmallDisk::mount(16).unwrap();
    let rest = disk.path().join("rest");
    let mut broker = Broker::with(Setup { data: Some(disk.path().join("data")), ..Setup::default() });
    broker.create("other", 1);
    let truncate: &[&[&str]] = &[&["truncate_queue", "q", "--yes"]];
    let remove: &[&[&str]] = &[&["disable", "q"], &["drop", "q", "--yes"]];
    let shorten: &[&[&str]] = &[&["alter", "q", "--ttl", "1", "--yes"]];
    for (commands, restarts) in [(truncate, false), (truncate, true), (remove, false), (remove, true), (shorten, true)] {
        if broker.admin().describe_queue("q".into()).is_err() {
            broker.create("q", 1);
        }
        fill(&broker);
        take_the_rest(&rest);
        fill_metadata_page(&broker);
        if restarts {
            broker.kill();
            broker.restart();
            take_the_rest(&rest);
        }
        for words in commands {
            broker.run(words).text();
        }
        wait("other queues have space", PATIENCE, || has_space(&broker));
    }
    drop(broker);
}

#[test]
#[ignore = "needs the right to mount a tmpfs"]
fn history_is_deleted_before_a_put_fails_and_holds_up_no_delivery() {
    let disk = SmallDisk::mount(40).unwrap();
    let mut broker = Broker::with(Setup { data: Some(disk.path().join("data")), ..Setup::default() });
    let job = FinishedJob::run(&broker);
    broker.stop();
    broker.restart();
    assert!(job.is_known_to(&broker));

    broker.create("q", 1);
    let consumer = Consumer::start();
    broker.subscribe("q", "s", &consumer.address(), &[("history", "ttl")]);
    let acknowledged = fill(&broker);
    assert_eq!(fs::read_dir(broker.data().join("queues/hooks/history")).unwrap().count(), 0);
    assert!(!job.is_known_to(&broker));
    wait("every message is pushed", PATIENCE, || consumer.count() >= acknowledged.len());
}
