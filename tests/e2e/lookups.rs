//! Name lookups that hang delay no other subscriber. `lookups.c` stands in for the name service.

use std::fs;
use std::process::Command;

use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, Setup, wait};
use tempfile::TempDir;

const QUICK: [(&str, &str); 2] = [("retry-min", "100ms"), ("retry-max", "200ms")];

struct Rig {
    broker: Broker,
    receiver: Receiver,
    dir: TempDir,
}

impl Rig {
    /// The broker has a thread for lookups for every six descriptors.
    fn start(threads: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/lookups.c");
        let built = Command::new("cc").args(["-shared", "-fPIC", source, "-ldl", "-o", "lookups.so"]).current_dir(&dir).status();
        assert!(built.unwrap().success());
        fs::write(dir.path().join("asked"), "").unwrap();
        let path = dir.path().display();
        let before =
            format!("ulimit -n {}; export LD_PRELOAD={path}/lookups.so ASKED={path}/asked RELEASE={path}/release", 6 * threads);
        let broker = Broker::with(Setup { before: Some(before), ..Setup::default() });
        broker.create("q", 1);
        Self { broker, receiver: Receiver::start(|_, _| status("204")), dir }
    }

    fn subscribe(&self, name: &str, host: &str, options: &[(&str, &str)]) {
        self.broker.subscribe("q", name, &self.receiver.url().replace("127.0.0.1", host), options);
    }

    fn add_silent(&self, subscribers: usize, hosts: usize) {
        for n in 0..subscribers {
            self.subscribe(&format!("s{n}"), &format!("silent{}.test", n % hosts), &QUICK);
        }
        self.broker.put("q", 0, &["for the silent"]);
    }

    /// Waits until at least this many lookups of silent names have begun, and returns their number.
    fn asked(&self, count: usize) -> usize {
        let asked = || fs::read_to_string(self.dir.path().join("asked")).unwrap().lines().count();
        wait("the lookups begin", PATIENCE, || asked() >= count);
        asked()
    }

    fn serves_a_new_subscriber(&self, name: &str) {
        self.subscribe(name, &format!("{name}.test"), &QUICK);
        self.broker.put("q", 0, &[name]);
        self.broker.wait_for_no_lag("q", name);
        assert!(self.receiver.bodies().contains(&name.to_owned()));
    }
}

/// Tokio's blocking pool has 512 threads.
#[test]
#[ignore = "slow"]
fn hanging_lookups_delay_neither_a_healthy_subscriber_nor_a_restart() {
    let mut rig = Rig::start(600);
    rig.add_silent(530, 520);
    rig.asked(520);
    rig.serves_a_new_subscriber("before");
    assert_eq!(rig.asked(520), 520, "a host has one lookup at a time");
    rig.broker.stop();
    rig.broker.restart();
    rig.asked(2 * 520);
    rig.serves_a_new_subscriber("after");
    rig.broker.wait_for_no_lag("q", "before");
}

#[test]
fn hosts_that_hung_get_a_quarter_of_the_threads() {
    let rig = Rig::start(40);
    rig.add_silent(45, 45);
    assert_eq!(rig.asked(40), 40);
    fs::write(rig.dir.path().join("release"), "").unwrap();
    rig.asked(45 + 10);
    rig.serves_a_new_subscriber("healthy");
    assert_eq!(rig.asked(45 + 10), 45 + 10);
}

#[test]
fn subscribers_of_one_host_each_have_their_own_allow_list() {
    let rig = Rig::start(40);
    rig.subscribe("customer", "own.test", &[("destinations", "public")]);
    rig.serves_a_new_subscriber("own");
    let is_denied = || rig.broker.subscription("q", "customer").0.last_error.is_some_and(|error| error.contains("not public"));
    wait("the address is denied", PATIENCE, is_denied);
    assert_eq!(rig.receiver.bodies(), ["own"]);
}
