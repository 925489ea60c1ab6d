//! A worker as the `CheckpointUpdater` sees it.

use std::sync::Arc;

use hqueue_coordination::BoxFuture;
use hqueue_delivery::Event;
use hqueue_metadata::{Checkpoint, Progress, paths};
use parking_lot::MappedMutexGuard;

use super::{keeper, seek};
use crate::subscription::checkpoint::{CheckpointState, Checkpointed, Write};
use crate::subscription::report::Mover;
use crate::subscription::worker::context::WorkerContext;
use crate::subscription::worker::dead_letters::removal;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

impl Checkpointed for SubscriptionWorker {
    fn checkpoint_state(&self) -> MappedMutexGuard<'_, CheckpointState> {
        self.state.checkpoint()
    }

    fn write_lock(&self) -> &tokio::sync::Mutex<()> {
        &self.progress_locks.checkpoint
    }

    fn flush_record(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if !self.is_resting() {
                tokio::join!(keeper::flush(&self), removal::flush(&self));
            }
            self.context.reporter.calls.store().await;
        })
    }

    fn may_have_record(&self) -> bool {
        !self.is_resting()
    }

    fn begin_write(&self) -> Option<Write> {
        let WorkerContext { gate, reporter, .. } = &*self.context;
        let mut state = self.lock();
        let is_owned = gate.ownership.owned(self.partition()).is_some();
        let checkpoint = state.checkpoint.begin_write(is_owned)?;
        let path = paths::checkpoint(&reporter.queue, self.partition(), &reporter.name);
        let mut progress = state.delivery.progress();
        progress.discards = state.checkpoint.past().discards;
        progress.replayed = state.checkpoint.past().replayed;
        drop(state);
        progress.selected = self.selection.to_store(checkpoint);
        // A count that changes after this asks for another write.
        self.context.group().describe_streaks(self.partition(), &mut progress);
        Some(Write { path, checkpoint, progress, is_owned, history: reporter.calls.unstored() })
    }

    fn recognise(&self, node: Checkpoint, payload: &[u8]) {
        if self.token().is_some_and(|token| Progress::from_node(payload, node).record == Some(token)) {
            self.checkpoint_state().adopt(node);
        }
    }

    fn seen(self: Arc<Self>, node: Checkpoint) -> bool {
        let mut stored = None;
        let is_foreign = self.checkpoint_state().observe(node, |id| {
            self.context.stored(self.partition(), id);
            stored = Some(id);
        });
        if let Some(id) = stored
            && self.token().is_some()
        {
            self.update(|state| state.handle(Event::CheckpointStored(id)));
        }
        if is_foreign {
            let queue = &self.context.reporter.queue;
            let subscriber = &self.context.reporter.name;
            let partition = self.partition();
            tracing::info!(queue, subscriber, partition, "the checkpoint was moved to {} by hand", node.id);
            self.moved(node);
        }
        is_foreign
    }

    fn moved(self: Arc<Self>, node: Checkpoint) {
        self.update(|state| {
            seek::count_passed(&self, state, node.id);
            self.context.stored(self.partition(), node.id);
            seek::move_to(&self, state, node, Mover::Hand, None);
        });
        self.context.group().on_moved();
    }
}
