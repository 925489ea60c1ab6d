//! The rules that a broker can break.

use super::sources::Group;
use crate::simulation::history::Label;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Violation {
    /// These jobs ran at once.
    OverLimit(Group, Vec<Label>),
    /// The job began before an earlier one of its ordered group had finished.
    OutOfOrder(Group, Label),
    /// A broker gave up a running job that it should have adopted, or that had not reached its timeout.
    Cancelled(Label),
    /// The job ran past its timeout.
    NotCancelled(Label),
    /// The worker had a free slot for `MAX_IDLE`, and this job of one of its tasks was ready all that time.
    FreeSlot { worker: usize, ready: Label },
    /// The job went to a worker that lacks its task.
    UnknownTask(Label),
    /// The job began while its task was paused.
    Paused(Label),
    /// The job ran again after its last attempt.
    RunTooMany(Label),
    /// The job's push had this wrong value of `lastAttempt`.
    LastAttempt(Label, Option<bool>),
    /// The job became a dead letter although it had attempts left.
    EarlyDeadLetter(Label),
    /// The job has neither succeeded nor become a dead letter.
    Lost(Label),
}
