//! Carries the attempts of retries to the workers of their partitions, on whichever brokers those are.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_delivery::{Retry, RetryOffer, RetryProgress};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;

use crate::catalog::Queue;
use crate::catalog::letter_format::{Key, Origin as JobOrigin};
use crate::dead_letters::offers::{by_partition, worker_of};
use crate::peer::job_calls::{AttemptEnding, Attempted, IdsByPartition, OfferRetries, OfferedAttempt};
use crate::peer::{Access, Origin, Peer, Route, Router, ask};
use crate::refusal::Refusal;
use crate::subscription::Commands;

/// The call waits for no job. A broker that hangs must not make the offers at the others lapse, which takes 10 s.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Owners<'a> {
    router: &'a Router,
    subscriber: &'a str,
}

impl<'a> Owners<'a> {
    pub const fn new(router: &'a Router, subscriber: &'a str) -> Self {
        Self { router, subscriber }
    }

    /// Returns the progress of each offer. Those whose owners cannot be asked are untried.
    pub async fn offer(&self, queue: &Queue, offers: Vec<OfferedAttempt>) -> Vec<(JobOrigin, Attempted)> {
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
        let calls = by_owner.into_iter().map(|(address, offers)| {
            let origins: Vec<_> = offers.iter().map(|offer| (offer.partition, offer.id)).collect();
            let peer = address.map(|address| self.router.peer_for(queue, &address)).transpose();
            let question = OfferRetries { offers, ..self.question(queue) };
            async move {
                let progress = async { send(peer?, queue, question).await }.await.unwrap_or_default();
                origins.into_iter().zip(progress.into_iter().chain(std::iter::repeat(Attempted::Untried)))
            }
        });
        answers.extend(join_all(calls).await.into_iter().flatten());
        answers
    }

    /// Keeps the offers of these cancelled retries from starting.
    pub async fn withdraw(&self, queue: &Queue, keys: Vec<Key>) -> Result<(), Refusal> {
        self.tell(queue, keys, |question| &mut question.withdrawn).await
    }

    /// Has the partitions store that these jobs are dead. Until then, a crash would make them unfinished again, and a retry that has
    /// succeeded or was cancelled would leave no letter to show that.
    pub async fn confirm(&self, queue: &Queue, keys: Vec<Key>) -> Result<(), Refusal> {
        self.tell(queue, keys, |question| &mut question.to_confirm).await
    }

    async fn tell(
        &self,
        queue: &Queue,
        keys: Vec<Key>,
        list: fn(&mut OfferRetries) -> &mut IdsByPartition,
    ) -> Result<(), Refusal> {
        for (partition, keys) in by_partition(keys, |key| key.partition) {
            let owner = self.router.owner(Origin::Client, queue, partition, Access::Write).await?;
            let mut question = self.question(queue);
            list(&mut question).insert(partition, keys.iter().map(|key| (key.id.timestamp, key.id.sequence)).collect());
            send(owner, queue, question).await?;
        }
        Ok(())
    }

    fn question(&self, queue: &Queue) -> OfferRetries {
        let subscriber = self.subscriber.to_owned();
        OfferRetries {
            queue: queue.name.to_string(),
            subscriber,
            offers: Vec::new(),
            withdrawn: BTreeMap::new(),
            to_confirm: BTreeMap::new(),
        }
    }
}

async fn send(peer: Option<Peer>, queue: &Queue, question: OfferRetries) -> Result<Vec<Attempted>, Refusal> {
    match peer {
        Some(peer) => ask(&peer.within(PEER_TIMEOUT), question).await,
        None => offer_retries_local(queue, question).await,
    }
}

/// Serves `offerRetries` for this broker's partitions.
pub async fn offer_retries_local(queue: &Queue, question: OfferRetries) -> Result<Vec<Attempted>, Refusal> {
    let OfferRetries { subscriber, offers, withdrawn, to_confirm, .. } = question;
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
    for (partition, ids) in withdrawn {
        // Without a worker, there is no offer either.
        if let Ok(worker) = worker_of(queue, &subscriber, partition) {
            Commands(&worker).withdraw_retries(&read_ids(ids)).await;
        }
    }
    let partitions = by_partition(offers, |offer| offer.partition);
    let answers = partitions.into_iter().map(|(partition, offers)| offer_in(queue, &subscriber, partition, offers));
    Ok(join_all(answers).await.into_iter().flatten().collect())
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
        RetryOffer::new(offer.id, Retry::new(offer.letter, offer.attempts, offer.waits), message)
    };
    let progress = Commands(&worker).offer_retries(offers.into_iter().map(read).collect()).await;
    let answer = |(id, progress)| match progress {
        RetryProgress::Queued => Attempted::Queued,
        RetryProgress::Running => Attempted::Running,
        RetryProgress::Accepted => Attempted::Accepted,
        RetryProgress::Untried => Attempted::Untried,
        RetryProgress::Ended { error, is_attempt, wait } => {
            let trace = subscription.reporter().calls.last_trace(partition, id);
            Attempted::Ended(AttemptEnding { error, trace, is_attempt, wait })
        }
        _ => Attempted::Absent,
    };
    ids.into_iter().zip(progress).map(answer).collect()
}
