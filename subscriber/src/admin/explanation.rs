//! What became of a message.

use bytes::Bytes;
use hqueue_protocol::generated::{TCallDetails, TExplanation, TMessageID, TMessageStanding};
use hqueue_protocol::id::MessageId;

use super::{JobState, text};
use crate::error::Error;

/// The storage and delivery status of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    pub queue: String,
    pub partition: i16,
    pub id: MessageId,
    /// `stored`; `never`: no message had this id; `expired`, `truncated`, `dropped`, `damaged`; `gone`: one of these, or never.
    /// Later versions may have more.
    pub state: String,
    /// A human-readable summary.
    pub text: String,
    /// `None` if the message is not stored.
    pub topic: Option<Bytes>,
    /// Sorted by name.
    pub subscriptions: Vec<MessageStanding>,
}

/// The status of a delayed put.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DelayedExplanation {
    /// `delayed`: the put is pending; `cancelled`: it was cancelled or replaced; `unknown`: the queue has no record of it;
    /// or the [state](Explanation::state) of its message.
    pub state: String,
    /// A human-readable summary.
    pub text: String,
    /// When a pending put is due, in milliseconds since 1970 UTC.
    pub deliver_at_ms: Option<i64>,
    /// The status of the message, once the put has been released.
    pub message: Option<Explanation>,
    /// The state that [`Queue::status`](crate::Queue::status) reports.
    pub outcome: JobState,
    /// One word that says more about the outcome.
    pub outcome_reason: Option<String>,
}

/// The delivery status of a message for one subscription.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MessageStanding {
    pub subscriber: String,
    /// `delivered`, `in_flight`, `waiting`, `filtered`, `dead_lettered`, `redriven`, `letter_gone`, `passed_over`, `below_checkpoint`,
    /// `before_start`, `not_read`, `expired`, `truncated`, `dropped`, `damaged`; `idl/hqueue.thrift` says what they mean. Later versions may
    /// have more.
    pub state: String,
    /// Why the message is waiting, or `None` if it is not.
    pub reason: Option<String>,
    /// A human-readable summary.
    pub text: String,
    /// When it entered this state, in RFC 3339.
    pub time: Option<String>,
    /// `host:port`.
    pub endpoint: Option<String>,
    /// The number of attempts, including a call in flight.
    pub attempts: Option<i32>,
    pub last_error: Option<String>,
    /// The oldest message that it is waiting for.
    pub behind: Option<MessageId>,
    /// An upper bound on the matching messages ahead of it.
    pub ahead: Option<i64>,
    /// The longest expected wait until the next attempt, in milliseconds.
    pub wait_ms: Option<i64>,
    /// Its id in the dead-letter queue.
    pub letter: Option<MessageId>,
    /// The most recent calls that included it, oldest first. Limited to those that the broker still has.
    pub calls: Vec<CallDetails>,
}

/// A call that carried a message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallDetails {
    /// When it ended, RFC 3339.
    pub time: String,
    /// `host:port`.
    pub endpoint: String,
    /// The attempt number. A call that did not count as an attempt repeats the previous number.
    pub attempt: i32,
    /// The call's result for this message.
    pub result: String,
}

impl Explanation {
    pub(super) fn read(read: TExplanation) -> Result<Self, Error> {
        let standings = read.subscriptions.unwrap_or_default().into_iter().map(MessageStanding::read);
        Ok(Self {
            queue: text(read.queue_name),
            partition: read.partition.unwrap_or_default(),
            id: read.id.and_then(id).ok_or_else(|| Error::bad_reply("an explanation", "it names no message"))?,
            state: read.state.unwrap_or_default(),
            text: read.text.unwrap_or_default(),
            topic: read.topic.map(Bytes::from),
            subscriptions: standings.collect(),
        })
    }
}

impl DelayedExplanation {
    pub(super) fn read(read: TExplanation) -> Result<Self, Error> {
        Ok(Self {
            state: read.state.clone().unwrap_or_default(),
            text: read.text.clone().unwrap_or_default(),
            deliver_at_ms: read.deliver_at_ms,
            outcome: read.outcome.as_deref().map(JobState::read).unwrap_or_default(),
            outcome_reason: read.outcome_reason.clone(),
            message: read.id.is_some().then(|| Explanation::read(read)).transpose()?,
        })
    }
}

impl MessageStanding {
    fn read(read: TMessageStanding) -> Self {
        Self {
            subscriber: text(read.subscriber),
            state: read.state.unwrap_or_default(),
            reason: read.reason,
            text: read.text.unwrap_or_default(),
            time: read.time,
            endpoint: read.endpoint,
            attempts: read.attempts,
            last_error: read.last_error,
            behind: read.behind.and_then(id),
            ahead: read.ahead,
            wait_ms: read.wait_ms,
            letter: read.letter_i_d.and_then(id),
            calls: read.calls.unwrap_or_default().into_iter().map(CallDetails::from).collect(),
        }
    }
}

impl From<TCallDetails> for CallDetails {
    fn from(read: TCallDetails) -> Self {
        Self {
            time: read.time.unwrap_or_default(),
            endpoint: read.endpoint.unwrap_or_default(),
            attempt: read.attempt.unwrap_or_default(),
            result: read.result.unwrap_or_default(),
        }
    }
}

fn id(read: TMessageID) -> Option<MessageId> {
    Some(MessageId::new(read.timestamp?, read.sequence_i_d?))
}
