//! What a broker on the copy continues with.

use std::fs;
use std::process::Command;

use hqueue_tests::postgres::Postgres;
use hqueue_tests::waiting::Waits;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, Setup, hqueue, wait};

use super::{migrate, moved, serve, words};
use crate::cluster::{setup, warnings};
use crate::compat::fourth_release::wait_for_lag;
use crate::compat::opened::Opened;

#[test]
fn waits_survive_after_the_start_of_the_log_was_deleted() {
    let mut old = Broker::start();
    old.create("q", 2);
    old.put("q", 0, &["expired"; 50]);
    let last = old.put("q", 1, &["expired"])[0];
    old.run(&["alter", "q", "--ttl", "1s", "--yes"]).text();
    wait("the messages expire", PATIENCE, || old.scan("q", 0).is_empty() && old.scan("q", 1).is_empty());
    old.run(&["alter", "q", "--ttl", "1d"]).text();
    let waits = Waits::begin(&old);
    let messages = old.scan("q", 0);
    old.stop();

    let url = Postgres::shared_url();
    let done = migrate(&old.data(), &url);
    assert!(done.err.contains(&format!("q: {} messages copied", messages.len())), "{done}");
    let new = serve(&url);
    assert_eq!(new.scan("q", 0), messages);
    waits.check_survived(&new);
    assert_eq!(new.subscription("q", "s").0.lag_messages, Some(3));
    waits.finish(&new);
    assert!(new.put("q", 1, &["new"])[0] > last);
    assert!(warnings(&new).iter().all(|warning| !warning.contains("lost")));
}

#[test]
fn waits_survive_in_a_backup_of_a_truncated_queue() {
    let dir = tempfile::tempdir().unwrap();
    let backup = dir.path().join("backup");
    let mut old = Broker::start();
    old.create("q", 1);
    old.put("q", 0, &["truncated"; 50]);
    old.run(&["truncate_queue", "q", "--yes"]).text();
    let waits = Waits::begin(&old);
    old.run(&["pause", "q", "s", "--topic", "paused"]).text();
    old.run(&["backup", backup.to_str().unwrap()]).text();
    old.kill();
    let new = moved(&backup);
    assert_eq!(new.subscription("q", "s").0.paused_topics, Some(vec![b"paused".to_vec()]));
    waits.check_survived(&new);
    waits.finish(&new);
}

#[test]
fn a_record_is_kept_when_its_oldest_job_expires_during_the_move() {
    let dir = tempfile::tempdir().unwrap();
    let receiver = Receiver::start(|_, request| {
        status(if request.body == "waits" { "429\r\nretry-after: 86400\r\nwebhook-delivery: defer-message" } else { "200" })
    });
    let mut first = Broker::with(Setup { data: Some(dir.path().join("data")), ..Setup::default() });
    first.create_with_ttl("orders", 1, 2700);
    first.subscribe("orders", "s", &receiver.url(), &[("ordering", "key")]);
    first.stop();
    for (offset_seconds, lag) in [(0, 1), (1800, 2)] {
        let mut old = Opened::start(dir.path(), offset_seconds, Setup::default(), &[]);
        old.admin(&["put", "orders", "--topic=t", &format!("--key={lag}"), "waits"]);
        old.admin(&["put", "orders", "--topic=t", "--key=other", "done", "done"]);
        receiver.wait_for(3 * lag);
        wait_for_lag(&old, "orders", lag);
        old.broker.stop();
    }

    let url = Postgres::shared_url();
    migrate(&dir.path().join("data"), &url).text();
    fs::remove_dir_all(dir.path().join("data")).unwrap();
    let new = Opened::start(dir.path(), 3000, setup(&url, "10s"), &[]);
    new.wait_until_online(["orders"]);
    assert_eq!(new.admin(&["scan", "orders"]).len(), 3);
    new.admin(&["put", "orders", "--topic=t", "--key=other", "new"]);
    receiver.wait_for(7);
    wait_for_lag(&new, "orders", 1);
    assert_eq!(receiver.bodies()[6..], ["new"]);
}

#[test]
fn a_damaged_block_is_reported_and_costs_only_its_messages() {
    let mut old = Broker::start();
    old.create("q", 1);
    for value in ["first", "to be damaged", "last"] {
        old.put("q", 0, &[value; 2]);
    }
    old.stop();
    let files = fs::read_dir(old.data().join("queues/q")).unwrap();
    let segment = files.map(|file| file.unwrap().path()).find(|path| path.extension() == Some("segment".as_ref())).unwrap();
    let mut bytes = fs::read(&segment).unwrap();
    let at = bytes.windows(7).position(|window| window == b"damaged").unwrap();
    bytes[at] ^= 1;
    fs::write(segment, bytes).unwrap();

    let url = Postgres::shared_url();
    let done = migrate(&old.data(), &url);
    assert!(done.code == Some(0) && done.err.contains("2 messages cannot be read"), "{done}");
    let messages = serve(&url).scan("q", 0);
    assert_eq!(messages.iter().map(hqueue_tests::Message::text).collect::<Vec<_>>(), ["first", "first", "last", "last"]);
}

#[test]
#[ignore = "slow"]
fn a_million_messages_are_moved_within_256_mib() {
    const PEAK_KIB: &str = "import resource, subprocess, sys; subprocess.check_call(sys.argv[1:]); print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)";
    let mut old = Broker::start();
    old.create("q", 8);
    // Together they are larger than the limit.
    let values = vec!["x".repeat(400); 1000];
    for batch in 0..1000 {
        old.put("q", batch % 8, &values);
    }
    old.kill();
    let url = Postgres::shared_url();
    let done = Command::new("python3").args(["-c", PEAK_KIB]).arg(hqueue()).args(words(&old.data(), &url)).output().unwrap();
    assert!(done.status.success(), "{done:?}");
    let peak_kib: u64 = String::from_utf8(done.stdout).unwrap().trim().parse().unwrap();
    println!("the peak is {peak_kib} KiB");
    assert!(peak_kib < 256 << 10);
    let partitions = serve(&url).status("q").partitions.unwrap();
    assert_eq!(partitions.iter().map(|partition| partition.messages.unwrap()).sum::<i64>(), 1_000_000);
}
