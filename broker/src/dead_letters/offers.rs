//! Hands dead letters to the workers of their partitions, on whichever brokers those are, and collects the results.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::generated::{TDeadLetterID, TErrorCode, TMessage, TOffered};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc::{OfferLetters, OfferLettersArgs};
use hqueue_protocol::stored::{PutBatch, StoredSlice};

use super::selection::Letter;
use crate::catalog::letter_format::header;
use crate::catalog::{Queue, letter_format};
use crate::peer::{Access, Origin, Peer, Router};
use crate::refusal::Refusal;
use crate::subscription::{Commands, Subscription, SubscriptionWorker, Unaccepted};
use crate::wire::{to_i32, wire_id};

/// Generous, because an offer that times out fails its letters although they may still be delivered.
const PEER_TIMEOUT: Duration = Duration::from_secs(50);
/// Far below the time for which a worker keeps an offer.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// The brokers that one call of a redrive talks to.
#[derive(Debug)]
pub(super) struct Owners<'a> {
    router: &'a Router,
    queue: &'a Queue,
    subscriber: &'a str,
    /// An offer waits, so each broker gets a connection of its own.
    peers: BTreeMap<String, Peer>,
}

impl<'a> Owners<'a> {
    pub(super) const fn new(router: &'a Router, queue: &'a Queue, subscriber: &'a str) -> Self {
        Self { router, queue, subscriber, peers: BTreeMap::new() }
    }

    /// Offers the letters to all of their owners at once. Those of an offline partition fail.
    ///
    /// Finding an owner waits for a handover, in which the former one may finish letters. So `is_kept` is asked after that.
    pub(super) async fn offer(
        &mut self,
        letters: Vec<&Letter>,
        is_kept: impl Fn(&Letter) -> bool,
        wait: Duration,
        withdraw: bool,
    ) -> Vec<TOffered> {
        let router = self.router;
        let queue = self.queue;
        let letters = by_partition(letters, |letter| letter.key.partition);
        let mut lookups = Vec::new();
        for partition in letters.keys() {
            lookups.push(router.owner(Origin::Client, queue, *partition, Access::Write));
        }
        let owners = join_all(lookups).await;
        let mut by_owner = BTreeMap::<Option<String>, Vec<TMessage>>::new();
        let mut replies = Vec::new();
        for (letters, owner) in letters.into_values().zip(owners) {
            let kept = letters.into_iter().filter(|letter| is_kept(letter));
            let messages: Vec<TMessage> =
                kept.map(|letter| letter_format::original(letter.message.clone(), &letter.key)).collect();
            match owner {
                Ok(None) => by_owner.entry(None).or_default().extend(messages),
                Ok(Some(peer)) => {
                    self.peers.entry(peer.address().to_owned()).or_insert_with(|| peer.dedicated(PEER_TIMEOUT));
                    by_owner.entry(Some(peer.address().to_owned())).or_default().extend(messages);
                }
                Err(refusal) => replies.push(refused(messages.iter().map(origin_of).collect(), refusal)),
            }
        }
        let mut offers = Vec::new();
        for (address, messages) in by_owner {
            let queue_name = queue.wire_name();
            let subscriber = self.subscriber.into();
            let wait_ms = to_i32(wait.as_millis());
            let args = OfferLettersArgs { queue_name, subscriber, messages, wait_ms, withdraw };
            offers.push(offer_at(address.and_then(|address| self.peers.get(&address)), queue, args));
        }
        replies.extend(join_all(offers).await);
        replies
    }
}

async fn offer_at(peer: Option<&Peer>, queue: &Queue, args: OfferLettersArgs) -> TOffered {
    let origins = args.messages.iter().map(origin_of).collect();
    let reply = match peer {
        None => offer_local(queue, args).await,
        Some(peer) => peer.call::<OfferLetters>(&args).await.map_err(Refusal::from),
    };
    reply.unwrap_or_else(|refusal| refused(origins, refusal))
}

/// Serves `offerLetters` for this broker's partitions.
pub async fn offer_local(queue: &Queue, args: OfferLettersArgs) -> Result<TOffered, Refusal> {
    let OfferLettersArgs { subscriber, messages, wait_ms, withdraw, .. } = args;
    let wait = Duration::from_millis(wait_ms.try_into().unwrap_or_default()).min(MAX_WAIT);
    let mut reply = TOffered::new(None, None, None, None, false);
    let mut offers = Vec::new();
    for (partition, mut messages) in by_partition(messages, |message| message.partition_i_d.unwrap_or_default()) {
        let subscription = queue.subscription(&String::from_utf8_lossy(&subscriber))?;
        // The name may have been reused since the command read the record.
        let recipient = Arc::clone(&subscription.reporter().recipient.lock());
        for message in messages.extract_if(.., |message| recipient.leaves_out_offer(|name| header(message, name))) {
            note(
                &mut reply,
                origin_of(&message),
                Err(Unaccepted::Failed("it belongs to an earlier subscriber of this name".to_owned())),
            );
        }
        let worker = worker_in(&subscription, partition)?;
        let Some(slice) = slice_of(partition, messages)? else { continue };
        offers.push(async move { (partition, Commands(&worker).offer(slice, wait, withdraw).await) });
    }
    for (partition, offered) in join_all(offers).await {
        reply.moving = reply.moving.max(Some(offered.is_moving));
        for (id, result) in offered.results {
            note(&mut reply, TDeadLetterID::new(partition, wire_id(id)), result);
        }
    }
    Ok(reply)
}

pub(super) fn worker_of(queue: &Queue, subscriber: &str, partition: i16) -> Result<Arc<SubscriptionWorker>, Refusal> {
    worker_in(&*queue.subscription(subscriber)?, partition)
}

fn worker_in(subscription: &Subscription, partition: i16) -> Result<Arc<SubscriptionWorker>, Refusal> {
    let name = &subscription.reporter().name;
    subscription
        .worker(partition)
        .ok_or_else(|| Refusal::not_found(format!("subscriber {name} does not read partition {partition}")))
}

pub(super) fn slice_of(partition: i16, messages: Vec<TMessage>) -> Result<Option<StoredSlice>, Refusal> {
    let mut batch = PutBatch::with_capacity(messages.len(), 0);
    let mut ids = Vec::with_capacity(messages.len());
    for message in messages {
        let id = message.id.as_ref().and_then(|id| Some(MessageId::new(id.timestamp?, id.sequence_i_d?)));
        ids.push(id.ok_or_else(|| Refusal::invalid("a message without an id cannot be redelivered"))?);
        letter_format::encode(&message, &mut batch).map_err(Refusal::invalid)?;
    }
    let mut ids = ids.into_iter();
    Ok(batch.seal(partition, || ids.next().unwrap_or(MessageId::MAX)))
}

pub(super) fn by_partition<T>(items: Vec<T>, partition_of: impl Fn(&T) -> i16) -> BTreeMap<i16, Vec<T>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for item in items {
        groups.entry(partition_of(&item)).or_default().push(item);
    }
    groups
}

fn origin_of(message: &TMessage) -> TDeadLetterID {
    TDeadLetterID { partition: message.partition_i_d, id: message.id.clone() }
}

fn note(reply: &mut TOffered, origin: TDeadLetterID, result: Result<(), Unaccepted>) {
    match result {
        Ok(()) => reply.accepted.get_or_insert_default().push(origin),
        Err(Unaccepted::Failed(error)) => {
            reply.failed.get_or_insert_default().push(origin);
            reply.error.get_or_insert(error);
        }
        Err(Unaccepted::Untried(obstacle)) => {
            reply.obstacle.get_or_insert(obstacle);
        }
    }
}

/// While one broker is offline, the others may still deliver their letters.
fn refused(origins: Vec<TDeadLetterID>, refusal: Refusal) -> TOffered {
    if refusal.code == TErrorCode::OFFLINE {
        TOffered::new(None, origins, refusal.message, None, false)
    } else {
        TOffered::new(None, None, None, refusal.message, false)
    }
}
