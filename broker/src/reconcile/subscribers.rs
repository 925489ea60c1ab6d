//! Tracks which subscribers a queue has, and passes each change to the one that it concerns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Wake, Waker};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use hqueue_coordination::Watched;
use hqueue_metadata::paths;
use hqueue_protocol::id::MessageId;

use super::subscriber::{Listed, Subscriber, Workers};
use super::{Reconciler, drain};
use crate::catalog::{Change, Queue};
use crate::partition::JointStart;
use crate::refusal::Refusal;
use crate::subscription::{KeepRules, Subscribed, Subscription};
use crate::tasks::TaskScope;

/// Subscribers reconciled at once, so that their metadata requests are pipelined.
const CONCURRENCY: usize = 16;
/// The same if the coordinator groups its calls. A claim has to wait for this many.
const GROUPED_CONCURRENCY: usize = 128;
/// From this length on, comparing each partition's listing would cost more than the rest of adding a subscriber.
const LONG_LISTING: usize = 1000;
/// So a long one is compared at most this often. That delays only a subscriber without a record, since the others are found by theirs.
const LONG_LISTING_DELAY: Duration = Duration::from_secs(1);
/// With fewer subscribers, all workers start within a few tenths of a second. Starting some of them first would only cost a second survey.
const MANY_SUBSCRIBERS: usize = 500;

/// Passes a wakeup on after [`LONG_LISTING_DELAY`].
struct DelayedWaker {
    waker: Waker,
    scope: TaskScope,
}

impl Wake for DelayedWaker {
    fn wake(self: Arc<Self>) {
        let waker = self.waker.clone();
        self.scope.spawn_until_stop(async move {
            tokio::time::sleep(LONG_LISTING_DELAY).await;
            waker.wake();
        });
    }
}

pub(super) struct Subscribers<'a> {
    parent: &'a Reconciler,
    queue: Arc<Queue>,
    watched: Watched,
    /// The partitions served here, in ascending order.
    partitions: Vec<i16>,
    /// The names last seen in each [`Change::Listing`], sorted.
    listings: BTreeMap<Option<i16>, Vec<String>>,
    /// Boxed, because the map allocates room for eleven values at a time.
    by_name: BTreeMap<Arc<str>, Box<Subscriber<'a>>>,
    /// See [`Listed::is_inherited`]. A name stays here while it is suspended.
    inherited: BTreeSet<String>,
    /// The first name that an interrupted pass has not reached. The next begins there, so that every subscriber has its turn.
    interrupted_at: Option<Arc<str>>,
    /// The subscribers that it has left out.
    postponed: BTreeSet<Arc<str>>,
    /// The version of the queue's record and the session, unless a pass has failed since they last changed.
    basis: Option<(i32, Option<i64>)>,
    /// The subscribers that have been looked at since the queue's `unread` was last told.
    untold: BTreeSet<Arc<str>>,
    /// The subscribers that a pass has left out, because a command was changing them.
    skipped: BTreeSet<Arc<str>>,
    /// A pass has gone through all subscribers and served partitions, and none has failed since.
    is_whole: bool,
}

impl<'a> Subscribers<'a> {
    pub(super) fn new(parent: &'a Reconciler, queue: Arc<Queue>) -> Self {
        Self {
            parent,
            queue,
            watched: parent.watched(),
            partitions: Vec::new(),
            listings: BTreeMap::new(),
            by_name: BTreeMap::new(),
            inherited: BTreeSet::new(),
            interrupted_at: None,
            postponed: BTreeSet::new(),
            basis: None,
            untold: BTreeSet::new(),
            skipped: BTreeSet::new(),
            is_whole: false,
        }
    }

    /// Takes effect with the next [`Change::Queue`].
    pub(super) fn set_partitions(&mut self, partitions: Vec<i16>) {
        self.listings.retain(|listing, _| listing.is_none_or(|p| partitions.binary_search(&p).is_ok()));
        self.queue.started_partitions.write().retain(|p| partitions.binary_search(p).is_ok());
        self.partitions = partitions;
        self.is_whole = false;
    }

    /// Forgets a subscriber and returns its subscription, which still has to be drained.
    pub(super) fn remove(&mut self, name: &str) -> Option<Arc<Subscription>> {
        self.by_name.remove(name);
        self.queue.remove_subscription(name)
    }

    /// Whether the last pass has made way for a [`Change::Queue`], which is still in the inbox.
    pub(super) fn is_interrupted(&self) -> bool {
        self.interrupted_at.is_some() && self.queue.inbox.has(&Change::Queue)
    }

    /// Applies the changes. A failing subscriber does not hold up the others; one of the errors is returned.
    pub(super) async fn reconcile(&mut self, changes: BTreeSet<Change>) -> Result<(), Refusal> {
        let stamp = self.queue.unread.stamp();
        let is_full = changes.contains(&Change::Queue);
        let was_whole = std::mem::take(&mut self.is_whole);
        let mut changed = BTreeSet::new();
        let mut result = Ok(());
        // Changes are sorted from the widest to the narrowest.
        for change in changes {
            match change {
                Change::Queue => self.read_all_listings(&mut changed).await?,
                Change::Listing(listing) if self.listings.contains_key(&listing) => {
                    self.read_listing(listing, &mut changed).await?
                }
                Change::Subscriber(name) => drop(changed.insert(name)),
                Change::Checkpoint(name, partition) if !changed.contains(&name) && !self.queue.inbox.is_suspended(&name) => {
                    if let Some(subscriber) = self.by_name.get_mut(&name) {
                        result = result.and(subscriber.reconcile_checkpoint(partition).await);
                    }
                }
                Change::Listing(_) | Change::Checkpoint(..) => {}
            }
        }
        if is_full || !changed.is_empty() {
            self.untold.extend(changed.iter().cloned());
            result = result.and(self.reconcile_subscribers(changed).await);
            if is_full && self.by_name.len() >= MANY_SUBSCRIBERS {
                result = result.and(self.follow_partitions(Workers::Likely).await);
            }
            if is_full {
                result = result.and(self.follow_partitions(Workers::All).await);
            }
            if is_full && self.interrupted_at.is_none() {
                self.queue.started_partitions.write().clone_from(&self.partitions);
            }
        }
        // A subscriber that is missing here would lose its hold.
        self.is_whole = (is_full || was_whole) && result.is_ok() && self.interrupted_at.is_none();
        if self.is_whole && (is_full || !self.untold.is_empty()) {
            let untold = std::mem::take(&mut self.untold);
            self.queue.unread.seen(stamp, KeepRules::of(&self.queue.record().0), &self.partitions, untold, self);
        }
        if result.is_err() {
            self.basis = None;
        }
        result
    }

    /// Ends and starts the workers of the settled subscribers, without reading their records again.
    async fn follow_partitions(&mut self, workers: Workers) -> Result<(), Refusal> {
        let _survey = JointStart::new(&self.queue.waiters, &self.queue.store, &self.partitions, self.by_name.len());
        let concurrency = self.concurrency();
        let mut starts = FuturesUnordered::new();
        let mut result = Ok(());
        for (name, subscriber) in &mut self.by_name {
            if self.interrupted_at.is_some() {
                break;
            }
            if self.queue.inbox.is_suspended(name) {
                self.skipped.insert(Arc::clone(name));
            } else if subscriber.follow(&self.partitions, workers) {
                starts.push(subscriber.start_workers());
            }
            if starts.len() >= concurrency {
                result = result.and(starts.next().await.unwrap_or(Ok(())));
                if has_claim_waiting(self.parent, &self.queue) {
                    self.interrupted_at = Some(Arc::clone(name));
                }
            }
            tokio::task::coop::consume_budget().await;
        }
        while let Some(outcome) = starts.next().await {
            result = result.and(outcome);
        }
        if workers == Workers::All && self.interrupted_at.is_none() {
            self.inherited.retain(|name| self.queue.inbox.is_suspended(name));
        }
        result
    }

    fn concurrency(&self) -> usize {
        self.parent.metadata.coordinator().batch_size().clamp(CONCURRENCY, GROUPED_CONCURRENCY)
    }

    async fn reconcile_subscribers(&mut self, mut names: BTreeSet<Arc<str>>) -> Result<(), Refusal> {
        names.append(&mut self.postponed);
        let _survey = JointStart::new(&self.queue.waiters, &self.queue.store, &self.partitions, names.len());
        let concurrency = self.concurrency();
        let first = self.interrupted_at.take().map(|name| names.split_off(&name)).unwrap_or_default();
        let mut passes = FuturesUnordered::new();
        let mut result = Ok(());
        for name in first.into_iter().chain(names) {
            if passes.len() >= concurrency
                && let Some((done, outcome, subscriber)) = passes.next().await
            {
                self.by_name.insert(done, subscriber);
                tokio::task::coop::consume_budget().await;
                result = result.and(outcome);
                if has_claim_waiting(self.parent, &self.queue) {
                    self.interrupted_at = Some(Arc::clone(&name));
                }
            }
            if self.interrupted_at.is_some() {
                self.postponed.insert(name);
                continue;
            }
            if self.queue.inbox.is_suspended(&name) {
                self.skipped.insert(name);
                continue;
            }
            self.skipped.remove(&name);
            let listed = self.listed(&name);
            if listed.has_record || listed.partitions.iter().any(|(_, has_checkpoint)| *has_checkpoint) {
                let new = || Box::new(Subscriber::new(self.parent, Arc::clone(&self.queue), Arc::clone(&name)));
                let mut subscriber = self.by_name.remove(&name).unwrap_or_else(new);
                passes.push(async move { (name, subscriber.reconcile(listed).await, subscriber) });
            } else if let Some(subscription) = self.remove(&name) {
                subscription.forget();
                self.parent.scope.spawn(drain(subscription));
            }
        }
        while let Some((name, outcome, subscriber)) = passes.next().await {
            self.by_name.insert(name, subscriber);
            tokio::task::coop::consume_budget().await;
            result = result.and(outcome);
        }
        result
    }

    /// Looks a name up in the latest snapshots. They may be newer than `listings`, which is updated so that the next change is noticed.
    fn listed(&mut self, name: &str) -> Listed {
        let mut listed = Listed { has_record: false, partitions: Vec::new(), is_inherited: self.inherited.remove(name) };
        for listing in self.partitions.iter().copied().map(Some).chain([None]) {
            let exists = self.watched.has_child(&self.path(listing), name);
            let known = self.listings.entry(listing).or_default();
            match known.binary_search_by(|known| known.as_str().cmp(name)) {
                Ok(index) if !exists => drop(known.remove(index)),
                Err(index) if exists => known.insert(index, name.to_owned()),
                _ => {}
            }
            match listing {
                Some(partition) => listed.partitions.push((partition, exists)),
                None => listed.has_record = exists,
            }
        }
        listed
    }

    async fn read_all_listings(&mut self, changed: &mut BTreeSet<Arc<str>>) -> Result<(), Refusal> {
        let all: Vec<_> = self.partitions.iter().copied().map(Some).chain([None]).collect();
        let has_acquired = all.iter().any(|listing| !self.listings.contains_key(listing));
        self.watched.begin();
        for listing in all.iter() {
            self.watched.expect_children(&self.path(*listing));
        }
        self.watched.end();
        for listing in all {
            self.read_listing(listing, changed).await?;
        }
        let basis = Some((self.queue.record().1, self.parent.lease.last_session()));
        let is_same = std::mem::replace(&mut self.basis, basis) == basis;
        for (name, subscriber) in &self.by_name {
            if !is_same || !subscriber.is_settled() {
                changed.insert(Arc::clone(name));
            }
        }
        if has_acquired {
            self.inherited.extend(self.listings.get(&None).into_iter().flatten().cloned());
        }
        Ok(())
    }

    /// Adds the names that have appeared in a listing, or disappeared from it, to `changed`.
    async fn read_listing(&mut self, listing: Option<i16>, changed: &mut BTreeSet<Arc<str>>) -> Result<(), Refusal> {
        let path = self.path(listing);
        let mut waker = self.queue.inbox.waker(Change::Listing(listing));
        // A partition that was just gained normally lists the names that have a record, which are no news.
        let expected = if self.listings.contains_key(&listing) { None } else { self.listings.get(&None).cloned() };
        let known = self.listings.entry(listing).or_insert(expected.unwrap_or_default());
        if listing.is_some() && known.len() >= LONG_LISTING {
            waker = Arc::new(DelayedWaker { waker, scope: self.parent.scope.clone() }).into();
        }
        let compare = |names: Option<&[String]>| difference(known, names.unwrap_or_default()).map(Arc::from).collect();
        let names: Vec<Arc<str>> = self.watched.wake_on_change(waker).with_children(&path, compare).await?;
        for name in names {
            match known.binary_search_by(|known| known.as_str().cmp(&name)) {
                Ok(index) => drop(known.remove(index)),
                Err(index) => known.insert(index, name.to_string()),
            }
            changed.extend(paths::is_subscriber(&name).then_some(name));
        }
        Ok(())
    }

    fn path(&self, listing: Option<i16>) -> String {
        let queue = self.queue.name.as_str();
        listing.map_or_else(|| paths::subscribers(queue), |partition| paths::partition(queue, partition))
    }
}

impl Subscribed for Subscribers<'_> {
    fn names(&self) -> impl Iterator<Item = &str> {
        self.listings.values().flatten().map(String::as_str).filter(|name| paths::is_subscriber(name))
    }

    fn always_holds(&self, subscriber: &str) -> Option<bool> {
        self.by_name.get(subscriber).map(|found| found.always_holds)
    }

    fn first_unread(&self, subscriber: &str, partition: i16) -> Option<MessageId> {
        self.by_name.get(subscriber)?.first_unread(partition)
    }

    fn is_changing(&self, subscriber: &str) -> bool {
        self.queue.inbox.is_suspended(subscriber) || self.skipped.contains(subscriber)
    }
}

/// Whether a partition may be free to claim. Its puts must not wait for thousands of subscribers.
fn has_claim_waiting(parent: &Reconciler, queue: &Queue) -> bool {
    parent.placement.partitions_move() && queue.inbox.has(&Change::Queue)
}

/// The names that are in exactly one of two sorted lists.
fn difference<'a>(mut old: &'a [String], mut new: &'a [String]) -> impl Iterator<Item = &'a str> {
    std::iter::from_fn(move || {
        while let ([a, old_rest @ ..], [b, new_rest @ ..]) = (old, new)
            && a == b
        {
            old = old_rest;
            new = new_rest;
        }
        let lower = if new.is_empty() || old.first().is_some_and(|a| Some(a) < new.first()) { &mut old } else { &mut new };
        lower.split_off_first().map(String::as_str)
    })
}
