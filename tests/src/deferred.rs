//! A subscriber with many deferred jobs, and checks of the commands that affect them, for one broker or a cluster.

use std::collections::HashSet;
use std::sync::Mutex;

use hqueue_protocol::key::partition_of_key;
use serde_json::json;

use crate::http::{Http, text};
use crate::message::to_put;
use crate::webhook::{Receiver, status};
use crate::{Broker, Done, PATIENCE, gateway, wait};

const DEFERRAL: &str = "429\r\nwebhook-delivery: defer-message\r\nretry-after: 3600";

/// Runs a command whose words have no spaces.
pub fn run(broker: &Broker, line: &str) -> Done {
    broker.run(&line.split(' ').collect::<Vec<_>>())
}

/// The subscriber `s` of the topic `t` in the queue `q`, which has two partitions. Each message's value is its key.
///
/// The messages `held0` to `held11` are deferred for an hour, and are accepted the next time. Five later ones are finished.
#[derive(Debug)]
pub struct Deferred(Receiver);

#[expect(clippy::missing_panics_doc, reason = "these are assertions")]
impl Deferred {
    pub fn begin(broker: &Broker) -> Self {
        let seen = Mutex::new(HashSet::new());
        let receiver = Receiver::start(move |_, request| {
            let defers = request.body.starts_with("held") && seen.lock().unwrap().insert(request.body.clone());
            status(if defers { DEFERRAL } else { "200" })
        });
        broker.create("q", 2);
        run(broker, &format!("add_subscriber q s --topic t --ordering key --address {}", receiver.url())).text();
        for key in (0..12).map(|n| format!("held{n}")).chain((0..5).map(|n| format!("done{n}"))) {
            let mut message = to_put("t", key.as_str());
            message.headers = Some([("hq-key".to_owned(), key.clone().into())].into());
            gateway::put_for_ids(&mut broker.gateway(), "q", partition_of_key(key.as_bytes(), 2), vec![message]).unwrap();
        }
        let deferred = Self(receiver);
        deferred.settle(broker, 17, 12);
        deferred
    }

    /// Waits for exactly this many requests and this lag.
    pub fn settle(&self, broker: &Broker, requests: usize, lag: i64) {
        self.0.wait_for(requests);
        wait("the calls have ended", PATIENCE, || {
            let status = broker.subscription("q", "s").0;
            status.lag_messages == Some(lag) && status.in_flight == Some(0)
        });
        assert_eq!(self.0.requests().len(), requests, "{:?}", self.0.bodies());
    }

    /// Checks that a command has reported all 12 jobs, and that the seek which it names delivers them.
    pub fn recover(&self, broker: &Broker, warning: &str) {
        assert!(warning.contains(" 12 unfinished messages"), "{warning}");
        let command = warning.split('`').nth(1).and_then(|command| command.strip_prefix("hqueue ")).unwrap();
        run(broker, command).text();
        self.settle(broker, 34, 0);
    }

    /// In each partition, runs one job now, and interrupts one by its id and one by its key.
    pub fn check_single_jobs(&self, broker: &Broker) {
        let http = Http::new(broker);
        let listed = run(broker, "jobs q s --topic t --format json").json();
        run(broker, "pause q s").text();
        for partition in 0..2 {
            let mut jobs = listed["waiting"].as_array().unwrap().iter().filter(|job| job["partition"] == partition);
            let mut next = |field: &str| text(&jobs.next().unwrap()[field]);
            let id = next("id");
            assert!(run(broker, &format!("resume q s --partition {partition} --id {id}")).err.contains("ended 1 wait"));
            let again = http.post("queues/q/subscribers/s/resume-message", json!({"partition": partition, "id": id}));
            assert_eq!(again, json!({"waits": 0}));
            for target in [format!("--partition {partition} --id {}", next("id")), format!("--key {}", next("key"))] {
                let result = run(broker, &format!("skip q s {target} --interrupt --yes --format json")).json();
                assert_eq!(result, json!({"messages": 1, "running": 0, "remaining": 0}));
            }
        }
        self.settle(broker, 17, 8);
        run(broker, "unpause q s").text();
        self.settle(broker, 19, 6);
    }

    pub fn check_replay(&self, broker: &Broker) {
        let recent = ["0", "1"].map(|partition| {
            let receipt = run(broker, &format!("put q --topic t --partition {partition} recent"));
            format!("seek q s {} --partition {partition}", receipt.text().split_whitespace().last().unwrap())
        });
        self.settle(broker, 19, 12);
        for seek in recent {
            assert_eq!(run(broker, &format!("{seek} --dry-run")).text(), "would replay 1 and skip 0 messages\n");
            assert_eq!(run(broker, &seek).err, "");
        }
        self.settle(broker, 21, 12);
    }

    pub fn check_resume(&self, broker: &Broker) {
        let before = self.0.requests().len();
        run(broker, "pause q s").text();
        run(broker, "unpause q s").text();
        for key in ["held0", "held1"] {
            assert_eq!(run(broker, &format!("resume q s --key {key}")).err, "ended 1 wait\n");
        }
        self.settle(broker, before + 2, 10);
        assert_eq!(run(broker, "resume q s --key held0").err, "the key was not waiting\n");
        assert_eq!(run(broker, "resume q s").err, "ended 10 waits\n");
        self.settle(broker, before + 12, 0);
    }
}
