//! The seam between the senders and the network.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use hqueue_protocol::endpoint::{CallError, EndpointCaller, EndpointMemory, EndpointOptions};
use hqueue_protocol::stored::StoredSlice;

use super::outcome::Outcome;

#[derive(Debug)]
#[cfg_attr(test, expect(clippy::large_enum_variant, reason = "the small variant exists only in tests"))]
pub(super) enum Caller {
    Real(EndpointCaller),
    #[cfg(test)]
    Simulated(super::simulation::SimulatedCaller),
}

impl Caller {
    pub(super) fn new(options: EndpointOptions, memory: Arc<EndpointMemory>) -> Self {
        #[cfg(test)]
        if let Some(simulated) = super::simulation::caller_at(&options.address) {
            return Self::Simulated(simulated);
        }
        Self::Real(EndpointCaller::new(options, memory))
    }

    /// Sets `written` once the batch is no longer needed.
    pub(super) async fn consume(&mut self, batch: &Weak<Vec<StoredSlice>>, messages: u32, written: &AtomicBool) -> Outcome {
        let result = match self {
            Self::Real(caller) => caller.consume_shared(batch, written).await,
            #[cfg(test)]
            Self::Simulated(caller) => caller.consume_shared(batch, written).await,
        };
        result.map_or_else(|error| Outcome::of_error(&error, self.describe(&error)), |value| Outcome::of_value(value, messages))
    }

    /// Makes an empty call. Any reply is a success, even an exception.
    pub(super) async fn ping(&mut self) -> Result<(), CallError> {
        let result = match self {
            Self::Real(caller) => caller.consume(&[]).await,
            #[cfg(test)]
            Self::Simulated(caller) => caller.consume(&[]).await,
        };
        result.map(drop).or_else(|error| if error.is_answer() { Ok(()) } else { Err(error) })
    }

    pub(super) fn is_connected(&mut self) -> bool {
        match self {
            Self::Real(caller) => caller.is_connected(),
            #[cfg(test)]
            Self::Simulated(caller) => caller.is_connected(),
        }
    }

    pub(super) fn describe(&self, error: &CallError) -> String {
        match self {
            Self::Real(caller) => caller.describe(error),
            #[cfg(test)]
            Self::Simulated(_) => error.to_string(),
        }
    }
}
