//! Checks the queue that a request names in the `notify` option.
//!
//! Two queues may notify each other. An event takes an outage, not a message, so events cannot multiply.

use hqueue_metadata::{QueueState, SubscriptionConfig};

use crate::api::{Context, RequestContext};
use crate::refusal::Refusal;

/// A queue that a subscriber starts to notify.
#[derive(Clone, Copy, Debug)]
pub struct NotifyTarget<'a>(&'a str);

impl<'a> NotifyTarget<'a> {
    /// Returns `None` if the change keeps or removes the target, which needs no grant.
    pub fn of_change(old: &SubscriptionConfig, new: &'a SubscriptionConfig) -> Option<Self> {
        new.notify_queue().filter(|name| Some(*name) != old.notify_queue()).map(Self)
    }

    /// The grant is checked first, so that the answer does not show whether the target exists.
    pub async fn check(self, broker: &Context, context: RequestContext, source: &str) -> Result<(), Refusal> {
        self.check_allowed(broker, context, source)?;
        self.absence(broker).await?.map_or(Ok(()), |absence| Err(Refusal::invalid(absence)))
    }

    /// `source` is the subscriber's own queue.
    pub fn check_allowed(self, broker: &Context, context: RequestContext, source: &str) -> Result<(), Refusal> {
        if self.0 == source {
            return Err(Refusal::invalid(format!("a subscriber of queue {source} has to notify another queue")));
        }
        broker.access.check_producer(context, self.0)
    }

    /// Returns a sentence if the target does not exist.
    pub async fn absence(self, broker: &Context) -> Result<Option<String>, Refusal> {
        let exists = broker.metadata.queue(self.0).await?.is_some_and(|found| found.record.state != QueueState::Dropping);
        Ok((!exists).then(|| format!("there is no queue {:?} to notify yet", self.0)))
    }
}
