//! Data directories in the formats 5 to 9 keep their names and schedules.

use std::fs;

use hqueue_tests::schedules::{attach_worker, pending, wait_until_suspended};
use hqueue_tests::{PATIENCE, Setup, wait};
use serde_json::json;

use super::opened::{Opened, assert_contains, unpack_timed};

#[test]
fn names_and_schedules_of_each_format_are_found_and_released() {
    for version in 5..=8 {
        let (dir, expected, offset) = unpack_timed(&format!("v{version}/names.tar.gz"));
        assert_eq!(fs::read_to_string(dir.path().join("data/format")).unwrap(), format!("{version}\n"));
        let mut early = Opened::start(dir.path(), offset, Setup::default(), &[]);
        assert_contains(&early.admin(&["delayed", "list", "orders"]).into(), &expected["pending"], "pending");
        for put in expected["pending"].as_array().unwrap().iter().filter(|put| put["name"].is_string()) {
            let [name, key] = ["name", "key"].map(|field| put[field].as_str().unwrap_or_default());
            assert_eq!(early.admin(&["delayed", "list", "orders", "--name", name, "--key", key])[0]["handle"], put["handle"]);
        }
        early.broker.stop();

        let due = Opened::start(dir.path(), offset + 2 * 86_400, Setup::default(), &[]);
        let released = || due.admin(&["scan", "orders", "--topic=t"]);
        wait("everything is released", PATIENCE, || released().len() >= expected["values"].as_array().unwrap().len());
        let mut values: Vec<_> = released().iter().map(|message| message["value"].as_str().unwrap().to_owned()).collect();
        values.sort();
        assert_eq!(json!(values), expected["values"], "version {version}");
        assert_eq!(due.admin(&["delayed", "list", "orders", "--schedules"]).len(), 2);
    }
}

#[test]
fn schedules_keep_their_marks_and_suspensions() {
    let (dir, expected, offset) = unpack_timed("v9/schedules.tar.gz");
    let opened = Opened::start(dir.path(), offset, Setup::default(), &[]);
    assert_contains(&pending(&opened.broker, &[]).into(), &expected["pending"], "pending");
    let _worker = attach_worker(&opened.broker, "w", Some(&["suspended"]));
    wait_until_suspended(&opened.broker, &["marked"]);
}
