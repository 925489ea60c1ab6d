//! Keeps calls that must not overlap in order.
//!
//! The broker already does, except after a timeout: the listener may still be running when the messages arrive again.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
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
    /// The value of the subscription option `ordering`.
    pub(super) const fn option(self) -> &'static str {
        match self {
            Self::Partition => "partition",
            Self::Key => "key",
            Self::None => "none",
        }
    }
}

/// A partition, and a key in it.
type Lane = (i16, Option<Bytes>);
/// Cancelled when a call has finished.
type Finished = Arc<CancellationToken>;

#[derive(Debug)]
pub(super) struct Sequencer {
    order: DeliveryOrder,
    /// The latest unfinished call of each lane.
    latest: Mutex<HashMap<Lane, Finished>>,
}

impl Sequencer {
    pub(super) fn new(order: DeliveryOrder) -> Self {
        Self { order, latest: Mutex::default() }
    }

    /// Runs `work` after every earlier call that shares a lane with `messages`. Must be polled to completion.
    pub(super) async fn run<R>(&self, messages: &[Message], work: impl Future<Output = R>) -> R {
        let lanes: HashSet<Lane> = match self.order {
            DeliveryOrder::Partition => messages.iter().take(1).map(|message| (message.partition, None)).collect(),
            DeliveryOrder::Key => messages.iter().map(|message| (message.partition, message.key().cloned())).collect(),
            DeliveryOrder::None => HashSet::new(),
        };
        let finished = Finished::default();
        let _finish = finished.drop_guard_ref();
        let earlier: Vec<Finished> = {
            let mut latest = self.latest.lock();
            lanes.iter().filter_map(|lane| latest.insert(lane.clone(), Arc::clone(&finished))).collect()
        };
        for call in earlier {
            call.cancelled().await;
        }
        let result = work.await;
        let mut latest = self.latest.lock();
        for lane in &lanes {
            if latest.get(lane).is_some_and(|call| Arc::ptr_eq(call, &finished)) {
                latest.remove(lane);
            }
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;
    use crate::{KEY_HEADER, MessageId};

    /// Starts a call for each word, with one message per letter as its key. The first call is slow. Returns them as they finished.
    async fn finishing_order(order: DeliveryOrder, calls: [&'static str; 4]) -> Vec<&'static str> {
        let (sequencer, finished) = (&Sequencer::new(order), &Mutex::new(Vec::new()));
        let message = |key| Message {
            partition: 0,
            id: MessageId::MIN,
            topic: Bytes::new(),
            value: Bytes::new(),
            headers: vec![(KEY_HEADER.to_owned(), vec![key].into())],
        };
        let call = async |keys: &'static str| {
            let work = async {
                if keys == calls[0] {
                    tokio::task::yield_now().await;
                }
                finished.lock().push(keys);
            };
            sequencer.run(&keys.bytes().map(message).collect::<Vec<_>>(), work).await;
        };
        join_all(calls.into_iter().map(call)).await;
        assert!(sequencer.latest.lock().is_empty());
        finished.lock().clone()
    }

    #[tokio::test]
    async fn a_call_waits_only_for_earlier_calls_of_its_lanes() {
        let calls = ["aa", "ab", "b", "c"];
        assert_eq!(finishing_order(DeliveryOrder::Partition, calls).await, calls);
        assert_eq!(finishing_order(DeliveryOrder::Key, calls).await, ["c", "aa", "ab", "b"]);
        assert_eq!(finishing_order(DeliveryOrder::None, calls).await, ["ab", "b", "c", "aa"]);
    }
}
