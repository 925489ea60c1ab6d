//! The inputs and outputs of the state machine.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::{Checkpoint, Progress, SubscriptionConfig};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{StoredMessage, StoredSlice};
use hqueue_storage::delayed::Row;

use crate::call::{CallId, Capacity, Reply, Request};
use crate::choose::adoption::Unadopted;
use crate::chunk::Chunk;
use crate::ending::{How, LogStart};
use crate::endpoints::EndpointIds;
use crate::fail::Letter;
use crate::fail::skips::Swept;
use crate::lanes::{Parallelism, Selection, Stop};
use crate::record::{Census, Damaged, Occasion, Query, RecordWrite, Token};
use crate::redrive::RetryOffer;
use crate::takeover::{Applied, ClaimEvent, HoldEvent, Recovery};
use crate::tasks::{Recipient, Roster, TaskPolicy, TopicId};
use crate::upkeep::Rows;

/// Where delivery begins.
#[derive(Clone, Debug)]
pub struct Start {
    pub checkpoint: Checkpoint,
    pub progress: Progress,
    /// The newest id of the log, if there are messages after the checkpoint.
    pub last: Option<MessageId>,
    /// The fingerprint of the filter.
    pub filter: u64,
    /// The time of the latest `resume`, or 0. A record with an earlier one has missed it.
    pub last_resume: i64,
    /// False for subscribers of a dead-letter queue.
    pub can_dead_letter: bool,
    pub parallelism: Parallelism,
    pub endpoints: EndpointIds,
    pub seed: u64,
}

/// What has happened. `wall_ms` is always the time since 1970.
#[derive(Clone, Debug)]
pub enum Event<'a> {
    /// Time has passed. Everything but the bodies may now take this much memory.
    Tick {
        memory: usize,
    },
    /// The periodic visit, at which the record follows the wall clock and an idle subscriber frees its memory.
    Review {
        wall_ms: i64,
    },
    /// Message bodies have to be dropped to free memory.
    Evict,

    /// The result of [`Action::Read`].
    Read(Chunk),
    /// The result of [`Action::Reload`], whose range began at `from`.
    Reloaded {
        from: MessageId,
        chunk: Chunk,
    },
    /// The result of [`Action::Regroup`], whose range began at `from`.
    Regrouped {
        from: MessageId,
        chunk: Chunk,
    },
    /// The result of [`Action::Search`].
    Searched(Chunk),
    /// The oldest messages of the log are gone.
    Removed(LogStart),
    /// A seek or a new filter has passed this many messages that were never read, and that only the log could count.
    Bypassed(How, u64),
    /// The unfinished messages below this id are too old, and become dead letters unless a call in flight consumes them.
    GiveUp(MessageId),
    /// Those of them below this id are about to expire, so they cannot wait for a running job that is ordered before them.
    Expiring(MessageId),
    /// The running number of the message after the read position has changed.
    Renumbered(Option<u64>),

    /// The result of [`Action::Send`]. `time_left` is what remains of the TTL of the call's first message.
    Completed {
        call: CallId,
        reply: Reply,
        error: &'a str,
        time_left: Duration,
        /// The policy that the endpoint has for that message.
        task: TaskPolicy,
    },
    /// The first `count` messages of a call were consumed. The call completes with the rest, of which there is at least one.
    Acknowledged {
        call: CallId,
        count: u32,
    },
    /// The first `count` jobs of a call that [has unique ones](Request::has_unique) have certainly run to their end, and the partition
    /// ended at `stored_to` before it was sent. This comes just before the event that finishes them.
    Succeeded {
        call: CallId,
        count: u32,
        stored_to: MessageId,
    },
    /// A call continues with its first `count` messages. A worker has given the others back.
    Kept {
        call: CallId,
        count: u32,
    },
    /// A call takes so much longer than usual that its endpoint may open another connection.
    Late(CallId),
    /// The endpoints or their partitions have changed.
    EndpointsChanged {
        current: EndpointIds,
        /// An endpoint was removed, or was replaced by another one at the same address.
        has_removed: bool,
    },
    /// The paused topics or the workers' tasks have changed. With `None`, every topic can be sent.
    Roster(Option<Arc<Roster>>),
    /// The partition has moved to a healthier endpoint.
    Rerouted,
    /// A message was consumed, on any broker, after a call of this partition had failed. With a task, both were of that task.
    Recovered(Option<TopicId>),

    /// Something has changed about the jobs that can outlast a call.
    Hold(HoldEvent<'a>),
    Claim(ClaimEvent<'a>),

    /// The result of one query of [`Action::Scan`].
    Scanned {
        query: &'a Query,
        rows: &'a [Row],
        wall_ms: i64,
    },
    /// The result of [`Action::Write`].
    Written {
        token: Token,
        occasion: Occasion,
        is_stored: bool,
    },
    /// The record was deleted or replaced. If memory has all of it, a new one is written.
    RecordLost,
    RecordDamaged,
    /// A checkpoint at this id is durable.
    CheckpointStored(MessageId),

    /// One letter of [`Action::StoreLetters`] is stored.
    DeadLettered(MessageId),
    /// One cannot be stored, because its message no longer exists.
    LetterMissed(MessageId),
    /// One is not stored, because its message, which has this topic, is cancelled.
    LetterCancelled(MessageId, TopicId),
    /// Dead letters cannot be stored at the moment, so later messages stop waiting for them.
    DeadLettersDelayed,
    /// The result of [`Action::RemoveLetters`].
    LettersRemoved(&'a [MessageId]),
    /// A command wants these dead letters or finished messages sent once more, and repeats this until they have results. If a `refusal`
    /// says why the subscriber cannot be called, that is their result.
    Offered {
        slice: StoredSlice,
        are_letters: bool,
        refusal: Option<&'a str>,
    },
    /// The same for one attempt of each of these dead letters, which are being retried.
    RetriesOffered(&'a [RetryOffer]),
    /// The retries of these messages were cancelled. Those that are in calls may still succeed. With `interrupts`, the caller cancels
    /// those calls.
    RetriesWithdrawn {
        ids: &'a [MessageId],
        interrupts: bool,
    },
    /// The offered messages that are not in a call are given up for this reason.
    OffersRefused(&'a str),
    /// The command has the results of these messages.
    ResultsTaken(&'a [MessageId]),

    /// The checkpoint was moved. Calls in flight no longer affect it. The census names the messages that are only in the record, which
    /// must have been neither written nor loaded since.
    Seek(Checkpoint, Option<&'a Census>),
    /// Everything after this position is delivered again, and what is before it stays as it is. The phase has to
    /// [use the record](crate::Phase::uses_record).
    Replay(Checkpoint),
    /// The filter has this fingerprint now, or the queue was truncated. With `may_exclude`, some messages that were read may no longer
    /// be stored or wanted.
    Rescan {
        filter: u64,
        may_exclude: bool,
    },
    Reconfigured(&'a SubscriptionConfig, Parallelism),
    /// The time between two messages of a key has changed.
    KeyInterval(Option<Duration>),
    /// An operator asked at this time to retry everything from the first attempt.
    Resume(i64),
    /// The same for one message.
    ResumeMessage(MessageId),
    /// The first message of a lane becomes a dead letter, unless a call in flight consumes it.
    Skip(MessageId),
    /// The same for any one message, as far as its [whereabouts](crate::Whereabouts) allow. The caller cancels its call.
    Interrupt(&'a StoredMessage<'a>),
    /// None of these jobs is sent from now on. They become dead letters, which [`Demand::Sweep`] speeds up.
    SkipSelected(Selection),
    /// The same, but they end without dead letters.
    CancelSelected(Selection),
    /// A search has found no job that these selections still cover.
    SkipsCompleted {
        skips: &'a [Selection],
        cancels: &'a [Selection],
    },
    /// This job is not sent from now on. It ends in this way, unless a call in flight consumes it.
    Stop(MessageId, Stop),
    /// These skipped or cancelled jobs had ended before the latest write of the record began, and have not been replayed since.
    StopsRecorded(&'a [MessageId]),
    /// While this is on, even quiet lanes are evicted to make room for further messages.
    ReadToEnd(bool),
}

/// What the caller could do now. `can_read` means that the partition may have unread messages.
#[derive(Clone, Copy, Debug)]
pub enum Demand<'a> {
    /// Complete the [bid](crate::Delivery::bid), by reading new messages and finding out the tasks of ready lanes. This gives
    /// [`Action::Read`] or [`Action::Reload`] until it is done.
    Look { capacity: Capacity, can_read: bool },
    /// Use a free connection. This gives [`Action::Send`], or one of the steps before it: [`Action::Read`], [`Action::Reload`],
    /// [`Action::Search`] or [`Action::Again`].
    Call { capacity: Capacity, can_read: bool, recipient: Recipient<'a> },
    /// Continue the open claim. This gives [`Action::Read`], [`Action::Scan`], [`Action::Fetch`], [`Action::FindLetter`],
    /// [`Action::Applied`] or [`Action::Again`] until it ends. A job ends in an [`Action::Send`] without bodies, and results end without
    /// an action. Either can end in [`Action::Refuse`].
    Claim { can_read: bool },
    /// End the hold. This gives [`Action::Recover`].
    Recovery,
    /// Read without a connection. This gives [`Action::Read`] or [`Action::Regroup`].
    ReadAhead { can_read: bool },
    /// Read the messages that have been given up unread. This gives [`Action::Read`].
    GivenUp,
    /// Load from the record. This gives [`Action::Scan`].
    Scan(Rows<'a>),
    /// Store the record. This gives [`Action::Write`]. No scan may be running, since its rows could be older than what is evicted.
    Write { occasion: Occasion, subscriber: &'a str, wall_ms: i64 },
    /// Store up to this many dead letters. This gives [`Action::StoreLetters`].
    Letters(usize),
    /// Condemn or end these skipped or cancelled jobs, whose lanes have been [loaded](Rows::Holding). This gives [`Action::Swept`].
    Sweep(&'a [StoredMessage<'a>]),
    /// Remove the letters that were redriven and accepted. This gives [`Action::RemoveLetters`].
    Removals,
}

/// A reason to make a [`Demand`].
#[derive(Clone, Copy, Debug)]
pub enum Need {
    Call {
        can_read: bool,
    },
    ReadAhead {
        can_read: bool,
    },
    GivenUp,
    Recovery,
    /// A scan of [`Rows::Needed`].
    Scan,
    /// The same, and new messages wait for it.
    Lookup,
    /// A restart would lose something that the checkpoint cannot hold.
    Write,
    /// A write on [`Occasion::Memory`].
    Eviction,
    Letters,
    Removals,
}

#[derive(Debug)]
pub enum Action {
    /// Read up to this many new messages.
    Read(u32),
    /// Read earlier messages again for their bodies, up to this many bytes.
    Reload(RangeInclusive<MessageId>, usize),
    /// Read earlier messages again for their keys.
    Regroup(RangeInclusive<MessageId>),
    /// Read this one message.
    Fetch(MessageId),
    /// Find out whether this message has a dead letter.
    FindLetter(MessageId),
    /// A claimed result has been applied. Repeat the demand.
    Applied(Applied),
    Recover(Recovery),
    /// Read some messages from this id on, to find later occurrences of schedules.
    Search(MessageId),
    /// Repeat the demand. A message was stale or has begun to wait for its topic, or a claim has had its turn.
    Again,
    Send(Request),
    Refuse(Unadopted),
    Swept(Swept),
    Scan(Vec<Query>),
    Write(RecordWrite),
    /// Append these to the dead-letter queue, in this order.
    StoreLetters(Vec<Letter>),
    RemoveLetters(Vec<MessageId>),
}

/// What a scan has shown to be wrong with the record, which the caller has to report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// The rows of a scan are unusable.
    pub damage: Option<Damaged>,
    /// The checkpoint names a record that does not exist or has another format, so delivery starts at the checkpoint.
    pub is_record_missing: bool,
}
