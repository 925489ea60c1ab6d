//! Every released data directory of a standalone broker is moved with nothing missing.

use std::fs;
use std::path::Path;
use std::process::Command;

use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, PATIENCE, Setup, hqueue, wait};

use super::{migrate, words};
use crate::cluster::{owners, setup};
use crate::compat::fifth_release::holding_delivery;
use crate::compat::opened::{clock_at, export_clock, read_expected, unpack};
use crate::compat::{eighth_release, fifth_release, fourth_release, seventh_release, sixth_release, third_release};

/// Migrates at the fixture's time, before its idempotency keys expire.
fn move_fixture(dir: &Path) -> Setup {
    let url = Postgres::shared_url();
    let old = dir.join("old");
    fs::rename(dir.join("data"), &old).unwrap();
    let done = Command::new(hqueue()).args(words(&old, &url)).envs(clock_at(read_expected(dir).1)).output().unwrap();
    assert!(done.status.success(), "{done:?}");
    // The broker moves this file into the history. The lock file tells the directory from a part of a backup.
    if old.join("attempts.jsonl").exists() {
        fs::create_dir(dir.join("data")).unwrap();
        fs::copy(old.join("attempts.jsonl"), dir.join("data/attempts.jsonl")).unwrap();
        fs::write(dir.join("data/lock"), "").unwrap();
    }
    setup(&url, "10s")
}

#[test]
fn a_directory_of_the_third_release_continues() {
    third_release::assert_opens("9ad9738/standalone.tar.gz", move_fixture);
}

#[test]
fn a_directory_of_the_fourth_release_continues() {
    fourth_release::assert_opens("226a437/standalone.tar.gz", move_fixture);
}

#[test]
fn a_backup_of_the_fourth_release_continues() {
    fourth_release::assert_opens("226a437/backup.tar.gz", move_fixture);
}

#[test]
fn a_directory_of_the_fifth_release_continues() {
    fifth_release::assert_opens("c9cccdb/standalone.tar.gz", move_fixture);
}

#[test]
fn a_directory_of_the_sixth_release_continues() {
    sixth_release::assert_opens("e569285/standalone.tar.gz", move_fixture);
}

#[test]
fn a_directory_of_the_seventh_release_continues() {
    seventh_release::assert_opens("e6430ea/standalone.tar.gz", move_fixture);
}

#[test]
fn a_directory_of_the_eighth_release_continues() {
    eighth_release::assert_opens("79ac601a/standalone.tar.gz", move_fixture);
}

#[test]
fn a_backup_of_the_fifth_release_continues() {
    fifth_release::assert_opens("c9cccdb/backup.tar.gz", move_fixture);
}

#[test]
fn the_other_fixtures_answer_as_their_originals_do() {
    for name in [
        "v1/standalone",
        "v2/power-failure",
        "v3/compressed",
        "v4/compressed",
        "v5/names",
        "v6/names",
        "v7/names",
        "v8/names",
        "39afb96/secured",
        "226a437/outbox",
        "c9cccdb/outbox",
        "waiting/v1",
        "backups/226a437",
        "backups/list-v1",
    ] {
        println!("{name}");
        let dir = unpack(&format!("{name}.tar.gz"));
        let data = dir.path().join(if name.starts_with("backups") { "" } else { "data" });
        let url = Postgres::shared_url();
        let done = migrate(&data, &url);
        done.text();
        assert_eq!(done.err.contains("stays offline"), name == "backups/list-v1", "{done}");
        // A delayed put that came due would get a different id on each broker.
        let has_time = fs::read_to_string(dir.path().join("expected.json")).is_ok_and(|text| text.contains("\"written\""));
        let before = has_time.then(|| export_clock(read_expected(dir.path()).1));
        let old = Broker::with(holding_delivery(Setup { data: Some(data), before: before.clone(), ..Setup::default() }));
        let new = Broker::with(holding_delivery(Setup { before, ..setup(&url, "10s") }));
        assert_same_answers(&old, &new);
    }
}

fn assert_same_answers(old: &Broker, new: &Broker) {
    let cluster_id = |broker: &Broker| fs::read_to_string(broker.data().join("cluster")).unwrap();
    assert_eq!(cluster_id(new), cluster_id(old));
    let listed = old.run(&["list", "--format=json"]).json();
    for queue in listed["queues"].as_array().unwrap() {
        let queue = queue["name"].as_str().unwrap();
        if owners(old, queue).is_none() {
            assert_eq!(new.run(&["scan", queue]).code, Some(1), "{queue} is disabled or offline");
            continue;
        }
        wait("the queue is online", PATIENCE, || owners(new, queue).is_some());
        for command in [&["scan"][..], &["delayed", "list"]] {
            let words = [command, &[queue, "--format=json"]].concat();
            let copied = new.run(&words);
            let original = old.run(&words);
            assert!(copied.out == original.out, "{copied}\n{original}");
        }
        wait(&format!("the lags of {queue} are the same"), PATIENCE, || lags(new, queue) == lags(old, queue));
    }
}

fn lags(broker: &Broker, queue: &str) -> Vec<Option<i64>> {
    broker.status(queue).subscriptions.unwrap_or_default().iter().map(|subscription| subscription.lag_messages).collect()
}

#[test]
fn members_of_a_cluster_are_refused() {
    for name in ["v1/cluster", "39afb96/cluster", "226a437/cluster", "c9cccdb/cluster", "c9cccdb/postgres"] {
        let dir = unpack(&format!("{name}.tar.gz"));
        migrate(&dir.path().join("data"), &Postgres::shared_url()).refused(1, &["member of a cluster"]);
    }
}
