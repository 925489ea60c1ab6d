//! A broker whose clock is 8 hours behind until it is corrected.

use std::path::Path;

use tempfile::TempDir;

use crate::{Broker, PATIENCE, Setup, wait};

/// From Debian's package faketime.
pub const FAKETIME: &str = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1";

#[derive(Debug)]
pub struct LateClock(TempDir);

impl LateClock {
    /// Starts the broker, and gives queue `q` a message, a delayed put and their idempotency keys, which all last for an hour.
    #[must_use]
    pub fn start(setup: Setup) -> (Self, Broker) {
        assert!(Path::new(FAKETIME).exists(), "Debian's package faketime is not installed");
        let clock = Self(tempfile::tempdir().expect("a directory"));
        clock.set("-8h");
        let file = clock.0.path().join("offset").display().to_string();
        let before = format!(
            "export LD_PRELOAD={FAKETIME} FAKETIME_TIMESTAMP_FILE={file} FAKETIME_NO_CACHE=1 FAKETIME_DONT_FAKE_MONOTONIC=1"
        );
        let broker = Broker::with(Setup { before: Some(before), ..setup });
        broker.run(&["create", "q", "--partitions", "1", "--ttl", "1h", "--dedup-window", "1h"]).text();
        assert_eq!(are_duplicates(&broker), [false, false]);
        (clock, broker)
    }

    /// Sets the clock to an offset from the true time, such as `+0`.
    pub fn set(&self, offset: &str) {
        let new = self.0.path().join("new");
        std::fs::write(&new, offset)
            .and_then(|()| std::fs::rename(new, self.0.path().join("offset")))
            .expect("the file is written");
    }
}

/// Checks that nothing that [`LateClock::start`] stored has expired or been released.
pub fn check_nothing_is_early(broker: &Broker) {
    assert_eq!(are_duplicates(broker), [true, true]);
    broker.run(&["put", "q", "--topic", "t", "--delay", "1ms", "marker"]).text();
    let texts = || broker.scan("q", 0).iter().map(|message| message.text().to_owned()).collect::<Vec<_>>();
    wait("the marker is released", PATIENCE, || texts().iter().any(|text| text == "marker"));
    assert_eq!(texts(), ["plain", "marker"]);
}

fn are_duplicates(broker: &Broker) -> [bool; 2] {
    [&["a", "plain"][..], &["b", "--delay", "1h", "delayed"]].map(|rest| {
        let put = broker.run(&[&["put", "q", "--topic", "t", "--format", "json", "--idempotency-key"], rest].concat());
        put.json_lines()[0]["duplicate"] == true
    })
}
