//! Adds the subscriber of a queue's workers when a command needs it before the first worker has started.

use hqueue_protocol::generated::{TErrorCode, TSubscriberSpec};
use hqueue_protocol::rpc;

use super::subscriptions::SubscriptionAdmin;
use crate::api::{BrowseQuery, RequestContext};
use crate::catalog::Queue;
use crate::refusal::Refusal;
use crate::subscription::{TASK_SUBSCRIBER, WORKER_SUBSCRIBERS};

/// Every message of the Celery transport has this header.
const CELERY_HEADER: &str = "celery-sent";

impl SubscriptionAdmin {
    /// Whether `name` is missing, and is the subscriber that the first worker of a queue of jobs would add. Any other would keep its
    /// messages for a consumer that never comes. A queue that has other subscribers may never get a worker.
    pub async fn is_for_first_worker(&self, context: RequestContext, queue: &Queue, name: &str) -> Result<bool, Refusal> {
        if !WORKER_SUBSCRIBERS.contains(&name) || queue.subscription_count() > 0 || !queue.record().0.is_for_jobs() {
            return Ok(false);
        }
        for existing in WORKER_SUBSCRIBERS {
            if self.records.find(queue, existing).await?.is_some() {
                return Ok(false);
            }
        }
        let newest = BrowseQuery { queue: queue.name.to_string(), newest_first: true, limit: 1, ..BrowseQuery::default() };
        let Some(message) = self.browser.browse(context, newest).await?.messages.pop() else { return Ok(true) };
        let is_from_celery = message.headers.is_some_and(|headers| headers.contains_key(CELERY_HEADER));
        Ok(is_from_celery != (name == TASK_SUBSCRIBER))
    }

    /// Does nothing unless [`Self::is_for_first_worker`].
    pub async fn add_for_first_worker(&self, context: RequestContext, queue: &Queue, name: &str) -> Result<(), Refusal> {
        if !self.is_for_first_worker(context, queue, name).await? {
            return Ok(());
        }
        let spec = TSubscriberSpec::new(Vec::from(name), None, None, None, None, None, None, true, None);
        match self.add(context, rpc::AddSubscriberArgs { queue_name: queue.wire_name(), spec }).await {
            Err(refusal) if refusal.code == TErrorCode::EXISTS => Ok(()),
            other => other,
        }
    }
}
