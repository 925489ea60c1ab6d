//! Holds a worker's state, and frees it while there is nothing in it but the checkpoint.
//!
//! A subscriber with a filter often wants messages from only a few partitions, and only now and then. Its workers therefore rest
//! between messages. Locking the cell rebuilds the state and unlocking frees it again, so other code never sees the difference.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Delivery, Event, Start};
use hqueue_metadata::{Checkpoint, Progress};
use hqueue_protocol::id::MessageId;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use tokio::time::Instant;

use super::account::EndingRecorder;
use super::context::WorkerContext;
use super::read::Reading;
use super::state::WorkerState;
use crate::memory::{Charge, Size};
use crate::subscription::checkpoint::{CheckpointState, Past};
use crate::subscription::flow::Lookahead;
use crate::time::Moment;

/// A worker that is woken twice within this time is busy, and keeps its state with what it has learned about its consumer.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct StateCell {
    context: Arc<WorkerContext>,
    partition: i16,
    slot: Mutex<Slot>,
}

#[derive(Debug)]
struct Slot {
    awake: Option<Box<Awake>>,
    /// Valid only while `awake` is `None`.
    resting: Resting,
    /// When a commit last woke the worker.
    woken: Option<Instant>,
}

#[derive(Debug)]
struct Awake {
    state: WorkerState,
    is_busy: bool,
    _memory: Charge,
}

/// What outlasts a rest.
#[derive(Debug)]
pub(super) struct Resting {
    pub(super) checkpoint: CheckpointState,
    pub(super) is_closed: bool,
    /// A read from before the rest must stay invalid.
    epoch: u64,
    last_resume: i64,
}

/// Exclusive access to a worker's state.
#[derive(Debug)]
pub(super) struct StateGuard<'a> {
    slot: MutexGuard<'a, Slot>,
    /// Taken from the slot, and returned on drop unless the worker can rest.
    awake: Option<Box<Awake>>,
}

impl StateCell {
    pub(super) fn new(
        context: Arc<WorkerContext>,
        partition: i16,
        checkpoint: Checkpoint,
        progress: Progress,
        last: Option<MessageId>,
        last_resume: i64,
    ) -> Self {
        let resting = Resting { checkpoint: CheckpointState::new(checkpoint, None), is_closed: false, epoch: 0, last_resume };
        let awake = Some(awaken(&context, partition, &resting, progress, last));
        Self { context, partition, slot: Mutex::new(Slot { awake, resting, woken: None }) }
    }

    pub(super) fn lock(&self) -> StateGuard<'_> {
        let mut slot = self.slot.lock();
        let awake = slot.awake.take().unwrap_or_else(|| {
            let resting = &mut slot.resting;
            let mut awake = awaken(&self.context, self.partition, resting, Progress::default(), None);
            std::mem::swap(&mut awake.state.checkpoint, &mut resting.checkpoint);
            if resting.is_closed {
                awake.state.close();
            }
            awake
        });
        StateGuard { slot, awake: Some(awake) }
    }

    /// Returns the checkpoint instead if the worker rests.
    pub(super) fn lock_if_awake(&self) -> Result<StateGuard<'_>, Checkpoint> {
        let mut slot = self.slot.lock();
        match slot.awake.take() {
            None => Err(slot.resting.checkpoint.current()),
            awake => Ok(StateGuard { slot, awake }),
        }
    }

    /// Locks the cell if the worker rests. Whatever visits all workers uses this to avoid rebuilding their states.
    pub(super) fn resting(&self) -> Option<MappedMutexGuard<'_, Resting>> {
        MutexGuard::try_map(self.slot.lock(), |slot| slot.awake.is_none().then_some(&mut slot.resting)).ok()
    }

    pub(super) fn checkpoint(&self) -> MappedMutexGuard<'_, CheckpointState> {
        MutexGuard::map(self.slot.lock(), |slot| match &mut slot.awake {
            Some(awake) => &mut awake.state.checkpoint,
            None => &mut slot.resting.checkpoint,
        })
    }
}

fn awaken(
    context: &Arc<WorkerContext>,
    partition: i16,
    resting: &Resting,
    progress: Progress,
    last: Option<MessageId>,
) -> Box<Awake> {
    #[cfg(test)]
    super::checks::STATES_BUILT.set(super::checks::STATES_BUILT.get() + 1);
    let checkpoint = resting.checkpoint.current();
    let filter = context.filter();
    let can_dead_letter = context.can_dead_letter();
    let mut past = Past { discards: progress.discards, replayed: progress.replayed };
    // A clock that was days ahead must not fail the check for days.
    past.discards.expired_at = past.discards.expired_at.min(Moment::now().0);
    let start = Start {
        checkpoint,
        progress,
        last,
        filter: filter.fingerprint(),
        last_resume: resting.last_resume,
        can_dead_letter,
        parallelism: context.parallelism(),
        endpoints: context.endpoint_ids.lock().clone(),
        seed: fastrand::u64(..),
    };
    let mut delivery = Delivery::new(&context.options(), start, Instant::now());
    if let interval @ Some(_) = context.options().key_interval() {
        delivery.handle(Event::KeyInterval(interval), Instant::now());
    }
    if let roster @ Some(_) = context.roster.lock().clone() {
        delivery.handle(Event::Roster(roster), Instant::now());
    }
    let mut memory = context.footprint.charge();
    // A worker without a filter never rests, so its subscriber is charged for this all the time.
    memory.set(if filter.is_selective() { Size::WORKER_STATE } else { Size::default() });
    let account = EndingRecorder::new(Arc::clone(context), partition);
    let reading = Reading::new(filter, resting.epoch);
    let mut state = WorkerState::new(delivery, account, checkpoint, reading, Lookahead::new(Arc::clone(&context.lookahead)));
    state.checkpoint.set_past(past);
    Box::new(Awake { state, is_busy: false, _memory: memory })
}

impl StateGuard<'_> {
    /// Notes that a commit has woken the worker.
    pub(super) fn note_wakeup(&mut self) {
        if let Some(awake) = self.awake.as_mut().filter(|awake| awake.state.reading.filter().is_selective()) {
            let now = Instant::now();
            awake.is_busy = self.slot.woken.replace(now).is_some_and(|woken| now < woken + BUSY_INTERVAL);
        }
    }
}

impl Drop for StateGuard<'_> {
    fn drop(&mut self) {
        let Some(mut awake) = self.awake.take() else { return };
        awake.state.wake_recalled();
        if !awake.state.can_rest() || (awake.is_busy && self.slot.woken.is_some_and(|woken| woken.elapsed() < BUSY_INTERVAL)) {
            self.slot.awake = Some(awake);
            return;
        }
        let resting = &mut self.slot.resting;
        std::mem::swap(&mut awake.state.checkpoint, &mut resting.checkpoint);
        resting.is_closed = awake.state.is_closed();
        resting.epoch = awake.state.reading.epoch() + 1;
        resting.last_resume = awake.state.delivery.report().last_resume;
    }
}

#[expect(clippy::expect_used, reason = "only `drop` takes the state")]
impl Deref for StateGuard<'_> {
    type Target = WorkerState;

    fn deref(&self) -> &WorkerState {
        &self.awake.as_ref().expect("the state is held").state
    }
}

#[expect(clippy::expect_used, reason = "only `drop` takes the state")]
impl DerefMut for StateGuard<'_> {
    fn deref_mut(&mut self) -> &mut WorkerState {
        &mut self.awake.as_mut().expect("the state is held").state
    }
}
