//! Named puts and schedules in queue `q`, through the command line.

use std::collections::BTreeSet;

use hqueue_protocol::generated::{TDeclaredSchedule, TRegistration, TTask};
use serde_json::Value;

use crate::delayed::now_ms;
use crate::gateway::registration;
use crate::stream::Stream;
use crate::{Broker, PATIENCE, wait};

const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// Puts the key as the value, under the name `n`.
#[track_caller]
pub fn put_named(broker: &Broker, key: &str, flags: &[&str]) -> Value {
    broker.run(&[&["put", "q", "--topic=t", "--name=n", "--format=json", "--key", key], flags, &[key]].concat()).json()
}

#[track_caller]
#[must_use]
pub fn pending(broker: &Broker, flags: &[&str]) -> Vec<Value> {
    broker.run(&[&["delayed", "list", "q", "--format=json"], flags].concat()).json_lines()
}

/// Attaches a worker of the task `t`, whose code has the schedules that [`put_named`] stores for these keys.
#[must_use]
pub fn attach_worker(broker: &Broker, id: &str, keys: Option<&[&str]>) -> Stream {
    let declared = |key: &&str| TDeclaredSchedule::new(b"t".to_vec(), "n".to_owned(), Vec::from(*key));
    let request = TRegistration {
        worker_i_d: Some(id.to_owned()),
        tasks: Some(vec![TTask::new(b"t".to_vec(), None, None, None, None, None, None)]),
        schedules: keys.map(|keys| keys.iter().map(declared).collect()),
        ..registration("tasks", "")
    };
    Stream::try_attach(broker, id, request).unwrap().0
}

/// Waits until exactly the schedules of these keys are suspended.
#[track_caller]
pub fn wait_until_suspended(broker: &Broker, keys: &[&str]) {
    wait(&format!("{keys:?} are suspended"), PATIENCE, || {
        let schedules = pending(broker, &["--schedules"]);
        let suspended = schedules.iter().filter(|put| put["suspended_at"].is_string());
        suspended.map(|put| put["key"].as_str().unwrap()).collect::<BTreeSet<_>>() == keys.iter().copied().collect()
    });
}

/// Declares schedules in a queue of two partitions, adds partitions, and declares them again through the other broker.
pub fn declare_around_a_growth(brokers: &[Broker]) {
    for key in KEYS {
        assert_eq!(put_named(&brokers[0], key, &["--every=1s"])["replaced"], false);
    }
    brokers[0].run(&["alter", "q", "--partitions=5", "--yes"]).text();
    for key in KEYS {
        assert_eq!(put_named(&brokers[1], key, &["--every=1s"])["replaced"], true, "{key}");
    }
    assert_eq!(brokers[0].status("q").schedules, Some(6));
    assert_eq!(brokers[1].run(&["definitions", "q", "--format=json"]).json()["queues"]["q"]["schedules"][5]["value"], "f");
}

/// Waits for a further occurrence of each of those schedules, checks that none was released twice, and cancels them.
pub fn check_and_cancel(broker: &Broker) {
    let since_ms = now_ms();
    let released = || broker.run(&["scan", "q", "--format=json"]);
    wait("each schedule comes due again", PATIENCE, || {
        let scan = released();
        let time = |message: &Value| message["id"].as_str().unwrap().split(':').next().unwrap().parse::<i64>().unwrap();
        let keys = |all: Vec<Value>| {
            all.iter().filter(|message| time(message) > since_ms).map(|message| message["value"].to_string()).collect()
        };
        scan.code == Some(0) && BTreeSet::len(&keys(scan.json_lines())) == KEYS.len()
    });
    let schedules = pending(broker, &["--schedules"]);
    let messages = released().json_lines();
    for schedule in schedules {
        let stamp = format!("{}.0", schedule["last_job_id"].as_str().unwrap());
        let run = messages.iter().find(|message| message["headers"]["hq-delayed"] == stamp).unwrap();
        assert_eq!(run["value"], schedule["key"]);
    }
    for key in KEYS {
        broker.run(&["delayed", "cancel", "q", "--name=n", "--key", key]).text();
    }
    assert_eq!(pending(broker, &[]), [] as [Value; 0]);
    let mut occurrences = BTreeSet::new();
    for message in released().json_lines() {
        assert!(occurrences.insert(format!("{} {}", message["value"], message["headers"]["hq-due"])), "{message} is repeated");
    }
}
