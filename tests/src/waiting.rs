//! Checks that what waits for a subscriber survives the loss of its broker, whatever the store.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use hqueue_protocol::generated::TMessage;

use crate::webhook::{Receiver, Request, status};
use crate::{Broker, PATIENCE, gateway, wait, wait_for};

const HOUR: Duration = Duration::from_secs(3600);
const FINISHED: usize = 20;
/// How far the due time may differ from the receiver's own calculation, apart from the time that `status` takes.
const TOLERANCE: Duration = Duration::from_secs(2);

/// The subscriber `s` of partition 0 of the queue `q`. Each message's value is its key.
///
/// The key `held` is deferred for an hour. The key `retried` fails twice, and is then deferred for a second at a time, which shows
/// its attempts. All other messages are accepted.
#[derive(Debug)]
pub struct Waits {
    receiver: Receiver,
    accepts_all: Arc<AtomicBool>,
    attempt: String,
}

impl Waits {
    /// Returns once the broker has had time to store all of that.
    ///
    /// # Panics
    /// If the messages do not arrive.
    #[must_use]
    pub fn begin(broker: &Broker) -> Self {
        let accepts_all = Arc::new(AtomicBool::new(false));
        let is_over = Arc::clone(&accepts_all);
        let retries = AtomicUsize::new(0);
        let receiver = Receiver::start(move |_, request| match request.body.as_str() {
            _ if is_over.load(Ordering::SeqCst) => status("200"),
            "held" => status("429\r\nretry-after: 3600\r\nwebhook-delivery: defer-message"),
            "retried" if retries.fetch_add(1, Ordering::SeqCst) < 2 => status("500"),
            "retried" => status("429\r\nretry-after: 1\r\nwebhook-delivery: defer-message"),
            _ => status("200"),
        });
        broker.subscribe("q", "s", &receiver.url(), &[("ordering", "key"), ("retry-min", "10ms")]);
        // The checkpoint has the attempts of the oldest message, so that must be another one.
        put(broker, ["held", "held", "retried"].map(str::to_owned).into_iter().chain((0..FINISHED).map(|key| key.to_string())));
        let mut waits = Self { receiver, accepts_all, attempt: String::new() };
        wait("the others are finished", PATIENCE, || broker.subscription("q", "s").0.lag_messages == Some(3));
        // These deferrals measure four seconds on the broker's own timers.
        let seen = waits.requests("retried").len().max(2);
        wait("the broker has time to store that", PATIENCE, || waits.requests("retried").len() > seen + 4);
        waits.attempt = waits.requests("retried")[seen].headers["hq-attempt"].clone();
        assert_ne!(waits.attempt, "1");
        waits
    }

    /// # Panics
    /// Unless `broker` continues with the same attempts and due times, and repeats nothing.
    pub fn check_survived(&self, broker: &Broker) {
        let seen = self.requests("retried").len();
        wait("the retries continue", 2 * PATIENCE, || self.requests("retried").len() > seen + 1);
        let attempts: Vec<_> =
            self.requests("retried").into_iter().map(|request| request.headers["hq-attempt"].clone()).collect();
        assert!(attempts[seen..].iter().all(|attempt| *attempt == self.attempt), "{attempts:?}");

        let (asked, held) = wait_for("status lists the key", PATIENCE, || {
            let asked = Instant::now();
            let keys = broker.subscription("q", "s").0.keys?;
            Some((asked, keys.into_iter().find(|key| key.key.as_deref() == Some(b"held".as_slice()))?))
        });
        assert_eq!((held.backlog, held.held.as_deref()), (Some(2), Some("deferred")));
        let left = Duration::from_millis(held.wait_ms.unwrap().try_into().unwrap());
        let due = self.requests("held")[0].at + HOUR;
        assert!(asked + left < due + TOLERANCE && due < Instant::now() + left + TOLERANCE, "{left:?} are left");

        let others = self.receiver.requests().into_iter().filter(|request| request.body != "retried");
        assert_eq!(others.count(), 1 + FINISHED, "{:?}", self.receiver.bodies());
    }

    /// Ends the waits.
    ///
    /// # Panics
    /// Unless exactly the messages that were waiting arrive.
    pub fn finish(self, broker: &Broker) {
        self.accepts_all.store(true, Ordering::SeqCst);
        broker.run(&["resume", "q", "s"]).text();
        broker.wait_for_no_lag("q", "s");
        assert_eq!(self.requests("held").len(), 3);
        assert!((0..FINISHED).all(|key| self.requests(&key.to_string()).len() == 1), "{:?}", self.receiver.bodies());
    }

    fn requests(&self, key: &str) -> Vec<Request> {
        self.receiver.requests().into_iter().filter(|request| request.body == key).collect()
    }
}

fn put(broker: &Broker, keys: impl Iterator<Item = String>) {
    let message = |key: String| {
        let headers = BTreeMap::from([("hq-key".to_owned(), key.as_bytes().to_vec())]);
        TMessage::new(None, None, b"t".to_vec(), key.into_bytes(), headers)
    };
    gateway::put_for_ids(&mut broker.gateway(), "q", 0, keys.map(message).collect()).unwrap();
}
