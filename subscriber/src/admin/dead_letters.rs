//! Commands that create and redrive dead letters.

use hqueue_protocol::generated::{TDeadLetterID, TMessageID};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc::{
    ContinueRedrive, ContinueRedriveArgs, RedriveDeadLetters, RedriveDeadLettersArgs, SkipKey, SkipKeyArgs, SkipMessage,
    SkipMessageArgs,
};

use super::Admin;
use crate::error::Error;

/// The totals of a redrive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedriveReport {
    /// Dead letters that the subscriber accepted. They are removed.
    pub accepted: u64,
    /// Dead letters that failed again, or whose partition is offline. They are kept.
    pub failed: u64,
    /// Why the redrive stopped early, or why one of the dead letters failed.
    pub error: Option<String>,
}

/// The result of [`Admin::skip_key`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SkippedKey {
    /// The unfinished messages that the key had.
    pub messages: u64,
    /// How many of them are not stored as dead letters yet. The brokers go on with those, also after a restart.
    pub remaining: u64,
}

impl Admin {
    /// Pushes each dead letter to its subscriber once more, and removes those that it accepts. Empty `ids` means all. `progress` gets
    /// the totals every few seconds.
    pub async fn redrive(
        &self,
        queue: &str,
        subscriber: &str,
        ids: &[(i16, MessageId)],
        mut progress: impl FnMut(&RedriveReport) + Send,
    ) -> Result<RedriveReport, Error> {
        let (mut report, mut resume_id) = (RedriveReport::default(), None);
        loop {
            let (queue_name, subscriber, ids) = (queue.into(), subscriber.into(), letter_ids(ids));
            let step = match resume_id {
                None => self.call::<RedriveDeadLetters>(&RedriveDeadLettersArgs { queue_name, subscriber, ids }).await?,
                Some(resume_id) => {
                    self.call::<ContinueRedrive>(&ContinueRedriveArgs { queue_name, subscriber, ids, resume_id }).await?
                }
            };
            report.accepted += u64::try_from(step.accepted.unwrap_or_default()).unwrap_or_default();
            report.failed += u64::try_from(step.failed.unwrap_or_default()).unwrap_or_default();
            report.error = step.error.or(report.error);
            progress(&report);
            resume_id = step.resume_i_d;
            if resume_id.is_none() {
                return Ok(report);
            }
        }
    }

    /// Dead-letters the oldest message of a partition that has failed or is waiting for a retry, and returns its id. With `expected`,
    /// no other message is skipped, so the call is safe to repeat. Fails with the code `WrongState` if nothing was skipped.
    pub async fn skip_message(
        &self,
        queue: &str,
        subscriber: &str,
        partition: i16,
        expected: Option<MessageId>,
    ) -> Result<MessageId, Error> {
        self.skip(queue, subscriber, partition, expected, false).await
    }

    /// Returns the id of the message that [`skip_message`](Self::skip_message) would dead-letter. Changes nothing.
    pub async fn plan_skip(&self, queue: &str, subscriber: &str, partition: i16) -> Result<MessageId, Error> {
        self.skip(queue, subscriber, partition, None, true).await
    }

    /// Dead-letters all unfinished messages that a key has now, in every partition. Its later messages are delivered as usual. Fails with
    /// the code `WrongState` unless the subscriber has key ordering.
    pub async fn skip_key(&self, queue: &str, subscriber: &str, key: &[u8]) -> Result<SkippedKey, Error> {
        self.call_skip_key(queue, subscriber, key, false).await
    }

    /// Counts the messages that [`skip_key`](Self::skip_key) would dead-letter. Changes nothing.
    pub async fn plan_skip_key(&self, queue: &str, subscriber: &str, key: &[u8]) -> Result<u64, Error> {
        Ok(self.call_skip_key(queue, subscriber, key, true).await?.messages)
    }

    async fn call_skip_key(&self, queue: &str, subscriber: &str, key: &[u8], dry_run: bool) -> Result<SkippedKey, Error> {
        let args = SkipKeyArgs { queue_name: queue.into(), subscriber: subscriber.into(), key: key.into(), dry_run };
        let skipped = self.call::<SkipKey>(&args).await?;
        let count = |count: Option<i64>| u64::try_from(count.unwrap_or_default()).unwrap_or_default();
        Ok(SkippedKey { messages: count(skipped.messages), remaining: count(skipped.remaining) })
    }

    async fn skip(
        &self,
        queue: &str,
        subscriber: &str,
        partition: i16,
        expected: Option<MessageId>,
        dry_run: bool,
    ) -> Result<MessageId, Error> {
        let expected_id = expected.map(|id| id.to_string()).unwrap_or_default();
        let args = SkipMessageArgs { queue_name: queue.into(), subscriber: subscriber.into(), partition, expected_id, dry_run };
        let id = self.call::<SkipMessage>(&args).await?;
        Ok(MessageId::new(id.timestamp.unwrap_or_default(), id.sequence_i_d.unwrap_or_default()))
    }
}

pub(super) fn letter_ids(ids: &[(i16, MessageId)]) -> Vec<TDeadLetterID> {
    let id = |id: &MessageId| TMessageID { timestamp: Some(id.timestamp), sequence_i_d: Some(id.sequence) };
    ids.iter().map(|(partition, at)| TDeadLetterID { partition: Some(*partition), id: Some(id(at)) }).collect()
}
