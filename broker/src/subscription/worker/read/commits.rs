//! Wakes a worker for its partition's commits, and moves it past those that it does not want without reading them.

use std::sync::Arc;

use hqueue_delivery::{Chunk, Event, Missing, Position};
use hqueue_metadata::Checkpoint;
use tokio::time::Instant;

use crate::partition::{Finished, Unwanted, Wake};
use crate::subscription::checkpoint::Urgency;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

impl Wake for SubscriptionWorker {
    fn on_unwanted(self: Arc<Self>, messages: Unwanted) {
        if !skip_unwanted(&self, messages) {
            self.on_commit();
        }
    }

    fn on_commit(self: Arc<Self>) {
        let mut state = self.lock();
        if !std::mem::replace(&mut state.reading.has_unread, true) {
            state.note_wakeup();
            let linger = self.context.options().linger;
            state.reading.linger_until = (!linger.is_zero()).then(|| Instant::now() + linger);
        } else if !state.scheduling.is_parked() {
            return;
        }
        self.schedule(state);
    }

    fn finished(&self) -> Finished {
        let checkpoint = self.checkpoint();
        Finished { id: checkpoint.id, next_number: checkpoint.number }
    }
}

/// Returns false if the worker has to read the messages after all, because it has not reached them or is busy.
fn skip_unwanted(worker: &Arc<SubscriptionWorker>, Unwanted { after, last, next_number }: Unwanted) -> bool {
    // A subscriber that is paused or has no endpoint keeps its position, since it may continue with other topics.
    if !worker.context.may_call(worker.partition()) {
        return worker.state.resting().is_some_and(|resting| resting.checkpoint.current().id >= after);
    }
    // With `keep_unread`, a late checkpoint would make a full queue reject puts.
    let urgency = if worker.context.unread.limits_puts() { Urgency::Prompt } else { Urgency::Lazy };
    if let Some(mut resting) = worker.state.resting() {
        let position = resting.checkpoint.current().id;
        if (after..last).contains(&position)
            && !resting.is_closed
            && let Some(urgency) =
                resting.checkpoint.advance(Checkpoint { number: Some(next_number), ..Checkpoint::at(last) }, None, urgency)
        {
            worker.context.checkpoints.enqueue(Arc::clone(worker) as _, urgency);
        }
        return position >= after;
    }
    worker.update(|state| {
        let position = state.delivery.report().read_position.id;
        let is_idle = state.scheduling.is_idle() && !state.reading.has_unread && !state.delivery.has_claim();
        if !is_idle || state.is_closed() || !state.delivery.report().phase.reads() || !(after..last).contains(&position) {
            return position >= last;
        }
        state.reading.restart();
        state.reading.has_unread = false;
        state.progress.set_urgency(urgency);
        let end = Position { id: last, number: Some(next_number) };
        let chunk = Chunk { slices: Vec::new(), end, is_filtered: true, missing: Missing::default(), at_end: true };
        state.handle(Event::Read(chunk));
        true
    })
}
