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
    /// Does nothing unless `name` is the subscriber that the first worker of a queue of jobs would add. Any other would keep its
    /// messages for a consumer that never comes.
    pub async fn add_for_first_worker(&self, context: RequestContext, queue: &Queue, name: &str) -> Result<(), Refusal> {
        if !WORKER_SUBSCRIBERS.contains(&name) || queue.subscription(name).is_ok() || !queue.record().0.is_for_jobs() {
            return Ok(());
        }
        for existing in WORKER_SUBSCRIBERS {
            if self.records.find(queue, existing).await?.is_some() {
                return Ok(());
            }
        }
        let newest = BrowseQuery { queue: queue.name.to_string(), newest_first: true, limit: 1, ..BrowseQuery::default() };
        if let Some(message) = self.browser.browse(context, newest).await?.messages.pop()
            && message.headers.is_some_and(|headers| headers.contains_key(CELERY_HEADER)) == (name == TASK_SUBSCRIBER)
        {
            return Ok(());
        }
        let spec = TSubscriberSpec::new(Vec::from(name), None, None, None, None, None, None, true, None);
        match self.add(context, rpc::AddSubscriberArgs { queue_name: queue.wire_name(), spec }).await {
            Err(refusal) if refusal.code == TErrorCode::EXISTS => Ok(()),
            other => other,
        }
    }
}
