//! Commands that keep a subscriber's waiting messages, or report what they do to them.

use hqueue_protocol::generated::{TEndedWaits, TSkippedMessages};
use hqueue_protocol::position::Position;
use hqueue_protocol::rpc;

use super::{Admin, SubscriberChanges};
use crate::error::Error;
use crate::subscriber::position_text;

/// The unfinished messages that a seek or a change of the filter skips.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SkippedMessages {
    pub messages: i64,
    /// False if not all of them could be counted.
    pub is_exact: bool,
    /// A sentence that says how to get them back.
    pub warning: Option<String>,
}

/// The result of [`Admin::resume_subscriber`] and [`Admin::resume_key`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EndedWaits {
    pub waits: i64,
    /// False if there may have been more.
    pub is_exact: bool,
}

impl SkippedMessages {
    fn read(TSkippedMessages { messages, exact, warning }: TSkippedMessages) -> Self {
        Self { messages: messages.unwrap_or_default(), is_exact: exact.unwrap_or_default(), warning }
    }
}

impl EndedWaits {
    pub(super) fn read(ended: &TEndedWaits) -> Self {
        Self { waits: ended.waits.unwrap_or_default(), is_exact: ended.exact.unwrap_or_default() }
    }
}

impl Admin {
    /// Ends a pause. Due times and attempt counts stay as they are.
    pub async fn unpause_subscriber(&self, queue: &str, subscriber: &str) -> Result<(), Error> {
        let args = rpc::UnpauseSubscriberArgs { queue_name: queue.into(), subscriber: subscriber.into() };
        self.call::<rpc::UnpauseSubscriber>(&args).await
    }

    /// Stops pushing the messages of these topics. They wait, and so do the messages that are ordered after them.
    pub async fn pause_topics(&self, queue: &str, subscriber: &str, topics: &[impl AsRef<[u8]> + Sync]) -> Result<(), Error> {
        let topics = topics.iter().map(|topic| topic.as_ref().to_vec()).collect();
        let args = rpc::PauseTopicsArgs { queue_name: queue.into(), subscriber: subscriber.into(), topics };
        self.call::<rpc::PauseTopics>(&args).await
    }

    /// Ends the pause of these topics, which no other method does. Topics that are not paused are ignored.
    pub async fn unpause_topics(&self, queue: &str, subscriber: &str, topics: &[impl AsRef<[u8]> + Sync]) -> Result<(), Error> {
        let topics = topics.iter().map(|topic| topic.as_ref().to_vec()).collect();
        let args = rpc::UnpauseTopicsArgs { queue_name: queue.into(), subscriber: subscriber.into(), topics };
        self.call::<rpc::UnpauseTopics>(&args).await
    }

    /// Ends a pause and every wait, and retries failed messages with their attempt counts reset. Counts the waits that it ends.
    pub async fn resume_subscriber(&self, queue: &str, subscriber: &str) -> Result<EndedWaits, Error> {
        let args = rpc::EndWaitsArgs { queue_name: queue.into(), subscriber: subscriber.into() };
        Ok(EndedWaits::read(&self.call::<rpc::EndWaits>(&args).await?))
    }

    /// Ends the wait of one key, but not a pause. Requires key ordering.
    pub async fn resume_key(&self, queue: &str, subscriber: &str, key: &[u8]) -> Result<EndedWaits, Error> {
        let args = rpc::ResumeKeyArgs { queue_name: queue.into(), subscriber: subscriber.into(), key: key.into() };
        Ok(EndedWaits::read(&self.call::<rpc::ResumeKey>(&args).await?))
    }

    /// Like [`replay_subscriber`](Self::replay_subscriber), except that [`Position::Latest`] skips the unfinished messages and counts
    /// them.
    pub async fn seek_subscriber(
        &self,
        queue: &str,
        subscriber: &str,
        position: Position,
        partitions: &[i16],
    ) -> Result<SkippedMessages, Error> {
        let keep_waiting = position.keeps_waiting();
        let args = rpc::MoveSubscriberArgs { keep_waiting, ..move_args(queue, subscriber, position, partitions) };
        self.call::<rpc::MoveSubscriber>(&args).await.map(SkippedMessages::read)
    }

    /// Moves a subscriber, forward or back, so that its next message is the first at or after the position. Skips and counts the
    /// unfinished messages before it. Empty `partitions` means all.
    pub async fn seek_subscriber_discarding(
        &self,
        queue: &str,
        subscriber: &str,
        position: Position,
        partitions: &[i16],
    ) -> Result<SkippedMessages, Error> {
        self.call::<rpc::MoveSubscriber>(&move_args(queue, subscriber, position, partitions)).await.map(SkippedMessages::read)
    }

    /// Delivers the messages from a position on again, and leaves those before it as they are, finished or waiting. Empty
    /// `partitions` means all.
    pub async fn replay_subscriber(
        &self,
        queue: &str,
        subscriber: &str,
        from: Position,
        partitions: &[i16],
    ) -> Result<(), Error> {
        let args = rpc::MoveSubscriberArgs { keep_waiting: true, ..move_args(queue, subscriber, from, partitions) };
        self.call::<rpc::MoveSubscriber>(&args).await.map(drop)
    }

    /// Changes a running subscriber's addresses, topics, secrets and options together, and counts the unfinished messages that the
    /// new filter skips. Its checkpoints are kept. Everything is validated before anything is changed.
    pub async fn change_subscriber(
        &self,
        queue: &str,
        subscriber: &str,
        changes: &SubscriberChanges,
    ) -> Result<SkippedMessages, Error> {
        self.call::<rpc::ChangeSubscriber>(&change_args(queue, subscriber, changes)).await.map(SkippedMessages::read)
    }

    /// Validates the changes and counts what they would skip. Changes nothing.
    pub async fn plan_change_subscriber(
        &self,
        queue: &str,
        subscriber: &str,
        changes: &SubscriberChanges,
    ) -> Result<SkippedMessages, Error> {
        let args = rpc::ChangeSubscriberArgs { dry_run: true, ..change_args(queue, subscriber, changes) };
        self.call::<rpc::ChangeSubscriber>(&args).await.map(SkippedMessages::read)
    }
}

fn move_args(queue: &str, subscriber: &str, position: Position, partitions: &[i16]) -> rpc::MoveSubscriberArgs {
    rpc::MoveSubscriberArgs {
        queue_name: queue.into(),
        subscriber: subscriber.into(),
        position: position_text(position),
        partitions: partitions.to_vec(),
        keep_waiting: false,
    }
}

fn change_args(queue: &str, subscriber: &str, changes: &SubscriberChanges) -> rpc::ChangeSubscriberArgs {
    rpc::ChangeSubscriberArgs {
        queue_name: queue.into(),
        subscriber: subscriber.into(),
        changes: changes.to_wire(),
        dry_run: false,
    }
}
