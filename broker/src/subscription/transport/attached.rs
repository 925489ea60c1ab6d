//! The consumers that are attached to this broker.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::link::Link;
use crate::refusal::Refusal;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerName {
    pub queue: String,
    pub subscriber: String,
    pub consumer: String,
}

impl ConsumerName {
    fn belongs_to(&self, queue: &str, subscriber: &str) -> bool {
        self.queue == queue && self.subscriber == subscriber
    }
}

#[derive(Debug, Default)]
struct Links {
    serving: BTreeMap<i64, (ConsumerName, Arc<Link>)>,
    /// These get no further pushes, but the jobs and results that they have named still count.
    leaving: BTreeMap<i64, (ConsumerName, Arc<Link>)>,
    /// These workers have drained and left, perhaps before their last results had an owner.
    departed: BTreeMap<i64, (ConsumerName, Arc<Link>)>,
    is_last_stop: bool,
}

/// Their links, by registration id.
#[derive(Debug, Default)]
pub struct AttachedConsumers(Mutex<Links>);

impl AttachedConsumers {
    /// Closes an earlier stream of the same consumer, which has given up on it.
    pub fn insert(&self, registration: i64, name: ConsumerName, link: Arc<Link>) {
        let mut links = self.0.lock();
        for (_, former) in links.serving.values().filter(|(other, _)| *other == name) {
            former.close(Some(Refusal::not_found(format!("consumer {} has attached again", name.consumer))));
        }
        // The new stream brings the same results again.
        links.departed.retain(|_, (other, _)| *other != name);
        links.serving.insert(registration, (name, link));
    }

    /// Hides a link from [`get`](Self::get). It is forgotten if it is closed, so call this again when it is.
    pub fn withdraw(&self, registration: i64) {
        let mut links = self.0.lock();
        let entry = links.serving.remove(&registration).or_else(|| links.leaving.remove(&registration));
        if let Some(open) = entry.filter(|(_, link)| !link.is_closed()) {
            links.leaving.insert(registration, open);
        }
    }

    /// Keeps a closed link for its results, until [`forget_departed`](Self::forget_departed) or until its consumer attaches again.
    pub fn keep_departed(&self, registration: i64, name: ConsumerName, link: Arc<Link>) {
        self.0.lock().departed.insert(registration, (name, link));
    }

    pub fn has_departed(&self, registration: i64) -> bool {
        self.0.lock().departed.contains_key(&registration)
    }

    pub fn forget_departed(&self, registration: i64) {
        self.0.lock().departed.remove(&registration);
    }

    pub fn departed(&self, queue: &str, subscriber: &str) -> Vec<Arc<Link>> {
        let links = self.0.lock();
        links.departed.values().filter(|(name, _)| name.belongs_to(queue, subscriber)).map(|(_, link)| Arc::clone(link)).collect()
    }

    /// The consumers of all subscribers that may tell no other broker what they have reported. During the last stop that can be any of
    /// them, because their signals may be only a moment behind the broker's.
    pub fn outgoing(&self) -> Vec<(ConsumerName, Arc<Link>)> {
        let links = self.0.lock();
        let all = links.serving.values().chain(links.leaving.values()).chain(links.departed.values());
        all.filter(|(_, link)| links.is_last_stop || link.is_leaving()).cloned().collect()
    }

    /// Whether this broker is stopping, and no other can take its partitions.
    pub fn is_last_stop(&self) -> bool {
        self.0.lock().is_last_stop
    }

    pub fn begin_last_stop(&self) {
        self.0.lock().is_last_stop = true;
    }

    /// A registration's id is public, so the link has to be one of this subscriber.
    pub fn get(&self, registration: i64, queue: &str, subscriber: &str) -> Option<Arc<Link>> {
        let links = self.0.lock();
        links.serving.get(&registration).filter(|(name, _)| name.belongs_to(queue, subscriber)).map(|(_, link)| Arc::clone(link))
    }

    /// The open streams of a subscriber.
    pub fn of_subscriber(&self, queue: &str, subscriber: &str) -> Vec<Arc<Link>> {
        self.open_links(|name, _| name.belongs_to(queue, subscriber))
    }

    /// The open streams of a worker.
    pub fn of_worker(&self, id: u64, queue: &str, subscriber: &str) -> Vec<Arc<Link>> {
        self.open_links(|name, link| link.worker().is_some_and(|worker| worker.id == id) && name.belongs_to(queue, subscriber))
    }

    fn open_links(&self, is_wanted: impl Fn(&ConsumerName, &Link) -> bool) -> Vec<Arc<Link>> {
        let links = self.0.lock();
        links
            .serving
            .values()
            .chain(links.leaving.values())
            .filter(|(name, link)| is_wanted(name, link) && !link.is_closed())
            .map(|(_, link)| Arc::clone(link))
            .collect()
    }

    /// Closes the streams of a subscriber that is being deleted.
    pub fn close(&self, queue: &str, subscriber: &str) {
        let mut links = self.0.lock();
        links.departed.retain(|_, (name, _)| !name.belongs_to(queue, subscriber));
        for (_, link) in links.serving.values().filter(|(name, _)| name.belongs_to(queue, subscriber)) {
            link.close(Some(Refusal::not_found(format!("subscriber {subscriber} of queue {queue} was deleted"))));
        }
    }
}
