//! Follows interrupted messages through their calls. A call is cancelled only while it still has one of them.

use std::sync::Arc;

use hqueue_delivery::{CallId, Event, Reply, Running};
use parking_lot::Mutex;

/// The running messages of one command.
#[derive(Debug, Default)]
pub(super) struct Cancellation {
    pub(super) running: Vec<Running>,
    /// A restart would not send them again, so their calls may be cancelled. Set it only under the lock of the worker's state,
    /// whose release wakes those calls.
    pub(super) is_durable: bool,
    /// How many have finished first.
    pub(super) consumed: u64,
    /// How many a worker has given back without starting them.
    pub(super) unstarted: u64,
}

#[derive(Debug, Default)]
pub(super) struct Cancellations(Vec<Arc<Mutex<Cancellation>>>);

impl Cancellations {
    /// Follows those of the messages that are condemned.
    pub(super) fn begin(&mut self, mut running: Vec<Running>) -> Arc<Mutex<Cancellation>> {
        // A command that could not be stored has no further use for its entry.
        self.0.retain(|other| Arc::strong_count(other) > 1 || other.lock().is_durable);
        running.retain(|message| message.is_condemned);
        let has_calls = !running.is_empty();
        let cancellation = Arc::new(Mutex::new(Cancellation { running, ..Cancellation::default() }));
        if has_calls {
            self.0.push(Arc::clone(&cancellation));
        }
        cancellation
    }

    pub fn includes(&self, call: CallId) -> bool {
        self.0.iter().any(|cancellation| {
            let cancellation = cancellation.lock();
            cancellation.is_durable && cancellation.running.iter().any(|message| message.call == call)
        })
    }

    /// Visits the calls that it [includes](Self::includes).
    pub fn for_each_call(&self, mut visit: impl FnMut(CallId)) {
        for cancellation in &self.0 {
            let cancellation = cancellation.lock();
            if cancellation.is_durable {
                cancellation.running.iter().for_each(|message| visit(message.call));
            }
        }
    }

    #[inline]
    pub fn observe(&mut self, event: &Event<'_>) {
        if !self.0.is_empty() {
            self.0.retain(|cancellation| cancellation.lock().observe(event));
        }
    }
}

impl Cancellation {
    /// Returns whether any message is still in a call.
    fn observe(&mut self, event: &Event<'_>) -> bool {
        match *event {
            Event::Acknowledged { call, count } => self.consume(call, count),
            Event::Kept { call, count } => self.unstarted += self.remove(call, |position| position >= u64::from(count)),
            Event::Completed { call, reply, .. } => {
                match reply {
                    Reply::All => self.consume(call, u32::MAX),
                    Reply::First(count) => self.consume(call, count),
                    _ => {}
                }
                self.remove(call, |_| true);
            }
            _ => {}
        }
        !self.running.is_empty()
    }

    fn consume(&mut self, call: CallId, count: u32) {
        self.consumed += self.remove(call, |position| position < u64::from(count));
        for message in self.running.iter_mut().filter(|message| message.call == call) {
            message.position -= u64::from(count);
        }
    }

    fn remove(&mut self, call: CallId, has_left: impl Fn(u64) -> bool) -> u64 {
        self.running.extract_if(.., |message| message.call == call && has_left(message.position)).count() as u64
    }
}
