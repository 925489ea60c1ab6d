//! Backups of a running broker, through the command line and HTTP.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use hqueue_protocol::generated::THQueueAdminServiceSyncClient;
use hqueue_tests::delayed::{now_ms, put_at, texts, wait_for_pending};
use hqueue_tests::http::Http;
use hqueue_tests::letters::{QUICK, failing_at, letters, values};
use hqueue_tests::{Answer, Broker, Consumer, PATIENCE, Setup, run, wait};

fn restore(dir: &Path) -> Broker {
    run(["verify", dir.to_str().unwrap()], b"").text();
    Broker::with(Setup { data: Some(dir.to_owned()), ..Setup::default() })
}

#[test]
fn messages_that_are_being_released_and_dead_lettered_are_copied_once() {
    let (broker, consumer, dir) = (Broker::start(), Consumer::start(), tempfile::tempdir().unwrap());
    broker.create("q", 1);
    consumer.answer_with(failing_at(|message| message.value.ends_with(b"7"), Answer::Value(-3)));
    broker.subscribe("q", "s", &consumer.address(), &QUICK);
    let acknowledged = AtomicUsize::new(0);
    let back_up = |name| {
        let (copy, enough) = (dir.path().join(name), acknowledged.load(SeqCst) + 30);
        wait("puts go on", PATIENCE, || acknowledged.load(SeqCst) >= enough);
        let before = acknowledged.load(SeqCst);
        assert!(broker.run(&["backup", copy.to_str().unwrap(), "--format", "json"]).json()["bytes"].as_u64() > Some(0));
        (copy, before)
    };
    let copies = std::thread::scope(|scope| {
        let (backups, mut gateway) = (scope.spawn(|| ["a", "b", "c"].map(back_up)), broker.gateway());
        while !backups.is_finished() {
            put_at(&mut gateway, 0, now_ms() + 30, &acknowledged.load(SeqCst).to_string()).unwrap();
            acknowledged.fetch_add(1, SeqCst);
        }
        backups.join().unwrap()
    });
    drop(broker);
    for (copy, before) in copies {
        let copy = restore(&copy);
        wait_for_pending(&copy, 0);
        copy.wait_for_no_lag("q", "s");
        let mut stored = texts(&copy, 0);
        assert!(stored.len() >= before);
        assert_eq!(BTreeSet::from_iter(stored.clone()), (0..stored.len()).map(|number| number.to_string()).collect());
        stored.retain(|value| value.ends_with('7'));
        assert_eq!(values(&letters(&copy, "q", "s")), stored);
    }
}

#[test]
fn the_archive_restores_unless_it_is_cut_short() {
    let (broker, dir, queue) = (Broker::start(), tempfile::tempdir().unwrap(), "q".repeat(100));
    broker.create(&queue, 1);
    broker.put(&queue, 0, &["x".repeat(2_000_000)]);
    let script =
        r#"curl -sf "$0" -o all.tar && mkdir whole cut && tar -xf all.tar -C whole && ! head -c 999999 all.tar | tar -xC cut"#;
    let done = Command::new("sh").args(["-c", script, &Http::new(&broker).url("backup")]).current_dir(&dir).output().unwrap();
    assert!(done.status.success(), "{done:?}");
    assert_eq!(restore(&dir.path().join("whole")).scan(&queue, 0), broker.scan(&queue, 0));
    let cut = dir.path().join("cut");
    run(["verify", cut.to_str().unwrap()], b"").refused(1, &["incomplete backup"]);
    let start = ["standalone", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data", cut.to_str().unwrap()];
    run(start, b"").refused(1, &["incomplete backup"]);
}

#[test]
fn a_backup_that_cannot_start_leaves_no_directory() {
    let (mut broker, dir) = (Broker::start(), tempfile::tempdir().unwrap());
    let copy = dir.path().join("copy");
    let command = ["backup", copy.to_str().unwrap()];
    broker.create("q", 1);
    broker.put("q", 0, &["a"]);
    broker.run(&["backup", broker.data().to_str().unwrap()]).refused(1, &["not empty"]);
    let ids = [(); 4].map(|()| broker.admin().open_backup().unwrap().id.unwrap());
    broker.run(&command).refused(1, &["4 backups"]);
    broker.admin().close_backup(ids[0]).unwrap();
    broker.admin().open_backup().unwrap();
    broker.stop();
    fs::remove_dir_all(broker.data().join("queues/q")).unwrap();
    broker.restart();
    broker.run(&command).refused(1, &["cannot back up queue q"]);
    assert!(!copy.exists());
}
