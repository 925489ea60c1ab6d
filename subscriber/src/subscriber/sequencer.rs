//! Decides when a call may run.
//!
//! A broker closes the connection of a call that times out, and sends the messages again while the listener may still be working on
//! them. Such a call is *abandoned*. Calls that would repeat it or wait for it are answered busy, which costs no attempt.
//! A worker's job that is *hung* holds up only its own message, and later attempts at that message fail.

use std::collections::HashMap;
use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::key_hash;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::message::Message;

/// Which messages a subscriber consumes sequentially. All others can be consumed in parallel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeliveryOrder {
    /// The messages of a partition.
    #[default]
    Partition,
    /// The messages of a partition that have the same [key](Message::key). Messages without a key share one.
    Key,
    /// Unordered delivery.
    None,
}

impl DeliveryOrder {
    /// The name of the subscription option.
    pub(super) const OPTION: &str = "ordering";

    /// Any other value is taken for the strictest order.
    pub(super) fn of_option(value: &[u8]) -> Self {
        [Self::Key, Self::None].into_iter().find(|order| order.option().as_bytes() == value).unwrap_or_default()
    }

    /// The value of the subscription option `ordering`.
    pub(super) const fn option(self) -> &'static str {
        match self {
            Self::Partition => "partition",
            Self::Key => "key",
            Self::None => "none",
        }
    }
}

/// What a call keeps other calls away from.
#[derive(Debug)]
struct Claims {
    order: DeliveryOrder,
    /// Sorted.
    ids: Vec<MessageId>,
    /// Sorted. Calls of one partition that share a lane run one after the other.
    lanes: Vec<u64>,
    /// The attempt of a call that is hung.
    hung_attempt: Option<u32>,
}

impl Claims {
    fn new(order: DeliveryOrder, messages: &[Message]) -> Self {
        let lanes = match order {
            DeliveryOrder::Partition => vec![0],
            DeliveryOrder::Key => sorted(messages.iter().map(|message| message.key().map_or(0, |key| key_hash(key)))),
            DeliveryOrder::None => Vec::new(),
        };
        let ids = sorted(messages.iter().map(|message| message.id));
        Self { order, ids, lanes, hung_attempt: None }
    }
}

#[derive(Debug)]
struct Call {
    abandoned: CancellationToken,
    finished: CancellationToken,
}

type Entry = (Claims, Arc<Call>);

#[derive(Debug, Default)]
pub(super) struct Sequencer {
    /// The running and waiting calls of each partition.
    calls: Mutex<HashMap<i16, Vec<Entry>>>,
}

/// A call's permission to run, until it is dropped.
#[derive(Debug)]
pub(super) struct Permit<'a> {
    sequencer: &'a Sequencer,
    partition: i16,
    call: Arc<Call>,
}

impl Sequencer {
    /// Waits for the earlier calls that share a lane with `messages`. Returns `None` if the call has to be answered busy.
    pub(super) async fn admit(
        &self,
        order: DeliveryOrder,
        messages: &[Message],
        abandoned: &CancellationToken,
    ) -> Option<Permit<'_>> {
        let partition = messages.first()?.partition;
        let claims = Claims::new(order, messages);
        let call = Arc::new(Call { abandoned: abandoned.clone(), finished: CancellationToken::new() });
        let earlier = self.enqueue(partition, claims, &call)?;
        let permit = Permit { sequencer: self, partition, call };
        for other in earlier {
            tokio::select! {
                biased;
                () = abandoned.cancelled() => return None,
                () = other.finished.cancelled() => {}
                () = other.abandoned.cancelled() => return None,
            }
        }
        Some(permit)
    }

    /// The call that has these messages has given up its others.
    pub(super) fn narrow(&self, kept: &[Message]) {
        let (mut calls, Some(first)) = (self.calls.lock(), kept.first()) else { return };
        let mut calls = calls.get_mut(&first.partition).into_iter().flatten();
        if let Some((claims, _)) = calls.find(|(claims, _)| claims.ids.binary_search(&first.id).is_ok()) {
            *claims = Claims::new(claims.order, kept);
        }
    }

    /// From now on, the call that was admitted with `abandoned` holds up nothing but `message`.
    pub(super) fn note_hung(&self, partition: i16, abandoned: &CancellationToken, message: Option<MessageId>, attempt: u32) {
        let mut calls = self.calls.lock();
        if let Some((claims, _)) = calls.get_mut(&partition).into_iter().flatten().find(|(_, call)| call.abandoned == *abandoned)
        {
            claims.ids = Vec::from_iter(message);
            claims.lanes.clear();
            claims.hung_attempt = Some(attempt);
        }
    }

    /// Whether an earlier attempt at `message` is hung.
    pub(super) fn retries_hung(&self, message: &Message, attempt: u32) -> bool {
        let is_earlier = |claims: &Claims| claims.hung_attempt.is_some_and(|hung| hung < attempt) && claims.ids == [message.id];
        self.calls.lock().get(&message.partition).into_iter().flatten().any(|(claims, _)| is_earlier(claims))
    }

    /// Returns the calls to wait for, or `None` if an unfinished call has one of the same messages.
    fn enqueue(&self, partition: i16, claims: Claims, call: &Arc<Call>) -> Option<Vec<Arc<Call>>> {
        let mut calls = self.calls.lock();
        // A push that was given back before it got here must not be taken for a repeat of its successor.
        if call.abandoned.is_cancelled() {
            return None;
        }
        let calls = calls.entry(partition).or_default();
        // A repeat proves that the broker has given up, even if the connection still looks open.
        let repeated = calls.iter().filter(|(other, _)| intersects(&other.ids, &claims.ids));
        if repeated.inspect(|(_, other)| other.abandoned.cancel()).count() > 0 {
            return None;
        }
        let earlier = calls
            .iter()
            .filter(|(other, _)| intersects(&other.lanes, &claims.lanes))
            .map(|(_, other)| Arc::clone(other))
            .collect();
        calls.push((claims, Arc::clone(call)));
        Some(earlier)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        if let Some(calls) = self.sequencer.calls.lock().get_mut(&self.partition) {
            calls.retain(|(_, call)| !Arc::ptr_eq(call, &self.call));
        }
        self.call.finished.cancel();
    }
}

fn sorted<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut items: Vec<T> = items.collect();
    items.sort_unstable();
    items
}

/// Whether two sorted slices have an item in common.
fn intersects<T: Ord>(mut a: &[T], mut b: &[T]) -> bool {
    while let (Some((x, rest_of_a)), Some((y, rest_of_b))) = (a.split_first(), b.split_first()) {
        match x.cmp(y) {
            std::cmp::Ordering::Less => a = rest_of_a,
            std::cmp::Ordering::Equal => return true,
            std::cmp::Ordering::Greater => b = rest_of_b,
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;
    use crate::KEY_HEADER;

    /// One message per letter, with that letter as its key.
    fn batch(first: usize, keys: &str) -> Vec<Message> {
        let message = |(key, n)| Message {
            partition: 0,
            id: MessageId::new(i64::try_from(n).unwrap(), 0),
            topic: Bytes::new(),
            value: Bytes::new(),
            headers: vec![(KEY_HEADER.to_owned(), vec![key].into())],
        };
        keys.bytes().zip(first..).map(message).collect()
    }

    /// Starts a call for each word. The first call is slow. Returns them as they finished.
    async fn finishing_order(order: DeliveryOrder, calls: [&'static str; 4]) -> Vec<&'static str> {
        let (sequencer, finished) = (&Sequencer::default(), &Mutex::new(Vec::new()));
        let call = async |(n, keys): (usize, &'static str)| {
            let _permit = sequencer.admit(order, &batch(10 * n, keys), &CancellationToken::new()).await.unwrap();
            if n == 0 {
                tokio::task::yield_now().await;
            }
            finished.lock().push(keys);
        };
        join_all(calls.into_iter().enumerate().map(call)).await;
        assert!(sequencer.calls.lock()[&0].is_empty());
        finished.lock().clone()
    }

    #[tokio::test]
    async fn a_call_waits_only_for_earlier_calls_of_its_lanes() {
        let calls = ["aa", "ab", "b", "c"];
        assert_eq!(finishing_order(DeliveryOrder::Partition, calls).await, calls);
        assert_eq!(finishing_order(DeliveryOrder::Key, calls).await, ["c", "aa", "ab", "b"]);
        assert_eq!(finishing_order(DeliveryOrder::None, calls).await, ["ab", "b", "c", "aa"]);
    }

    #[tokio::test]
    async fn an_abandoned_call_makes_only_its_messages_and_lanes_busy() {
        for (order, admitted) in [
            (DeliveryOrder::Partition, [false, false, false]),
            (DeliveryOrder::Key, [false, false, true]),
            (DeliveryOrder::None, [false, true, true]),
        ] {
            let (sequencer, abandoned) = (Sequencer::default(), CancellationToken::new());
            let _running = sequencer.admit(order, &batch(0, "ab"), &abandoned).await.unwrap();
            let admit =
                |call: Vec<Message>| sequencer.admit(order, &call, &CancellationToken::new()).now_or_never().unwrap().is_some();
            assert_eq!([batch(1, "b"), batch(2, "a"), batch(3, "c")].map(admit), admitted, "{order:?}");
            assert!(abandoned.is_cancelled());
        }
    }

    #[tokio::test]
    async fn a_hung_call_holds_up_only_its_message_and_fails_only_later_attempts() {
        let messages = batch(0, "aa");
        for held in [Some(messages[1].id), None] {
            let (order, sequencer, abandoned) = (DeliveryOrder::Partition, Sequencer::default(), CancellationToken::new());
            let running = sequencer.admit(order, &messages, &abandoned).await.unwrap();
            abandoned.cancel();
            assert!(!sequencer.retries_hung(&messages[1], 3));
            sequencer.note_hung(0, &abandoned, held, 2);
            let admit =
                |call: Vec<Message>| sequencer.admit(order, &call, &CancellationToken::new()).now_or_never().unwrap().is_some();
            assert_eq!([batch(0, "a"), batch(0, "aa"), batch(2, "a")].map(admit), [true, held.is_none(), true]);
            assert_eq!([1, 2, 3].map(|attempt| sequencer.retries_hung(&messages[1], attempt)), [false, false, held.is_some()]);
            assert!(!sequencer.retries_hung(&messages[0], 3));
            drop(running);
            assert!(!sequencer.retries_hung(&messages[1], 3));
        }
    }

    #[tokio::test]
    async fn a_call_stops_waiting_when_either_call_is_abandoned() {
        for which in 0..2 {
            let (order, sequencer, tokens) =
                (DeliveryOrder::Partition, Sequencer::default(), [(); 2].map(|()| CancellationToken::new()));
            let (_running, next) = (sequencer.admit(order, &batch(0, "a"), &tokens[0]).await.unwrap(), batch(1, "a"));
            let mut waiting = Box::pin(sequencer.admit(order, &next, &tokens[1]));
            assert!((&mut waiting).now_or_never().is_none());
            tokens[which].cancel();
            assert!(waiting.await.is_none());
            assert_eq!(sequencer.calls.lock()[&0].len(), 1);
        }
    }
}
