//! Dead letters: messages that a subscriber could not consume.
//!
//! The dead letters of queue `q` are stored in `q.dlq`, which has one partition and the same TTL, is created on first use and is dropped
//! with `q`. A dead letter's topic is the subscriber's name, and its headers describe the failure ([`letter_format`]).
//!
//! # A redrive
//!
//! A redrive sends letters to their subscriber again. Nothing is put into `q`, so no other subscriber sees them and no checkpoint moves.
//!
//! 1. The command runs on the broker that owns `q.dlq` (`redrive`). `selection` reads the letters, and `agenda` picks the next ones.
//!    `confirmation` has their partitions store that they are dead.
//! 2. `offers` hands each letter to the `SubscriptionWorker` of its original partition, which may be on another broker. It repeats this
//!    *offer* until there is a result. A letter that is no longer offered is withdrawn, so an interrupted command stops further letters.
//! 3. That worker's `Delivery` sends the letter in turn with ordinary messages, and gives it one attempt.
//! 4. If the subscriber accepts it, `store` removes the letter by appending a tombstone. If the command has ended by then, the worker asks
//!    for the removal (`subscription/worker/dead_letters/removal.rs`). A crash before the removal leaves the letter, which the next redrive
//!    sends again.
//! 5. If it fails, the letter stays. The command reports how many failed, and the first error.
//!
//! Letters outlast their subscriber. `catalog/letter_owner.rs` decides which of them belong to a later one with that name.
//!
//! # A retry
//!
//! A retry is a redrive that the broker carries out by itself, with all the attempts of the job's task. `retries/` explains it.

mod agenda;
mod confirmation;
mod former;
mod offers;
mod redrive;
mod retries;
mod selection;
mod store;

use std::sync::Arc;

pub use confirmation::Confirmation;
use hqueue_coordination::BoxFuture;
use hqueue_metadata::{MetadataStore, QueueState, SubscriberRecord, paths};
use hqueue_protocol::generated::{TErrorCode, TFetch, TKeptLetter, TMessage};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::names::{QueueName, SubscriberName};
use hqueue_protocol::rpc::{AddDeadLetters, AddDeadLettersArgs, Fetch, FetchArgs, FindDeadLetters, FindDeadLettersArgs};
pub use offers::offer_local;
pub use redrive::Redrives;
pub use retries::{Retries, offer_retries_local};
pub use selection::Selection;
pub use store::{find_local, locate_local, read_many};

use crate::catalog::letter_format::{self, dead_letter_queue, is_dead_letter_queue};
use crate::catalog::{OwnLetters, Queue, QueueRegistry, create_queue};
use crate::partition::TopicFilter;
use crate::peer::ask;
use crate::peer::calls::{FindFormerLetters, FormerLetter, RemoveAccepted};
use crate::peer::{Access, Origin, Peer, Router};
use crate::refusal::Refusal;
use crate::subscription::{DeadLetter, DeadLetterBox, LetterCounts, Recipient, Resolution, RetryLoad};
use crate::time::Moment;
use crate::wire::{read_id, wire_id};

/// Where a queue's dead letters are.
#[derive(Debug)]
pub enum Location {
    /// The queue has never had one.
    Absent,
    Local(Arc<Queue>),
    Remote(Peer),
}

/// Finds, creates and writes to dead-letter queues, on whichever broker owns them.
#[derive(Clone, Debug)]
pub struct DeadLetters {
    registry: Arc<QueueRegistry>,
    router: Arc<Router>,
    metadata: MetadataStore,
}

impl DeadLetters {
    pub const fn new(registry: Arc<QueueRegistry>, router: Arc<Router>, metadata: MetadataStore) -> Self {
        Self { registry, router, metadata }
    }

    pub async fn locate(&self, origin: Origin, queue: &Queue) -> Result<Location, Refusal> {
        let letters = match self.registry.find(dead_letter_queue(queue.name.as_str()).as_bytes()).await {
            Err(refusal) if refusal.is_not_found() => return Ok(Location::Absent),
            other => other?,
        };
        let owner = self.router.owner(origin, &letters, 0, Access::Write).await?;
        Ok(owner.map_or(Location::Local(letters), Location::Remote))
    }

    /// Call this before a letter is stored. If it is the subscriber's first, its record gets the id at which earlier subscribers' letters end.
    async fn begin_own_letters(&self, queue: &str, subscriber: &str) -> Result<(), Refusal> {
        let queue = self.registry.find(queue.as_bytes()).await?;
        let recipient = queue.recipient(subscriber);
        if recipient.first_own_letter != Some(MessageId::MAX) {
            return Ok(());
        }
        let last_earlier = self.last_id(&queue).await?.unwrap_or(MessageId::MIN);
        let note = |record: &mut SubscriberRecord| {
            // Another partition may have been first, or the name may have been reused.
            if record.first_own_letter() == MessageId::MAX && record.created == recipient.created {
                record.last_earlier_letter = Some(last_earlier.to_string());
            }
            Ok(())
        };
        self.metadata.update(&paths::subscriber(queue.name.as_str(), subscriber), note).await.map(drop)
    }

    /// An id that no letter of the queue exceeds so far, unless it has never had one.
    async fn last_id(&self, queue: &Queue) -> Result<Option<MessageId>, Refusal> {
        match self.locate(Origin::Client, queue).await? {
            Location::Absent => Ok(None),
            Location::Local(letters) => Ok(letters.store.committed(0)?.last),
            Location::Remote(owner) => {
                let what = TFetch::new("latest".to_owned(), None, 1, 0, None, None, None, None, 1);
                let args = FetchArgs { queue_name: dead_letter_queue(queue.name.as_str()).into_bytes(), partition: 0, what };
                let next = owner.call::<Fetch>(&args).await?.next_i_d;
                Ok(next.as_ref().map(read_id).transpose()?.map(MessageId::predecessor))
            }
        }
    }

    /// Returns `None` if the subscriber does not exist.
    async fn recipient(&self, queue: &str, subscriber: &str) -> Result<Option<Recipient>, Refusal> {
        let found = self.metadata.get::<SubscriberRecord>(&paths::subscriber(queue, subscriber)).await?;
        Ok(found.map(|found| Recipient::new(&found.record)))
    }

    /// Call this before you look for a subscriber's letters in the index or the messages of `letters`, which this broker owns.
    ///
    /// Returns `None` unless that is a dead-letter queue and the name is valid.
    pub async fn own_letters(&self, letters: &Queue, subscriber: &[u8]) -> Result<Option<Arc<OwnLetters>>, Refusal> {
        let (Some(index), Some(queue), Ok(name)) =
            (&letters.letters, letters.name.dead_letter_of(), SubscriberName::from_bytes(subscriber))
        else {
            return Ok(None);
        };
        let recipient = Arc::new(self.recipient(queue.as_str(), name.as_str()).await?.unwrap_or_default());
        index.set_apart(&letters.store, vec![(subscriber, Arc::clone(&recipient))]).await?;
        Ok(Some(Arc::new(OwnLetters { index: Arc::clone(index), recipient })))
    }

    /// A scan of one topic of a dead-letter queue lists that subscriber's letters, so it gets a filter for its own. Others keep theirs.
    pub async fn for_scan(&self, queue: &Queue, filter: TopicFilter) -> Result<TopicFilter, Refusal> {
        if let ([subscriber], Some(_)) = (filter.exact_topics(), &queue.letters)
            && let own @ Some(_) = Box::pin(self.own_letters(queue, subscriber)).await?
        {
            return Ok(filter.among_letters(own));
        }
        Ok(filter)
    }

    /// Returns every subscriber's dead letter for one message of `queue`.
    pub async fn find(&self, queue: &Queue, partition: i16, id: MessageId) -> Result<Vec<TKeptLetter>, Refusal> {
        match self.locate(Origin::Client, queue).await? {
            Location::Absent => Ok(Vec::new()),
            Location::Local(letters) => find_local(queue, &letters, partition, id).await,
            Location::Remote(owner) => {
                let queue_name = dead_letter_queue(queue.name.as_str()).into_bytes();
                Ok(owner.call::<FindDeadLetters>(&FindDeadLettersArgs { queue_name, partition, id: wire_id(id) }).await?)
            }
        }
    }

    /// Returns every subscriber's latest removed dead letter for one message of `queue`.
    pub async fn find_former(
        &self,
        origin: Origin,
        queue: &Queue,
        partition: i16,
        id: MessageId,
    ) -> Result<Vec<FormerLetter>, Refusal> {
        match self.locate(origin, queue).await? {
            Location::Absent => Ok(Vec::new()),
            Location::Local(letters) => former::find_former_local(queue, &letters, partition, id).await,
            Location::Remote(owner) => ask(&owner, FindFormerLetters { queue: queue.name.to_string(), partition, id }).await,
        }
    }

    /// Stores dead letters durably in the dead-letter queue `letters`, in this order.
    pub async fn add(&self, origin: Origin, letters: &Queue, messages: Vec<TMessage>) -> Result<(), Refusal> {
        let Some(owner) = self.router.owner(origin, letters, 0, Access::Write).await? else {
            return store::add_local(letters, messages).await;
        };
        let batch =
            AddDeadLettersArgs { queue_name: letters.wire_name(), subscriber: Vec::new(), partition: 0, letters: messages };
        Ok(owner.in_order().call::<AddDeadLetters>(&batch).await?)
    }

    /// Removes the letters of messages that have been accepted or cancelled since.
    pub async fn remove_accepted(&self, origin: Origin, accepted: RemoveAccepted) -> Result<(), Refusal> {
        let queue = match self.registry.find(accepted.queue.as_bytes()).await {
            Err(refusal) if refusal.is_not_found() => return Ok(()),
            other => other?,
        };
        match self.locate(origin, &queue).await? {
            Location::Absent => Ok(()),
            Location::Local(letters) => store::remove_accepted(&letters, &accepted).await,
            Location::Remote(owner) => ask(&owner.in_order(), accepted).await,
        }
    }

    /// Finds a queue for a new subscriber. One that follows dead letters may come before the first of them.
    pub async fn find_to_subscribe(&self, name: &[u8]) -> Result<Arc<Queue>, Refusal> {
        match QueueName::from_bytes(name).ok().as_ref().and_then(QueueName::dead_letter_of) {
            Some(parent) => self.find_or_create(parent.as_str()).await,
            None => self.registry.find(name).await,
        }
    }

    async fn find_or_create(&self, queue: &str) -> Result<Arc<Queue>, Refusal> {
        let name = dead_letter_queue(queue);
        match self.registry.find(name.as_bytes()).await {
            Err(refusal) if refusal.is_not_found() => {}
            other => return other,
        }
        let parent = self.metadata.queue(queue).await?.filter(|parent| parent.record.state != QueueState::Dropping);
        let record = parent.ok_or_else(|| Refusal::no_queue(queue))?.record.for_dead_letters(Moment::now().0);
        match create_queue(&self.registry, &self.metadata, self.router.placement(), &name, record).await {
            Err(refusal) if refusal.code == TErrorCode::EXISTS => self.registry.find(name.as_bytes()).await,
            other => other,
        }
    }
}

impl DeadLetterBox for DeadLetters {
    fn count_by_topic(&self, queue: &str, subscriber: &str) -> LetterCounts {
        let owned = self.registry.get(dead_letter_queue(queue).as_bytes()).filter(|letters| letters.owns(0));
        owned.and_then(|queue| Some(queue.letters.as_ref()?.count_by_topic(subscriber))).unwrap_or_default()
    }

    fn retry_load(&self, queue: &str, subscriber: &str) -> Vec<RetryLoad> {
        let owned = self.registry.get(dead_letter_queue(queue).as_bytes()).filter(|letters| letters.owns(0));
        let load = |queue: Arc<Queue>| {
            queue.letters.as_ref()?.with_pending(subscriber, |pending| pending.load(queue.store.now().earliest_ms))
        };
        owned.and_then(load).unwrap_or_default()
    }

    fn takes(&self, queue: &str) -> bool {
        !is_dead_letter_queue(queue)
    }

    fn keep(&self, batch: Vec<DeadLetter>) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let Some(DeadLetter { queue, subscriber, .. }) = batch.first() else { return Ok(()) };
            self.begin_own_letters(queue, subscriber).await.map_err(|refusal| refusal.message)?;
            let letters = self.find_or_create(queue).await.map_err(|refusal| refusal.message)?;
            let messages = batch.into_iter().map(|letter| letter_format::letter(&letter)).collect::<Result<_, _>>()?;
            self.add(Origin::Client, &letters, messages).await.map_err(|refusal| refusal.message)
        })
    }

    fn has<'a>(
        &'a self,
        queue: &'a str,
        subscriber: &'a str,
        partition: i16,
        id: MessageId,
    ) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async move {
            let queue = self.registry.find(queue.as_bytes()).await.map_err(|refusal| refusal.message)?;
            let letters = self.find(&queue, partition, id).await.map_err(|refusal| refusal.message)?;
            Ok(letters.iter().any(|letter| letter.subscriber.as_deref() == Some(subscriber.as_bytes())))
        })
    }

    fn may_have_any<'a>(&'a self, queue: &'a str, subscriber: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            match self.registry.find(dead_letter_queue(queue).as_bytes()).await {
                Ok(letters) => !letters.owns(0) || letters.letters.as_ref().is_none_or(|index| index.has_any(subscriber)),
                Err(refusal) => !refusal.is_not_found(),
            }
        })
    }

    fn remove<'a>(
        &'a self,
        queue: &'a str,
        subscriber: &'a str,
        partition: i16,
        ids: &'a [MessageId],
        why: Resolution,
    ) -> BoxFuture<'a, Result<(), String>> {
        let ids = ids.iter().map(|id| (id.timestamp, id.sequence)).collect();
        let are_cancelled = why == Resolution::Cancelled;
        let accepted =
            RemoveAccepted { queue: queue.to_owned(), subscriber: subscriber.to_owned(), partition, ids, are_cancelled };
        Box::pin(async move { self.remove_accepted(Origin::Client, accepted).await.map_err(|refusal| refusal.message) })
    }
}
