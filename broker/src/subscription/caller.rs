//! The seam between the senders and the network.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use hqueue_protocol::endpoint::{CallError, EndpointCaller, EndpointMemory, EndpointOptions};
use hqueue_protocol::stored::StoredSlice;

use super::outcome::Outcome;
use super::webhook::WebhookCaller;

#[derive(Debug)]
pub(super) struct PingError {
    pub(super) reason: String,
    /// The endpoint answered in no Thrift dialect.
    pub(super) is_undetected: bool,
}

#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "a caller is always boxed")]
pub(super) enum Caller {
    Real(EndpointCaller),
    Webhook(WebhookCaller),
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
            Self::Webhook(caller) => return Box::pin(caller.consume(batch)).await,
            #[cfg(test)]
            Self::Simulated(caller) => caller.consume_shared(batch, written).await,
        };
        result.map_or_else(|error| Outcome::of_error(&error, self.describe(&error)), |value| Outcome::of_value(value, messages))
    }

    /// Makes an empty call. Any reply is a success, even an exception. A webhook gets a connection, but no request.
    pub(super) async fn ping(&mut self) -> Result<(), PingError> {
        let result = match self {
            Self::Real(caller) => caller.consume(&[]).await,
            Self::Webhook(caller) => return caller.connect().await.map_err(|reason| PingError { reason, is_undetected: false }),
            #[cfg(test)]
            Self::Simulated(caller) => caller.consume(&[]).await,
        };
        match result {
            Err(error) if !error.is_answer() => {
                Err(PingError { reason: self.describe(&error), is_undetected: error.is_undetected() })
            }
            _ => Ok(()),
        }
    }

    pub(super) const fn webhook(&mut self) -> Option<&mut WebhookCaller> {
        if let Self::Webhook(caller) = self { Some(caller) } else { None }
    }

    pub(super) fn is_connected(&mut self) -> bool {
        match self {
            Self::Real(caller) => caller.is_connected(),
            // It reconnects by itself.
            Self::Webhook(_) => true,
            #[cfg(test)]
            Self::Simulated(caller) => caller.is_connected(),
        }
    }

    fn describe(&self, error: &CallError) -> String {
        match self {
            Self::Real(caller) => caller.describe(error),
            Self::Webhook(_) => error.to_string(),
            #[cfg(test)]
            Self::Simulated(_) => error.to_string(),
        }
    }
}
