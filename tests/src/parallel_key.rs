//! Checks that the messages of a parallel key wait alone, and that commands still mean the whole key, whatever the store.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::letters::{letters, values};
use crate::webhook::{Receiver, status};
use crate::{Broker, PATIENCE, wait};

const WAITING: [&str; 3] = ["deferred", "failing-1", "failing-2"];

/// The subscriber `s` of the queue `q`. More messages of the key `acme` wait for an hour than it may have calls, and so does one
/// of `globex`.
#[derive(Debug)]
pub struct ParallelKey {
    receiver: Receiver,
    accepts_all: Arc<AtomicBool>,
}

impl ParallelKey {
    /// # Panics
    /// Unless the key's other messages pass those that wait.
    #[must_use]
    pub fn begin(broker: &Broker) -> Self {
        let accepts_all = Arc::new(AtomicBool::new(false));
        let is_over = Arc::clone(&accepts_all);
        let receiver = Receiver::start(move |_, request| match request.body.as_str() {
            _ if is_over.load(Ordering::SeqCst) => status("200"),
            "deferred" | "other" => status("429\r\nretry-after: 3600\r\nwebhook-delivery: defer-message"),
            "failing-1" | "failing-2" => status("500"),
            _ => status("200"),
        });
        let options = [("ordering", "key"), ("concurrency-per-key", "2"), ("retry-min", "1h"), ("retry-max", "1h")];
        broker.subscribe("q", "s", &receiver.url(), &options);
        put(broker, "globex", "other");
        for value in WAITING {
            put(broker, "acme", value);
            put(broker, "acme", "fine");
        }
        let key = Self { receiver, accepts_all };
        key.wait_until_settled(broker, 7);
        key
    }

    /// # Panics
    /// Unless the same messages wait on `broker`, and `resume`, `skip` and a redrive apply to exactly those of the key.
    pub fn finish(self, broker: &Broker) {
        put(broker, "acme", "fine");
        self.wait_until_settled(broker, 8);

        broker.run(&["resume", "q", "s", "--key", "acme"]).text();
        self.wait_until_settled(broker, 11);

        assert_eq!(broker.run(&["skip", "q", "s", "--key", "acme", "--yes", "--format", "json"]).json()["messages"], 3);
        let mut skipped = values(&letters(broker, "q", "s"));
        skipped.sort();
        assert_eq!(skipped, WAITING);

        self.accepts_all.store(true, Ordering::SeqCst);
        broker.run(&["dlq", "redrive", "q", "s", "--yes"]).text();
        assert!(letters(broker, "q", "s").is_empty());
        let bodies = self.receiver.bodies();
        let count = |value: &str| bodies.iter().filter(|body| *body == value).count();
        assert_eq!((WAITING.map(count), count("fine"), count("other")), ([3; 3], 4, 1), "{bodies:?}");
    }

    /// Waits until there have been exactly that many requests, and only the waiting messages are left.
    fn wait_until_settled(&self, broker: &Broker, requests: usize) {
        self.receiver.wait_for(requests);
        wait("four messages wait", PATIENCE, || {
            let jobs = broker.run(&["jobs", "q", "s", "--format", "json"]).json();
            jobs["waiting"].as_array().unwrap().len() == 4 && jobs["running"].as_array().unwrap().is_empty()
        });
        wait("status has the whole key", PATIENCE, || {
            let keys = broker.subscription("q", "s").0.keys.unwrap_or_default();
            keys.iter().any(|key| key.key == Some("acme".into()) && key.backlog == Some(3))
        });
        assert_eq!(broker.subscription("q", "s").0.blocked_keys, Some(vec!["acme".into()]));
        assert_eq!(self.receiver.requests().len(), requests, "{:?}", self.receiver.bodies());
    }
}

fn put(broker: &Broker, key: &str, value: &str) {
    broker.run(&["put", "q", "--topic", "t", "--key", key, value]).text();
}
