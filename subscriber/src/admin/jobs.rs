//! Commands that stop jobs, or run one now.

use hqueue_protocol::generated::{TInterrupted, TMessageID};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc;

use super::Admin;
use super::waiting::EndedWaits;
use crate::error::Error;

/// The messages that [`Admin::interrupt`] applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum InterruptTarget<'a> {
    /// One message, by its partition and id.
    Message(i16, MessageId),
    /// All unfinished messages that a key has now, in every partition. Requires key ordering.
    Key(&'a [u8]),
}

/// The result of [`Admin::interrupt`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Interrupted {
    /// The messages that become dead letters. It is 0 if they finished first.
    pub messages: u64,
    /// How many of them were running.
    pub running: u64,
    /// How many of them are not stored as dead letters yet. The brokers go on with those, also after a restart.
    pub remaining: u64,
}

impl Admin {
    /// Dead-letters running or waiting messages, and cancels their handlers.
    pub async fn interrupt(&self, queue: &str, subscriber: &str, target: InterruptTarget<'_>) -> Result<Interrupted, Error> {
        self.call_interrupt(queue.into(), subscriber.into(), target, false).await
    }

    /// Counts the messages that [`interrupt`](Self::interrupt) would dead-letter. Changes nothing.
    pub async fn plan_interrupt(&self, queue: &str, subscriber: &str, target: InterruptTarget<'_>) -> Result<Interrupted, Error> {
        self.call_interrupt(queue.into(), subscriber.into(), target, true).await
    }

    /// Ends the wait of one message, but not a pause.
    pub async fn resume_message(
        &self,
        queue: &str,
        subscriber: &str,
        partition: i16,
        id: MessageId,
    ) -> Result<EndedWaits, Error> {
        let id = TMessageID::new(id.timestamp, id.sequence);
        let args = rpc::ResumeMessageArgs { queue_name: queue.into(), subscriber: subscriber.into(), partition, id };
        Ok(EndedWaits::read(&self.call::<rpc::ResumeMessage>(&args).await?))
    }

    /// Returns whether the job is cancelled now.
    pub(crate) async fn cancel_job(&self, queue: &str, job_id: &str, subscriber: &str) -> Result<bool, Error> {
        let args = rpc::CancelJobArgs { queue_name: queue.into(), job_id: job_id.to_owned(), subscriber: subscriber.into() };
        Ok(self.call::<rpc::CancelJob>(&args).await?.applied == Some(true))
    }

    async fn call_interrupt(
        &self,
        queue_name: Vec<u8>,
        subscriber: Vec<u8>,
        target: InterruptTarget<'_>,
        dry_run: bool,
    ) -> Result<Interrupted, Error> {
        let TInterrupted { messages, running, remaining } = match target {
            InterruptTarget::Message(partition, id) => {
                let id = TMessageID::new(id.timestamp, id.sequence);
                let args = rpc::InterruptMessageArgs { queue_name, subscriber, partition, id, dry_run };
                self.call::<rpc::InterruptMessage>(&args).await?
            }
            InterruptTarget::Key(key) => {
                let args = rpc::InterruptKeyArgs { queue_name, subscriber, key: key.into(), dry_run };
                self.call::<rpc::InterruptKey>(&args).await?
            }
        };
        let count = |count: Option<i64>| u64::try_from(count.unwrap_or_default()).unwrap_or_default();
        Ok(Interrupted { messages: count(messages), running: count(running), remaining: count(remaining) })
    }
}
