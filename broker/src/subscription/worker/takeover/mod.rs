//! Carries running jobs and their results from one owner of a partition to the next.
//!
//! The stored progress is about a second old, and consumers keep working while a broker crashes or hands a partition over. Without this
//! folder, the next owner would run those jobs again, possibly beside their first runs. It therefore *holds* the partition until it has
//! learned what has happened. Each job is sent with the partition's *epoch*, a random value in the checkpoint. A reported result counts
//! only if it names its message and has that epoch. In any doubt, the job is repeated.
//!
//! For example, a broker crashes while a consumer runs job 7, just after job 6 has succeeded. The consumer reports both to the next owner.
//! After a grace period, `recovery` passes both to `claims`, which accepts or refuses each report. Job 6 is finished, and `adoption` turns
//! job 7 into a call in flight. `recovery` then stores a new epoch, which makes the old reports void, and delivery goes on.
//!
//! A webhook or a Thrift server cannot report. In a planned handover, `former_calls` lets such calls end on the former owner, which
//! passes `call_results` on. `suspension` is for a broker that gets its own partition back. The rules are in `takeover/` of `hqueue_delivery`.

pub mod adoption;
pub mod call_results;
mod claims;
mod former_calls;
pub mod recovery;
mod suspension;

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_delivery::{CallId, Delivery, Hold, TopicId};
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use self::call_results::Outlasting;
use crate::subscription::report::StandingDoubt;

/// If no worker has returned within the default `--worker-timeout`, none is likely to be running a job.
const RETURN_TIME: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub struct Takeover {
    began: Instant,
    /// When a running job was last released to the partition's next owner.
    released: Option<Instant>,
    /// The task that ends the hold is running.
    is_recovering: bool,
    /// Set while a move of the partition waits for that task.
    move_deadline: Option<Instant>,
    /// The tasks of the adopted calls, whose messages the state machine has not seen.
    adopted_tasks: BTreeMap<CallId, TopicId>,
    /// Set while calls outlast a handover on this broker.
    outlasting: Option<Box<Outlasting>>,
}

impl Takeover {
    pub const fn new(now: Instant) -> Self {
        Self {
            began: now,
            released: None,
            is_recovering: false,
            move_deadline: None,
            adopted_tasks: BTreeMap::new(),
            outlasting: None,
        }
    }

    pub fn can_rest(&self, delivery: &Delivery) -> bool {
        !(self.is_recovering || delivery.hold().may_have_jobs() || delivery.is_held())
    }

    /// How long consumers have had to report to this owner.
    pub fn age(&self) -> Duration {
        self.began.elapsed()
    }

    pub fn task_of_adopted(&self, call: CallId) -> Option<TopicId> {
        self.adopted_tasks.get(&call).copied()
    }

    /// Whether calls may be in flight of which this worker knows nothing.
    pub const fn awaits_former_owner(&self, hold: &Hold) -> bool {
        hold.awaits_former_calls() && self.outlasting.is_none()
    }

    /// Why a consumer may yet report that this message is running or finished.
    pub fn doubt_about(&self, id: MessageId, hold: &Hold) -> Option<StandingDoubt> {
        let awaited_since = self.released.unwrap_or(self.began);
        let is_deserted = hold.is_due() && !hold.awaits_former_calls() && awaited_since.elapsed() >= RETURN_TIME;
        if is_deserted || !hold.may_hear_of(id) {
            return None;
        }
        Some(if hold.lists(id) { StandingDoubt::Running } else { StandingDoubt::Takeover })
    }

    pub fn on_job_released(&mut self) {
        self.released = Some(Instant::now());
    }

    pub fn on_call_ended(&mut self, call: CallId) {
        self.adopted_tasks.remove(&call);
        if let Some(own) = &self.outlasting {
            own.call_ended.notify_one();
        }
    }
}
