//! The data of each release and of the format versions 1 to 4 opens with nothing missing.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use hqueue_storage::file_queue::FileQueue;
use hqueue_tests::cluster::{SESSION, fresh_root, shared_zookeeper};
use hqueue_tests::{Broker, Hand, Meeting, PATIENCE, Setup, run, wait};
use serde_json::{Value, json};

use crate::opened::{Opened, assert_contains, fixture, unpack, unpack_timed};
use crate::{eighth_release, fifth_release, fourth_release, seventh_release, sixth_release, third_release};

/// The JSON documents that a command prints.
fn output(broker: &Broker, args: &[&str]) -> Vec<Value> {
    let done = broker.run(&[args, &["--format", "json"]].concat());
    serde_json::Deserializer::from_str(done.text()).into_iter().map(Result::unwrap).collect()
}

fn assert_answers_as_released(broker: &Broker, expected: &Value) {
    for command in expected["commands"].as_array().unwrap() {
        let args: Vec<&str> = command["args"].as_array().unwrap().iter().map(|arg| arg.as_str().unwrap()).collect();
        assert_contains(&output(broker, &args).into(), &command["output"], &args.join(" "));
    }
    let status = &output(broker, &["status", "orders"])[0];
    assert_contains(&status["subscriptions"], &expected["subscriptions"], "subscriptions");
    let polled = output(broker, &["poll", "orders", "--name", "half", "--no-commit"]);
    let mut unread: Vec<_> = polled.iter().map(|message| (message["partition"].as_i64(), message["id"].as_str())).collect();
    unread.sort_unstable();
    assert_eq!(json!(unread), expected["unread"]);
}

fn assert_opens(archive: &str, meeting: Option<Meeting>) {
    let dir = unpack(archive);
    let expected = serde_json::from_slice(&fs::read(dir.path().join("expected.json")).unwrap()).unwrap();
    let mut broker = Broker::with(Setup { data: Some(dir.path().join("data")), meeting, ..Setup::default() });
    assert_answers_as_released(&broker, &expected);

    // The second start reads whatever the first one wrote.
    broker.stop();
    broker.restart();
    assert_answers_as_released(&broker, &expected);

    let last = broker.scan("orders", 0).last().unwrap().id;
    assert!(broker.put("orders", 0, &["new"])[0] > last);
}

fn verify(dir: &Path) -> Setup {
    let report = run(["verify", dir.join("data").to_str().unwrap()], b"");
    assert_eq!(report.code, Some(0), "{report:?}");
    Setup::default()
}

/// A record of waiting messages counts only at one version of its checkpoint, so each node is written until it has its version.
fn restore_znodes(dir: &Path, versions: &BTreeMap<String, u32>) -> Setup {
    let zookeeper = format!("{}{}", shared_zookeeper().host(), fresh_root());
    let client = Hand::at(&zookeeper);
    let znodes: BTreeMap<String, String> = serde_json::from_slice(&fs::read(dir.join("znodes.json")).unwrap()).unwrap();
    for (path, payload) in znodes.iter().filter(|(path, _)| *path != "/.sessions") {
        client.create(path, payload);
    }
    for (path, &version) in versions {
        for _ in 0..version {
            client.set(path, &znodes[path]);
        }
    }
    client.close();
    Setup { meeting: Some(Meeting { zookeeper, session_timeout: SESSION.to_owned() }), ..Setup::default() }
}

fn restore_versioned_znodes(dir: &Path) -> Setup {
    let versions = serde_json::from_slice(&fs::read(dir.join("versions.json")).unwrap()).unwrap();
    restore_znodes(dir, &versions)
}

#[test]
fn a_standalone_data_directory_opens() {
    assert_opens("v1/standalone.tar.gz", None);
}

#[test]
fn a_clustered_data_directory_opens_with_its_znodes() {
    let zookeeper = format!("{}{}", shared_zookeeper().host(), fresh_root());
    let client = Hand::at(&zookeeper);
    let znodes: BTreeMap<String, String> = serde_json::from_slice(&fs::read(fixture("v1/znodes.json")).unwrap()).unwrap();
    for (path, payload) in znodes.iter().filter(|(path, _)| *path != "/.sessions") {
        client.create(path, payload);
    }
    assert_opens("v1/cluster.tar.gz", Some(Meeting { zookeeper, session_timeout: SESSION.to_owned() }));
}

#[test]
fn a_data_directory_of_the_third_release_opens() {
    third_release::assert_opens("9ad9738/standalone.tar.gz", |_| Setup::default());
}

#[test]
fn a_data_directory_of_the_fourth_release_opens() {
    fourth_release::assert_opens("226a437/standalone.tar.gz", |_| Setup::default());
}

#[test]
fn a_backup_of_the_fourth_release_is_verified_and_restored() {
    fourth_release::assert_opens("226a437/backup.tar.gz", verify);
}

#[test]
fn a_cluster_of_the_fourth_release_opens_with_its_znodes() {
    fourth_release::assert_opens("226a437/cluster.tar.gz", |dir| restore_znodes(dir, &BTreeMap::new()));
}

#[test]
fn a_data_directory_of_the_fifth_release_opens() {
    fifth_release::assert_opens("c9cccdb/standalone.tar.gz", |_| Setup::default());
}

#[test]
fn a_backup_of_the_fifth_release_is_verified_and_restored() {
    fifth_release::assert_opens("c9cccdb/backup.tar.gz", verify);
}

#[test]
fn a_cluster_of_the_fifth_release_opens_with_its_znodes() {
    fifth_release::assert_opens("c9cccdb/cluster.tar.gz", restore_versioned_znodes);
}

#[test]
fn a_data_directory_of_the_sixth_release_opens() {
    sixth_release::assert_opens("e569285/standalone.tar.gz", |_| Setup::default());
}

#[test]
fn a_backup_of_the_sixth_release_is_verified_and_restored() {
    sixth_release::assert_opens("e569285/backup.tar.gz", verify);
}

#[test]
fn a_cluster_of_the_sixth_release_opens_with_its_znodes() {
    sixth_release::assert_opens("e569285/cluster.tar.gz", restore_versioned_znodes);
}

/// This broker never sees the messages, so it can count them only from the checkpoint.
#[test]
fn a_checkpoint_of_the_sixth_release_tells_which_expired_messages_were_selected() {
    let (dir, _, offset) = unpack_timed("e569285/standalone.tar.gz");
    // The stored webhooks have another address, so none is called. `--hold-delivery` would also stop the expiry.
    let setup = Setup { flags: vec!["--push-allow=127.0.0.2".to_owned()], ..Setup::default() };
    let opened = Opened::start(dir.path(), offset + sixth_release::LATER_SECONDS, setup, &[]);
    sixth_release::assert_only_selected_messages_count_as_expired(&opened);
}

#[test]
fn a_data_directory_of_the_seventh_release_opens() {
    seventh_release::assert_opens("e6430ea/standalone.tar.gz", |_| Setup::default());
}

#[test]
fn a_backup_of_the_seventh_release_is_verified_and_restored() {
    seventh_release::assert_opens("e6430ea/backup.tar.gz", verify);
}

#[test]
fn a_cluster_of_the_seventh_release_opens_with_its_znodes() {
    seventh_release::assert_opens("e6430ea/cluster.tar.gz", restore_versioned_znodes);
}

#[test]
fn a_data_directory_of_the_eighth_release_opens() {
    eighth_release::assert_opens("79ac601a/standalone.tar.gz", |_| Setup::default());
}

#[test]
fn a_backup_of_the_eighth_release_is_verified_and_restored() {
    eighth_release::assert_opens("79ac601a/backup.tar.gz", verify);
}

#[test]
fn a_cluster_of_the_eighth_release_opens_with_its_znodes() {
    eighth_release::assert_opens("79ac601a/cluster.tar.gz", restore_versioned_znodes);
}

const WITH_JOURNAL: [&str; 2] = ["v2/power-failure.tar.gz", "v9/journal.tar.gz"];

#[test]
fn segments_are_completed_from_the_journal() {
    for archive in WITH_JOURNAL {
        let dir = unpack(archive);
        let counts: BTreeMap<String, u32> = serde_json::from_slice(&fs::read(dir.path().join("expected.json")).unwrap()).unwrap();
        let broker = Broker::with(Setup { data: Some(dir.path().join("data")), ..Setup::default() });
        for (queue, count) in counts {
            let values: Vec<_> = output(&broker, &["scan", &queue]).iter().map(|message| message["value"].clone()).collect();
            assert_eq!(values, (0..count).map(|number| json!(number.to_string())).collect::<Vec<_>>(), "{queue}");
        }
        assert_eq!(fs::read_to_string(broker.data().join("format")).unwrap(), "9\n");
    }
}

#[test]
fn a_copy_without_its_journal_is_noticed_before_and_after_a_start() {
    for archive in WITH_JOURNAL {
        let dir = unpack(archive);
        let data = dir.path().join("data");
        fs::remove_dir_all(data.join("queues/.journal")).unwrap();
        let assert_noticed = || {
            let report = run(["verify", data.to_str().unwrap()], b"");
            assert!(report.code == Some(1) && report.to_string().contains(".journal is missing"), "{report}");
        };
        assert_noticed();
        let mut broker = Broker::prepared(Setup { data: Some(data.clone()), ..Setup::default() });
        broker.launch();
        wait("the broker reports the journal", PATIENCE, || broker.log().contains(".journal is missing"));
        broker.kill();
        assert_noticed();
    }
}

#[test]
fn compressed_blocks_are_read() {
    for archive in ["v3/compressed.tar.gz", "v4/compressed.tar.gz"] {
        let dir = unpack(archive);
        let mut broker = Broker::with(Setup { data: Some(dir.path().join("data")), ..Setup::default() });
        let values: Vec<_> = output(&broker, &["scan", "mixed"]).iter().map(|message| message["value"].clone()).collect();
        assert_eq!(values, (0..300).map(|number| json!(format!("{number:0>1000}"))).collect::<Vec<_>>(), "{archive}");
        assert_eq!(output(&broker, &["describe", "mixed"])[0]["compression"], "zstd");
        broker.stop();
        assert_eq!(fs::read_to_string(broker.data().join("format")).unwrap(), "9\n");
    }
}

#[test]
fn a_file_queue_opens_at_its_read_position() {
    let dir = unpack("v1/file-queue.tar.gz");
    let mut queue = FileQueue::open(dir.path().join("data")).unwrap();
    assert_eq!(queue.len(), 230);
    queue.offer(b"new").unwrap();
    for n in 70..300 {
        assert_eq!(queue.poll().unwrap().unwrap(), format!("{n:0>1000}").as_bytes());
    }
    assert_eq!(queue.poll().unwrap().unwrap(), b"new");
    assert_eq!(queue.poll().unwrap(), None);
}
