//! A call between its start and its conclusion.

use std::sync::Arc;

use super::batch::Batch;
use super::context::SenderContext;
use super::scheduler::ActiveCall;
use super::server::Endpoint;
use super::source::Source;
use crate::subscription::flow::Room;

pub struct Flight<'a> {
    pub context: &'a SenderContext,
    pub endpoint: &'a Arc<Endpoint>,
    pub source: &'a Arc<dyn Source>,
    pub batch: &'a mut Batch,
    pub active: &'a mut ActiveCall,
    /// What the call takes of the windows.
    pub rooms: &'a mut [Room],
    /// Starts another sender if the endpoint allows one.
    pub dispatch: &'a (dyn Fn() + Sync),
}

impl Flight<'_> {
    /// Finishes the first `consumed` messages, continues with the `kept` ones after them, and gives back the rest.
    pub fn keep(&mut self, consumed: u32, kept: u32) {
        if self.batch.has_overtaken {
            self.batch.skip(consumed);
            self.batch.truncate(kept);
            return;
        }
        let messages = self.batch.messages as usize;
        for room in self.rooms.iter_mut() {
            room.fit(kept, room.bytes() / messages * kept as usize);
        }
        if consumed > 0 {
            self.batch.tally.age = self.active.trial.started.elapsed();
            self.context.group.on_consumed(self.endpoint, self.active, self.batch.tasks_of(consumed));
            Arc::clone(self.source).acknowledge(self.batch, consumed);
        }
        if kept < self.batch.messages {
            if let Some(rates) = self.context.settings().limits.rates().filter(|_| !self.batch.is_adopted) {
                rates.refund(self.batch.messages - kept);
            }
            self.endpoint.scheduler().flow.on_split(consumed);
            Arc::clone(self.source).keep(self.batch, kept);
        }
    }
}
