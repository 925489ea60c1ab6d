//! Carries the attempts of retries to the workers of their partitions, on whichever brokers those are.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use hqueue_delivery::{Retry, RetryOffer, RetryProgress};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;

use crate::catalog::Queue;
use crate::catalog::letter_format::{Key, Origin as JobOrigin};
use crate::dead_letters::offers::{by_partition, worker_of};
use crate::peer::calls::OfferAttempts;
use crate::peer::job_calls::{AttemptEnding, Attempted, IdsByPartition, OfferRetries, OfferedAttempt};
use crate::peer::{Access, Origin, Peer, Route, Router};
use crate::refusal::Refusal;
use crate::subscription::Commands;

/// The call waits for no job. A broker that hangs must not make the offers at the others lapse, which takes 10 s.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// As text, a message grows by a third. Up to this size, it still fits a request together with a page of others.
const MAX_TEXT_BYTES: usize = 10 << 20;
/// A deferred key is asked about again after this long at the latest, because an operator can end its wait.
const MAX_KEY_HOLD: Duration = Duration::from_secs(10);

type Answer = Result<Vec<Attempted>, Refusal>;

#[derive(Debug)]
pub(in crate::dead_letters) struct Owners<'a> {
    router: &'a Router,
    subscriber: &'a str,
}

impl<'a> Owners<'a> {
    pub const fn new(router: &'a Router, subscriber: &'a str) -> Self {
        Self { router, subscriber }
    }

    /// Returns the progress of each offer. Those whose owners cannot be asked are untried, and the first such error is returned too.
    pub async fn offer(&self, queue: &Queue, offers: Vec<OfferedAttempt>) -> (Vec<(JobOrigin, Attempted)>, Result<(), Refusal>) {
        let mut answers = Vec::new();
        let mut by_owner = BTreeMap::<Option<String>, Vec<OfferedAttempt>>::new();
        for (partition, offers) in by_partition(offers, |offer| offer.partition) {
            match self.router.route(queue, partition, Access::Write) {
                Route::Local => by_owner.entry(None).or_default().extend(offers),
                Route::Remote(address) => by_owner.entry(Some(address)).or_default().extend(offers),
                Route::Pending(_) | Route::Offline(_) => {
                    answers.extend(offers.iter().map(|offer| ((partition, offer.id), Attempted::Untried)))
                }
            }
        }
        let mut calls = Vec::new();
        for (address, mut offers) in by_owner {
            for mut offer in offers.extract_if(.., |offer| address.is_some() && offer.stored.len() > MAX_TEXT_BYTES) {
                let large = std::mem::take(&mut offer.stored);
                calls.push(self.offer_at(
                    address.clone(),
                    queue,
                    OfferRetries { offers: vec![offer], large, ..self.question(queue) },
                ));
            }
            calls.push(self.offer_at(address, queue, OfferRetries { offers, ..self.question(queue) }));
        }
        let mut result = Ok(());
        for (origins, progress) in join_all(calls).await {
            let known = progress.as_deref().unwrap_or_default().iter().cloned();
            answers.extend(origins.into_iter().zip(known.chain(std::iter::repeat(Attempted::Untried))));
            result = result.and(progress.map(drop));
        }
        (answers, result)
    }

    async fn offer_at(&self, address: Option<String>, queue: &Queue, question: OfferRetries) -> (Vec<JobOrigin>, Answer) {
        let origins = question.offers.iter().map(|offer| (offer.partition, offer.id)).collect();
        let peer = address.map(|address| self.router.peer_for(queue, &address)).transpose();
        (origins, async { send(peer?, queue, question).await }.await)
    }

    /// Keeps these retries from starting for a while. Returns those that have succeeded, or may still do so.
    pub async fn stop(&self, queue: &Queue, keys: Vec<Key>) -> Result<HashSet<Key>, Refusal> {
        let answers = self.tell(queue, keys, |question| &mut question.stopped).await?;
        Ok(answers.into_iter().filter(|(_, answer)| *answer == Attempted::Running).map(|(key, _)| key).collect())
    }

    /// Has the history show that these retries are cancelled, and keeps late offers of them from starting.
    pub async fn withdraw(&self, queue: &Queue, keys: Vec<Key>) -> Result<(), Refusal> {
        self.tell(queue, keys, |question| &mut question.withdrawn).await.map(drop)
    }

    /// Has the partitions store that these jobs are dead.
    pub async fn confirm(&self, queue: &Queue, keys: Vec<Key>) -> Result<(), Refusal> {
        self.tell(queue, keys, |question| &mut question.to_confirm).await.map(drop)
    }

    /// Asks all partitions at once. Returns the keys that have got answers.
    async fn tell(
        &self,
        queue: &Queue,
        keys: Vec<Key>,
        list: fn(&mut OfferRetries) -> &mut IdsByPartition,
    ) -> Result<Vec<(Key, Attempted)>, Refusal> {
        let mut calls = Vec::new();
        for (partition, keys) in by_partition(keys, |key| key.partition) {
            let mut question = self.question(queue);
            list(&mut question).insert(partition, keys.iter().map(|key| (key.id.timestamp, key.id.sequence)).collect());
            calls.push(async move {
                let owner = self.router.owner(Origin::Client, queue, partition, Access::Write).await?;
                send(owner, queue, question).await.map(|answers| keys.into_iter().zip(answers))
            });
        }
        let answers: Result<Vec<_>, _> = join_all(calls).await.into_iter().collect();
        Ok(answers?.into_iter().flatten().collect())
    }

    fn question(&self, queue: &Queue) -> OfferRetries {
        let subscriber = self.subscriber.to_owned();
        OfferRetries {
            queue: queue.name.to_string(),
            subscriber,
            offers: Vec::new(),
            large: Bytes::new(),
            stopped: BTreeMap::new(),
            withdrawn: BTreeMap::new(),
            to_confirm: BTreeMap::new(),
        }
    }
}

async fn send(peer: Option<Peer>, queue: &Queue, question: OfferRetries) -> Answer {
    let Some(peer) = peer else { return offer_retries_local(queue, question).await };
    serde_json::from_str(&peer.within(PEER_TIMEOUT).call::<OfferAttempts>(&question).await?).map_err(Refusal::failed)
}

/// Serves `offerRetries` for this broker's partitions.
pub async fn offer_retries_local(queue: &Queue, question: OfferRetries) -> Answer {
    let OfferRetries { subscriber, mut offers, large, stopped, withdrawn, to_confirm, .. } = question;
    if let Some(offer) = offers.first_mut().filter(|_| !large.is_empty()) {
        offer.stored = large;
    }
    let read_ids = |ids: Vec<(i64, i16)>| {
        ids.into_iter().map(|(timestamp, sequence)| MessageId::new(timestamp, sequence)).collect::<Vec<_>>()
    };
    for (partition, ids) in to_confirm {
        let is_stored = match worker_of(queue, &subscriber, partition) {
            Ok(worker) => Commands(&worker).confirm_dead(&read_ids(ids)).await,
            Err(_) => queue.has_started_subscribers(partition),
        };
        if !is_stored {
            return Err(Refusal::busy(format!(
                "partition {partition} has not stored yet that the job is dead: repeat the command"
            )));
        }
    }
    let mut progress = Vec::new();
    for (partition, ids) in stopped {
        let may_succeed = match worker_of(queue, &subscriber, partition) {
            Ok(worker) => Commands(&worker).stop_retries(&read_ids(ids)),
            Err(_) => vec![!queue.has_started_subscribers(partition); ids.len()],
        };
        progress
            .extend(may_succeed.into_iter().map(|may_succeed| if may_succeed { Attempted::Running } else { Attempted::Absent }));
    }
    for (partition, ids) in withdrawn {
        // Without a worker, there is no offer either.
        if let Ok(worker) = worker_of(queue, &subscriber, partition) {
            Commands(&worker).withdraw_retries(&read_ids(ids)).await;
        }
    }
    let partitions = by_partition(offers, |offer| offer.partition);
    let answers = partitions.into_iter().map(|(partition, offers)| offer_in(queue, &subscriber, partition, offers));
    progress.extend(join_all(answers).await.into_iter().flatten());
    Ok(progress)
}

async fn offer_in(queue: &Queue, subscriber: &str, partition: i16, offers: Vec<OfferedAttempt>) -> Vec<Attempted> {
    let (Ok(subscription), Ok(worker)) = (queue.subscription(subscriber), worker_of(queue, subscriber, partition)) else {
        return vec![Attempted::Untried; offers.len()];
    };
    let ids: Vec<_> = offers.iter().map(|offer| offer.id).collect();
    let recipient = subscription.reporter().recipient.lock().clone();
    let is_left_out =
        |slice: &StoredSlice| slice.messages().flatten().any(|message| recipient.leaves_out_offer(|name| message.header(name)));
    let read = |offer: OfferedAttempt| {
        // Without its message, the offer is absent. The driver then reads the letter again, and finds that its subscriber is gone.
        let message = StoredSlice::from_stored(offer.stored).ok().flatten().filter(|slice| !is_left_out(slice));
        RetryOffer::new(offer.id, Retry::new(offer.letter, offer.attempts, offer.waits, offer.crashes), message)
    };
    let progress = Commands(&worker).offer_retries(offers.into_iter().map(read).collect()).await;
    let answer = |(id, progress)| match progress {
        RetryProgress::Queued => Attempted::Queued,
        RetryProgress::Running => Attempted::Running,
        RetryProgress::Accepted => Attempted::Accepted,
        RetryProgress::Untried => Attempted::Untried,
        RetryProgress::KeyWaits(wait) => Attempted::Ended(AttemptEnding {
            wait: Some(wait.min(MAX_KEY_HOLD)),
            is_key_waiting: true,
            ..AttemptEnding::default()
        }),
        RetryProgress::Ended { error, is_attempt, wait, crashes } => {
            let trace = subscription.reporter().calls.last_trace(partition, id);
            Attempted::Ended(AttemptEnding { error, trace, is_attempt, wait, is_key_waiting: false, crashes })
        }
        _ => Attempted::Absent,
    };
    ids.into_iter().zip(progress).map(answer).collect()
}
