//! Applies what an application's code says about its queue.

use std::sync::Arc;

use hqueue_metadata::{declared_changes, is_spec_for_jobs};
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::rpc;
use hqueue_security::Action;

use super::alter::QueueAlter;
use super::queues::QueueAdmin;
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::refusal::Refusal;
use crate::subscription::WORKER_SUBSCRIBERS;

#[derive(Debug)]
pub struct Declarations {
    broker: Arc<Context>,
    queues: Arc<QueueAdmin>,
    alter: Arc<QueueAlter>,
}

impl Declarations {
    pub const fn new(broker: Arc<Context>, queues: Arc<QueueAdmin>, alter: Arc<QueueAlter>) -> Self {
        Self { broker, queues, alter }
    }

    /// Creates the queue if it is missing. Returns a warning for each value that does not apply.
    pub async fn declare(&self, context: RequestContext, args: rpc::DeclareQueueArgs) -> Result<Vec<String>, Refusal> {
        let spec = args.spec;
        let name = spec.name.clone().unwrap_or_default();
        let queue = match self.broker.registry.find(&name).await {
            Err(refusal) if refusal.is_not_found() => {
                self.broker.access.check_admin(context, &name)?;
                match self.queues.create_declared(&spec).await {
                    Err(refusal) if refusal.code == TErrorCode::EXISTS && self.broker.registry.find(&name).await.is_ok() => {}
                    created => return created,
                }
                self.broker.registry.find(&name).await?
            }
            found => found?,
        };
        let name = queue.name.as_str();
        let record = queue.record().0;
        let (changes, mut warnings) = declared_changes(name, &record, &spec).map_err(Refusal::invalid)?;
        if changes.ttl_seconds.is_some() || changes.dedup_window_ms.is_some() {
            match self.check_user(context, name) {
                Ok(()) => self.alter.apply_declared(context, &queue, changes).await?,
                Err(denial) => {
                    warnings.push(format!("queue {name} keeps its settings until `hqueue alter` changes them: {denial}"))
                }
            }
        }
        // A failure must not keep a worker from starting, because finishing jobs is what frees a full disk.
        if is_spec_for_jobs(&spec)
            && !record.is_for_jobs()
            && self.check_user(context, name).is_ok()
            && let Err(refusal) = self.alter.mark_for_jobs(context, &queue).await
        {
            warnings.push(format!("queue {name} may not keep jobs past its TTL until it has a worker: {refusal}"));
        }
        Ok(warnings)
    }

    /// Fails unless the caller may produce, or consume as a worker.
    fn check_user(&self, context: RequestContext, queue: &str) -> Result<(), Refusal> {
        let access = &self.broker.access;
        let is_worker =
            WORKER_SUBSCRIBERS.iter().any(|name| access.check_subscriber(context, Action::Consume, queue, name).is_ok());
        if is_worker { Ok(()) } else { access.check_producer(context, queue) }
    }
}
