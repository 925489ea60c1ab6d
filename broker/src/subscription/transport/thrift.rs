//! Calls `consumeMessages`, and decides what its results mean.

use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::BoxFuture;
use hqueue_metadata::SubscriptionConfig;
use hqueue_protocol::dial::{Dialer, split_tls};
use hqueue_protocol::endpoint::{CallError, EndpointCaller, EndpointMemory, EndpointOptions};
use hqueue_protocol::tls::WriteProgress;

use super::contract::{CONNECTION_BYTES, Connector, Outgoing, PROBE_TIMEOUT, PingError, TLS_BYTES, Transport};
use super::spec::EndpointSpec;
use crate::subscription::outcome::{Outcome, UnclearFailure};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub struct ThriftServer {
    options: EndpointOptions,
    memory: Arc<EndpointMemory>,
}

impl ThriftServer {
    pub fn new(spec: &EndpointSpec, dialer: Dialer, options: &SubscriptionConfig) -> Self {
        let options = EndpointOptions {
            address: spec.address.clone(),
            transport: spec.transport.known().or(options.transport.known()),
            protocol: spec.protocol.known().or(options.protocol.known()),
            connect_timeout: CONNECT_TIMEOUT,
            call_timeout: options.call_timeout,
            detect_timeout: PROBE_TIMEOUT.min(options.call_timeout),
        };
        Self { options, memory: Arc::new(EndpointMemory::with_dialer(dialer)) }
    }
}

impl Connector for ThriftServer {
    fn transport(self: Arc<Self>) -> Box<dyn Transport> {
        Box::new(EndpointCaller::new(self.options.clone(), Arc::clone(&self.memory)))
    }

    fn connection_bytes(&self) -> usize {
        CONNECTION_BYTES + if split_tls(&self.options.address).0 { TLS_BYTES } else { 0 }
    }

    fn hosts(&self) -> u32 {
        u32::try_from(self.memory.hosts()).unwrap_or(u32::MAX)
    }
}

impl Transport for EndpointCaller {
    fn send<'a>(&'a mut self, call: &'a Outgoing<'a>) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            let slices = call.bodies.upgrade().map(|bodies| Arc::downgrade(&bodies.slices)).unwrap_or_default();
            let result = self.consume_shared(&slices, &call.may_free).await;
            outcome_of(result, call.messages, |error| self.describe(error))
        })
    }

    /// Makes an empty call. Any reply is a success, even an exception.
    fn ping(&mut self) -> BoxFuture<'_, Result<bool, PingError>> {
        Box::pin(async move {
            match self.consume(&[]).await {
                Err(error) if !error.is_answer() => {
                    Err(PingError { reason: self.describe(&error), is_undetected: error.is_undetected() })
                }
                _ => Ok(true),
            }
        })
    }

    fn is_connected(&mut self) -> bool {
        Self::is_connected(self)
    }

    fn write_progress(&self) -> Option<WriteProgress> {
        Some(Self::write_progress(self))
    }
}

pub fn outcome_of(result: Result<i32, CallError>, sent: u32, describe: impl FnOnce(&CallError) -> String) -> Outcome {
    match result {
        Ok(0) => Outcome::Consumed(sent),
        Ok(-1) => Outcome::Failed("the subscriber returned -1 (failed)".to_owned()),
        Ok(-2) => Outcome::BUSY,
        Ok(-3) => Outcome::Rejected("the subscriber permanently rejected it (-3)".to_owned()),
        Ok(value) if value > 0 && value.unsigned_abs() <= sent => Outcome::Consumed(value.unsigned_abs()),
        Ok(value) => Outcome::Failed(format!("the subscriber returned {value} for {sent} messages")),
        Err(error) if error.is_answer() => Outcome::Failed(describe(&error)),
        Err(error) if error.is_connect() || error.is_undetected() => Outcome::Unsent(describe(&error)),
        Err(error) => {
            let has_timed_out = error.is_timeout();
            let doubt =
                UnclearFailure { has_timed_out, may_be_too_large: has_timed_out || error.may_be_too_large(), can_ping: true };
            Outcome::Doubtful { reason: describe(&error), doubt }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_mean_what_the_contract_says() {
        let of = |result| outcome_of(result, 10, |_| String::new());
        assert_eq!(
            [0, 10, 3, -2].map(Ok).map(of),
            [Outcome::Consumed(10), Outcome::Consumed(10), Outcome::Consumed(3), Outcome::BUSY]
        );
        assert!(matches!(of(Ok(-3)), Outcome::Rejected(_)));
        for odd in [-1, -4, 11, i32::MAX, i32::MIN] {
            assert!(matches!(of(Ok(odd)), Outcome::Failed(_)), "{odd}");
        }
        assert_eq!(
            of(Err(CallError::Connect { address: "a:1".into(), reason: "refused".into() })),
            Outcome::Unsent(String::new())
        );
    }
}
