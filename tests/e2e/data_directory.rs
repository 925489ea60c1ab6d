//! `hqueue verify`, the data lock and the format version.

use std::fs;

use hqueue_tests::{Broker, Done, run};

fn verify(broker: &Broker, flags: &[&str]) -> Done {
    run([&["verify", broker.data().to_str().unwrap()], flags].concat(), b"")
}

#[test]
fn verify_names_damaged_messages_and_changes_nothing() {
    let mut broker = Broker::start();
    broker.create("q", 2);
    let id = broker.put("q", 1, &["precious"])[0];
    broker.put("q", 0, &["a", "b"]);
    verify(&broker, &[]).refused(1, &[&format!("pid {}", broker.pid())]);
    broker.stop();
    assert!(verify(&broker, &[]).text().ends_with("no problems found\n"));
    assert_eq!(verify(&broker, &["--format", "json"]).json()["queues"][0]["messages"], 3);

    let segment = broker.data().join("queues/q/0000000000000001.segment");
    let mut bytes = fs::read(&segment).unwrap();
    let at = bytes.windows(8).position(|window| window == b"precious").unwrap();
    bytes[at] ^= 1;
    fs::write(&segment, bytes).unwrap();
    fs::write(broker.data().join("coordination/coordination.journal"), "garbage").unwrap();
    let snapshot = || broker.files().into_iter().map(|(path, _)| fs::read(broker.data().join(path)).unwrap()).collect::<Vec<_>>();
    let before = snapshot();
    let done = verify(&broker, &[]);
    let out = String::from_utf8_lossy(&done.out);
    assert_eq!((done.code, done.err.trim()), (Some(1), "hqueue: found 2 problems"), "{out}");
    assert!(out.contains(&format!("messages {id} to {id} of partition 1")) && out.contains("coordination.journal"), "{out}");
    assert!(snapshot() == before);
}

#[test]
fn verify_rejects_what_is_not_a_data_directory() {
    let dir = tempfile::tempdir().unwrap();
    run(["verify", dir.path().to_str().unwrap()], b"").refused(1, &["not a data directory"]);
    run(["verify", dir.path().join("typo").to_str().unwrap()], b"").refused(1, &["typo"]);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn a_broker_does_not_start_on_a_locked_or_newer_directory() {
    let mut broker = Broker::start();
    let data = broker.data();
    let start = || run(["standalone", "--listen", "127.0.0.1:0", "--data", data.to_str().unwrap()], b"");
    start().refused(1, &[&format!("pid {}", broker.pid())]);
    broker.stop();
    fs::write(data.join("format"), "10\n").unwrap();
    start().refused(1, &["format version 10"]);
    verify(&broker, &[]).refused(1, &["format version 10"]);
}

#[test]
fn newly_mounted_volumes_do_not_prevent_a_first_start() {
    let mut broker = Broker::prepared(hqueue_tests::Setup::default());
    for dir in ["", "queues", "manifest", "index", "coordination"] {
        fs::create_dir_all(broker.data().join(dir).join("lost+found")).unwrap();
    }
    fs::create_dir(broker.data().join("queues/.snapshot")).unwrap();
    broker.restart();
    broker.create("q", 1);
    broker.put("q", 0, &["v"]);
    broker.stop();
    broker.restart();
    assert_eq!(broker.scan("q", 0).len(), 1);
    assert!(!broker.log().contains("lost+found"), "{}", broker.log());
}
