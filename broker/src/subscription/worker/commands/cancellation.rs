//! Follows interrupted messages through their calls. A call is cancelled only while it still has one of them.

use hqueue_delivery::{CallId, Event, Running};

#[derive(Debug, Default)]
pub(super) struct Cancellations(Vec<Running>);

impl Cancellations {
    /// Has the calls of the condemned ones cancelled. A restart must not be able to send these messages again.
    pub(super) fn add(&mut self, running: Vec<Running>) {
        for message in running {
            if message.is_condemned && !self.0.contains(&message) {
                self.0.push(message);
            }
        }
    }

    pub fn includes(&self, call: CallId) -> bool {
        self.0.iter().any(|message| message.call == call)
    }

    /// Visits the calls that it [includes](Self::includes).
    pub fn for_each_call(&self, visit: impl FnMut(CallId)) {
        self.0.iter().map(|message| message.call).for_each(visit);
    }

    #[inline]
    pub fn observe(&mut self, event: &Event<'_>) {
        self.0.retain_mut(|message| match *event {
            Event::Acknowledged { call, count } if call == message.call => {
                message.position.checked_sub(count.into()).inspect(|position| message.position = *position).is_some()
            }
            Event::Kept { call, count } if call == message.call => message.position < count.into(),
            Event::Completed { call, .. } => call != message.call,
            _ => true,
        });
    }
}
