//! Commands that keep a subscriber's waiting messages, or report what they do to them.

use hqueue_protocol::generated::{TEndedWaits, TSkippedMessages};
use hqueue_protocol::position::Position;
use hqueue_protocol::rpc;

use super::{Admin, SubscriberChanges};
use crate::error::{Error, ErrorCode};
use crate::subscriber::position_text;

/// The unfinished messages that a seek or a change of the filter skips.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SkippedMessages {
    pub messages: i64,
    /// False if not all of them could be counted. A broker before 0.1.4 counts none.
    pub is_exact: bool,
    /// A sentence that says how to get them back.
    pub warning: Option<String>,
}

/// The result of [`Admin::end_waits`] and [`Admin::resume_key`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EndedWaits {
    pub waits: i64,
    /// False if there may have been more. A broker before 0.1.4 counts none.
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
    /// Ends a pause. Due times and attempt counts stay as they are. Requires a broker of version 0.1.4 or later.
    pub async fn unpause_subscriber(&self, queue: &str, subscriber: &str) -> Result<(), Error> {
        let args = rpc::UnpauseSubscriberArgs { queue_name: queue.into(), subscriber: subscriber.into() };
        self.call_if_supported::<rpc::UnpauseSubscriber>(&args).await?.ok_or_else(|| too_old("end a pause except with resume"))
    }

    /// Stops pushing the messages of these topics. They wait, and so do the messages that are ordered after them. Requires brokers
    /// of version 0.1.4 or later.
    pub async fn pause_topics(&self, queue: &str, subscriber: &str, topics: &[impl AsRef<[u8]> + Sync]) -> Result<(), Error> {
        let topics = topics.iter().map(|topic| topic.as_ref().to_vec()).collect();
        let args = rpc::PauseTopicsArgs { queue_name: queue.into(), subscriber: subscriber.into(), topics };
        self.call_if_supported::<rpc::PauseTopics>(&args).await?.ok_or_else(|| too_old("pause a single topic"))
    }

    /// Ends the pause of these topics, which no other method does. Topics that are not paused are ignored.
    pub async fn unpause_topics(&self, queue: &str, subscriber: &str, topics: &[impl AsRef<[u8]> + Sync]) -> Result<(), Error> {
        let topics = topics.iter().map(|topic| topic.as_ref().to_vec()).collect();
        let args = rpc::UnpauseTopicsArgs { queue_name: queue.into(), subscriber: subscriber.into(), topics };
        self.call_if_supported::<rpc::UnpauseTopics>(&args).await?.ok_or_else(|| too_old("unpause a single topic"))
    }

    /// Like [`resume_subscriber`](Self::resume_subscriber), and counts the waits that it ends.
    pub async fn end_waits(&self, queue: &str, subscriber: &str) -> Result<EndedWaits, Error> {
        let args = rpc::EndWaitsArgs { queue_name: queue.into(), subscriber: subscriber.into() };
        match self.call_if_supported::<rpc::EndWaits>(&args).await? {
            Some(ended) => Ok(EndedWaits::read(&ended)),
            None => self.resume_subscriber(queue, subscriber).await.map(|()| EndedWaits::default()),
        }
    }

    /// Ends the wait of one key, but not a pause. Requires key ordering, and brokers of version 0.1.4 or later.
    pub async fn resume_key(&self, queue: &str, subscriber: &str, key: &[u8]) -> Result<EndedWaits, Error> {
        let args = rpc::ResumeKeyArgs { queue_name: queue.into(), subscriber: subscriber.into(), key: key.into() };
        let ended = self.call_if_supported::<rpc::ResumeKey>(&args).await?;
        ended.as_ref().map(EndedWaits::read).ok_or_else(|| too_old("resume a single key"))
    }

    /// Like [`seek_subscriber`](Self::seek_subscriber), and counts the unfinished messages that it skips.
    pub async fn move_subscriber(
        &self,
        queue: &str,
        subscriber: &str,
        position: Position,
        partitions: &[i16],
    ) -> Result<SkippedMessages, Error> {
        match self.call_if_supported::<rpc::MoveSubscriber>(&move_args(queue, subscriber, position, partitions)).await? {
            Some(skipped) => Ok(SkippedMessages::read(skipped)),
            None => self.seek_subscriber(queue, subscriber, position, partitions).await.map(|()| SkippedMessages::default()),
        }
    }

    /// Delivers the messages from a position on again, and leaves those before it as they are, finished or waiting. Empty
    /// `partitions` means all. Requires brokers of version 0.1.4 or later.
    pub async fn replay_subscriber(
        &self,
        queue: &str,
        subscriber: &str,
        from: Position,
        partitions: &[i16],
    ) -> Result<(), Error> {
        let args = rpc::MoveSubscriberArgs { keep_waiting: true, ..move_args(queue, subscriber, from, partitions) };
        self.call_if_supported::<rpc::MoveSubscriber>(&args)
            .await?
            .map(drop)
            .ok_or_else(|| too_old("keep waiting messages in a seek"))
    }

    /// Like [`update_subscriber`](Self::update_subscriber), and counts the unfinished messages that the new filter skips.
    pub async fn change_subscriber(
        &self,
        queue: &str,
        subscriber: &str,
        changes: &SubscriberChanges,
    ) -> Result<SkippedMessages, Error> {
        let args = change_args(queue, subscriber, changes);
        let keeps_filter = args.changes.topics.is_none() && args.changes.filter.is_none();
        if !keeps_filter && let Some(skipped) = self.call_if_supported::<rpc::ChangeSubscriber>(&args).await? {
            return Ok(SkippedMessages::read(skipped));
        }
        self.update_subscriber(queue, subscriber, changes).await?;
        Ok(SkippedMessages { is_exact: keeps_filter, ..SkippedMessages::default() })
    }

    /// Validates the changes and counts what they would skip. Changes nothing. Requires a broker of version 0.1.4 or later.
    pub async fn plan_change_subscriber(
        &self,
        queue: &str,
        subscriber: &str,
        changes: &SubscriberChanges,
    ) -> Result<SkippedMessages, Error> {
        let args = rpc::ChangeSubscriberArgs { dry_run: true, ..change_args(queue, subscriber, changes) };
        let skipped = self.call_if_supported::<rpc::ChangeSubscriber>(&args).await?;
        skipped.map(SkippedMessages::read).ok_or_else(|| too_old("preview a change of a subscriber"))
    }

    /// Like [`call`](Self::call), but returns `None` if the broker is too old to have the method.
    #[doc(hidden)]
    pub async fn call_if_supported<M: rpc::Method>(&self, args: &M::Args) -> Result<Option<M::Success>, Error> {
        match self.client.call::<M>(args).await {
            Err(error) if error.is_unknown_method() => Ok(None),
            result => Ok(Some(result?)),
        }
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

pub(super) fn too_old(action: &str) -> Error {
    Error::Refused { code: ErrorCode::WrongState, message: format!("the broker cannot {action}; upgrade it") }
}
