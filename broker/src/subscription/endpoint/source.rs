//! What senders take their work from.

use std::fmt::Debug;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use hqueue_coordination::BoxFuture;
use hqueue_delivery::{Capacity, Event, Reply, TaskList, TopicId, Unadopted};
use hqueue_protocol::id::MessageId;

use super::batch::Batch;
use crate::subscription::flow::TransitPermit;
use crate::subscription::outcome::Outcome;
use crate::subscription::transport::NamedJob;
use crate::time::Moment;

/// An endpoint's free slot.
#[derive(Debug)]
pub struct Slot {
    pub capacity: Capacity,
    pub endpoint: Arc<str>,
    /// If it is set, the batch has only jobs of these tasks.
    pub tasks: Option<Arc<TaskList>>,
    /// How many such slots are free, including this one.
    pub free: u32,
}

/// Why a turn ends without a call.
#[derive(Clone, Copy, Debug)]
pub enum NoBatch {
    /// The slot can go to the next source.
    Passed,
    /// The slot is due to this partition, which is preparing another call.
    Awaits(i16),
}

/// One partition of a subscription. It is in at most one ready queue, and whoever takes it from there has its turn.
pub trait Source: Debug + Send + Sync {
    fn partition(&self) -> i16;

    /// Requires the turn.
    fn next_batch(self: Arc<Self>, slot: Slot, memory: TransitPermit) -> BoxFuture<'static, Result<Batch, NoBatch>>;

    /// Reads ahead in the background, if that is useful.
    fn prefetch(self: Arc<Self>, capacity: Capacity);

    /// The source queues itself again if it has more to send.
    fn end_turn(self: Arc<Self>);

    /// Takes back a batch that was not sent. The caller keeps the turn.
    fn cancel(self: Arc<Self>, batch: Batch);

    /// Notes that its turn waits at least this long for a rate limit.
    fn note_rate_limit(&self, wait: Duration);

    /// Takes back a batch that has to wait for the quarantine. The caller keeps the turn.
    fn keep_apart(self: Arc<Self>, batch: Batch);

    /// Whether it is waiting for the results that workers remember, which have to be applied before their running jobs.
    fn awaits_results(&self) -> bool;

    /// Finishes the first `count` messages of a call that has more, and removes them from the batch.
    fn acknowledge(self: Arc<Self>, batch: &mut Batch, count: u32);

    /// Takes back all but the first `count` messages of a call in flight.
    fn keep(self: Arc<Self>, batch: &mut Batch, count: u32);

    /// Starts a call for messages that a worker already holds. It does not need the turn.
    fn adopt(self: Arc<Self>, job: NamedJob, endpoint: Arc<str>, began: Moment) -> BoxFuture<'static, Result<Batch, Unadopted>>;

    /// Whether the messages of a run that has ended have to run again, as after a replay.
    fn is_outdated(&self, job: &NamedJob) -> bool;

    /// Whether this run has ended, and the checkpoint has passed its messages. It is false without an epoch, as for a redrive.
    fn has_passed(&self, job: &NamedJob) -> bool;

    /// Whether the partition still awaits this worker's report about this message.
    fn awaits(&self, worker: u64, id: MessageId) -> bool;

    /// Whether nothing but the call of another message can be in the way of this job's adoption.
    fn is_behind_another(&self, job: &NamedJob) -> bool;

    /// Whether an operator has interrupted a message that the call still has.
    fn is_interrupted(&self, batch: &Batch) -> bool;

    /// Whether the source was stopped or repositioned since the call began.
    fn is_obsolete(&self, batch: &Batch) -> bool;

    /// Is ready once the call is interrupted or obsolete. Only the latest waker of a call is kept.
    fn poll_recalled(&self, batch: &Batch, waker: &Waker) -> Poll<()>;

    /// Applies the end of a call. Returns true if its first message has used up its attempts and becomes a dead letter.
    fn complete(self: Arc<Self>, batch: Batch, outcome: &Outcome, reply: Reply) -> bool;

    /// Whether a message that has failed may be sent again.
    fn is_pending(&self, id: MessageId) -> bool;

    /// Whether jobs of another task, or later occurrences of a schedule, may be waiting for this message.
    fn holds_up_others(&self, id: MessageId) -> bool;

    /// Whether later jobs of its key wait for this message, and the partition has no other key with its task.
    fn leads_only_key_of_task(&self, id: MessageId) -> bool;

    /// Whether an unfinished job of this task is known to be the first of its lane.
    fn has_lane_of(&self, task: TopicId) -> bool;

    /// Asks for a write of the checkpoint, which includes the partition's dead letters in a row.
    fn store_checkpoint(self: Arc<Self>);

    /// Notes which worker is running a call, so that the checkpoint can tell the next owner.
    fn note_job(self: Arc<Self>, batch: &Batch, worker: Option<u64>);

    fn notify(self: Arc<Self>, event: Event<'_>);
}
