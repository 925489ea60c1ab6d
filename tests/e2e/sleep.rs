//! Schedules and delays continue after the machine has slept.
//!
//! To a process, a sleep is a step of both the wall clock and `/proc/uptime` that the monotonic clock does not take.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use hqueue_tests::clock::FAKETIME;
use hqueue_tests::{Broker, PATIENCE, Setup, wait};

/// Replaces the file in one step, because the broker may be reading it.
fn replace(file: &Path, text: &str) {
    let new = file.with_extension("new");
    std::fs::write(&new, text).unwrap();
    std::fs::rename(new, file).unwrap();
}

#[test]
#[ignore = "needs faketime"]
fn what_came_due_during_a_sleep_is_released_and_nothing_else() {
    let dir = tempfile::tempdir().unwrap();
    let library = dir.path().join("sleep.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/sleep.c");
    assert!(Command::new("cc").args(["-shared", "-fPIC", source, "-o"]).arg(&library).status().unwrap().success());
    let uptime = dir.path().join("uptime");
    let offset = dir.path().join("offset");
    replace(&uptime, "0 0");
    replace(&offset, "+0");
    let before = format!(
        "export LD_PRELOAD={}:{FAKETIME} UPTIME_FILE={} FAKETIME_TIMESTAMP_FILE={} FAKETIME_NO_CACHE=1 FAKETIME_DONT_FAKE_MONOTONIC=1",
        library.display(),
        uptime.display(),
        offset.display()
    );
    let booted = Instant::now();
    let broker = Broker::with(Setup { before: Some(before), ..Setup::default() });
    broker.run(&["create", "q", "--partitions", "1", "--ttl", "1d"]).text();
    broker.run(&["put", "q", "--topic", "t", "--delay", "1h", "due"]).text();
    broker.run(&["put", "q", "--topic", "t", "--delay", "9h", "not due"]).text();
    broker.run(&["put", "q", "--topic", "t", "--name", "report", "--every", "3h", "scheduled"]).text();

    let since_boot = booted.elapsed() + Duration::from_secs(8 * 3600);
    replace(&uptime, &format!("{} 0", since_boot.as_secs_f64()));
    replace(&offset, "+8h");

    let texts = || broker.scan("q", 0).iter().map(|message| message.text().to_owned()).collect::<Vec<_>>();
    let is_released = |wanted: &str| texts().iter().any(|text| text == wanted);
    wait("both are released", PATIENCE, || is_released("due") && is_released("scheduled"));
    assert!(!is_released("not due"));
    assert!(!broker.log().contains("clock_jumped"), "{}", broker.log());
}
