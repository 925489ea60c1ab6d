//! The work waiting for a queue's reconciler.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::{Wake, Waker};

use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};

use crate::subscription::Subscription;

const MAX_STOP_REQUESTS: usize = 16;

/// A part of a queue's metadata that has to be reconciled.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// The queue record, the assignment or a partition's owner.
    Queue,
    /// The list of subscription records (`None`), or of the checkpoints in one partition.
    Listing(Option<i16>),
    /// A subscriber's record or registrations.
    Subscriber(Arc<str>),
    /// A subscriber's checkpoint in one partition.
    Checkpoint(Arc<str>, i16),
}

/// Asks the reconciler to remove a subscription. It acknowledges with the subscription, if one was running.
#[derive(Debug)]
pub struct StopRequest {
    pub subscriber: String,
    pub ack: oneshot::Sender<Option<Arc<Subscription>>>,
}

/// Collects changes from watches and requests from commands. Repeated changes collapse into one.
#[derive(Debug)]
pub struct Inbox {
    changes: Mutex<BTreeSet<Change>>,
    changed: Notify,
    suspended: Mutex<Vec<Arc<str>>>,
    stops: mpsc::Sender<StopRequest>,
}

impl Inbox {
    pub fn new() -> (Arc<Self>, mpsc::Receiver<StopRequest>) {
        let (stops, requests) = mpsc::channel(MAX_STOP_REQUESTS);
        (Arc::new(Self { changes: Mutex::default(), changed: Notify::new(), suspended: Mutex::default(), stops }), requests)
    }

    pub fn push(&self, change: Change) {
        self.changes.lock().insert(change);
        self.changed.notify_one();
    }

    /// Returns a waker that pushes `change`.
    pub fn waker(self: &Arc<Self>, change: Change) -> Waker {
        Arc::new(ChangeWaker { inbox: Arc::clone(self), change }).into()
    }

    pub fn take(&self) -> BTreeSet<Change> {
        std::mem::take(&mut self.changes.lock())
    }

    pub fn has(&self, change: &Change) -> bool {
        self.changes.lock().contains(change)
    }

    /// Waits until there is a change to take. Cancel safe.
    pub async fn changed(&self) {
        while self.changes.lock().is_empty() {
            self.changed.notified().await;
        }
    }

    /// Makes the reconciler ignore a subscriber's half-written znodes until the guard is dropped.
    pub fn suspend(&self, subscriber: &str) -> Suspension<'_> {
        let subscriber: Arc<str> = subscriber.into();
        self.suspended.lock().push(Arc::clone(&subscriber));
        Suspension { inbox: self, subscriber }
    }

    pub fn is_suspended(&self, subscriber: &str) -> bool {
        self.suspended.lock().iter().any(|name| **name == *subscriber)
    }

    /// Has the reconciler remove a suspended subscription, and returns it for the caller to drain.
    pub async fn request_stop(&self, subscriber: &str) -> Option<Arc<Subscription>> {
        let (ack, acknowledged) = oneshot::channel();
        self.stops.send(StopRequest { subscriber: subscriber.to_owned(), ack }).await.ok()?;
        acknowledged.await.ok()?
    }
}

struct ChangeWaker {
    inbox: Arc<Inbox>,
    change: Change,
}

impl Wake for ChangeWaker {
    fn wake(self: Arc<Self>) {
        self.inbox.push(self.change.clone());
    }
}

/// See [`Inbox::suspend`].
#[derive(Debug)]
pub struct Suspension<'a> {
    inbox: &'a Inbox,
    subscriber: Arc<str>,
}

impl Drop for Suspension<'_> {
    fn drop(&mut self) {
        self.inbox.suspended.lock().retain(|name| !Arc::ptr_eq(name, &self.subscriber));
        self.inbox.push(Change::Subscriber(Arc::clone(&self.subscriber)));
    }
}
