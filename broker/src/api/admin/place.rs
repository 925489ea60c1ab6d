//! Reaches the partition in which a command about jobs is carried out, and explains why it was refused there.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::TErrorCode;

use crate::catalog::Queue;
use crate::cluster::Stay;
use crate::refusal::Refusal;
use crate::subscription::{SubscriptionWorker, Unstopped};

/// More than a worker takes to read its partition and wait for the letters, and less than a client's timeout of 30 s.
pub(in crate::api) const PEER_TIMEOUT: Duration = Duration::from_secs(28);

/// A subscriber's partition on this broker.
#[derive(Clone, Copy)]
pub(in crate::api) struct Place<'a> {
    pub queue: &'a Queue,
    pub subscriber: &'a str,
    pub partition: i16,
}

impl Place<'_> {
    /// Returns a guard for which a handover waits, and the worker.
    pub(in crate::api) fn enter(self) -> Result<(Stay, Arc<SubscriptionWorker>), Refusal> {
        let entered = self.queue.ownership.enter(self.partition).zip(self.queue.worker(self.subscriber, self.partition));
        entered.ok_or_else(|| Refusal::offline(format!("{} is not being delivered: see the status", self.name())))
    }

    pub(in crate::api) fn name(self) -> String {
        format!("partition {} of subscriber {}", self.partition, self.subscriber)
    }

    pub(in crate::api) fn unstopped(self, why: Unstopped) -> Refusal {
        let place = self.name();
        match why {
            Unstopped::IsPulled => {
                wrong_state(format!("subscriber {} pulls its messages, so the broker cannot keep one from it", self.subscriber))
            }
            Unstopped::NoDeadLetterQueue => wrong_state(format!("queue {} has no dead-letter queue", self.queue.name)),
            Unstopped::NotYet => Refusal::busy(format!("{place} is still being read: repeat the command")),
            Unstopped::TooMany => {
                Refusal::busy(format!("{place} is still working on earlier cancellations or skips: repeat the command"))
            }
            Unstopped::AwaitsLetter => Refusal::busy(format!("{place} is storing the job's dead letter: repeat the command")),
            Unstopped::NotStored => Refusal::busy(format!(
                "the command applies to {place}, but could not be stored, so a restart would undo it: repeat it"
            )),
            Unstopped::MayBeRunning => {
                Refusal::busy("the job does not start again, but a worker may still be running it: repeat the command")
            }
        }
    }
}

pub(in crate::api) fn wrong_state(message: String) -> Refusal {
    Refusal::new(TErrorCode::WRONG_STATE, message)
}
