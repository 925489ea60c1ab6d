//! Pushes on a stream, and decides what its results mean. Each of the endpoint's "connections" is one push in flight on the same stream.

use std::sync::atomic::Ordering::Release;
use std::sync::{Arc, Weak};
use std::time::Duration;

use hqueue_coordination::BoxFuture;
use hqueue_metadata::{Ordering, SubscriptionOptions};
use hqueue_protocol::client::FrameStream;
use hqueue_protocol::dial::{Dialer, Lease};
use hqueue_protocol::generated::TPushFailure;
use hqueue_protocol::rpc::{OpenStream, OpenStreamArgs};
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::contract::{Call, Connector, Multiplexing, PingError, Transport};
use super::frames::{Push, PushResult};
use super::link::{Link, Lost};
use crate::subscription::outcome::{Doubt, Outcome};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Where an endpoint's stream comes from.
#[derive(Debug)]
pub enum Opener {
    /// The consumer has opened it. `None` if it has left already.
    Attached(Option<Arc<Link>>),
    Dialer(Dialer),
}

#[derive(Debug)]
pub struct StreamEndpoint {
    address: String,
    opener: Opener,
    queue: Arc<str>,
    ordering: &'static str,
    call_timeout: Duration,
    /// Owned by the lanes, so that a dialed stream closes with the last of them.
    slot: Mutex<Weak<Slot>>,
}

type Slot = tokio::sync::Mutex<Option<Arc<Dialed>>>;

#[derive(Debug)]
struct Dialed {
    link: Arc<Link>,
    lease: Lease,
    _driver: AbortOnDropHandle<()>,
}

impl StreamEndpoint {
    pub fn new(address: String, opener: Opener, queue: &str, options: &SubscriptionOptions) -> Self {
        let ordering = match options.ordering {
            Ordering::Partition => "partition",
            Ordering::Key => "key",
            Ordering::None => "none",
        };
        Self { address, opener, queue: queue.into(), ordering, call_timeout: options.call_timeout, slot: Mutex::default() }
    }

    async fn dial(&self, dialer: &Dialer) -> Result<Dialed, String> {
        let address = &self.address;
        let connected = dialer.connect_stream(CONNECT_TIMEOUT).await;
        let (socket, lease) = connected.map_err(|error| format!("cannot connect to {address}: {error}"))?;
        let mut stream = FrameStream::new(socket, address.clone());
        stream.call::<OpenStream>(&OpenStreamArgs {}).await.map_err(|error| format!("cannot open a stream: {error}"))?;
        let link = Arc::new(Link::default());
        let driven = Arc::clone(&link);
        let driver = tokio::spawn(async move { drop(driven.run(stream, None, || ()).await) });
        Ok(Dialed { link, lease, _driver: AbortOnDropHandle::new(driver) })
    }
}

impl Connector for StreamEndpoint {
    fn transport(self: Arc<Self>) -> Box<dyn Transport> {
        let slot = {
            let mut shared = self.slot.lock();
            let slot = shared.upgrade().unwrap_or_default();
            *shared = Arc::downgrade(&slot);
            slot
        };
        Box::new(Lane { endpoint: self, slot })
    }

    fn multiplexing(&self) -> Multiplexing {
        Multiplexing::Stream
    }
}

#[derive(Debug)]
struct Lane {
    endpoint: Arc<StreamEndpoint>,
    slot: Arc<Slot>,
}

impl Lane {
    /// Fails with the outcome of a push that has no result.
    async fn push(&self, partition: i16, attempt: u32, call: Option<&Call<'_>>) -> Result<PushResult, Outcome> {
        let StreamEndpoint { address, opener, queue, ordering, call_timeout, .. } = &*self.endpoint;
        let dialed;
        let link = match opener {
            Opener::Attached(link) => link.as_ref().ok_or_else(|| Outcome::Unsent(format!("{address} has left")))?,
            Opener::Dialer(dialer) => {
                dialed = self.connect(dialer).await.map_err(Outcome::Unsent)?;
                &dialed.link
            }
        };
        let bodies = call.and_then(|call| call.bodies.upgrade());
        call.inspect(|call| call.may_free.store(true, Release));
        let doubtful = |reason, has_timed_out| {
            let doubt = Doubt { has_timed_out, may_be_too_large: has_timed_out, can_ping: true };
            Outcome::Doubtful { reason, doubt }
        };
        match timeout(*call_timeout, link.push(Push { queue: Arc::clone(queue), ordering, partition, attempt, bodies })).await {
            Ok(Ok(result)) => Ok(result),
            Ok(Err(Lost { reason, was_sent: false })) => Err(Outcome::Unsent(format!("{address}: {reason}"))),
            Ok(Err(Lost { reason, was_sent: true })) => Err(doubtful(format!("{address} did not answer: {reason}"), false)),
            Err(_) => {
                let reason = format!("no reply from {address} within {call_timeout:?} (timeout)");
                // A health check runs no handler, so it is the stream that hangs.
                if call.is_none() && matches!(opener, Opener::Dialer(_)) {
                    link.abandon();
                }
                Err(doubtful(reason, true))
            }
        }
    }

    /// The stream in use, or a new one. One that is replaced stays open for its pushes in flight.
    async fn connect(&self, dialer: &Dialer) -> Result<Arc<Dialed>, String> {
        let connect = async {
            let mut slot = self.slot.lock().await;
            slot.take_if(|dialed| dialed.link.is_closed() || dialed.lease.is_expired());
            match &*slot {
                Some(dialed) => Ok(Arc::clone(dialed)),
                None => Ok(Arc::clone(slot.insert(Arc::new(Box::pin(self.endpoint.dial(dialer)).await?)))),
            }
        };
        let within = CONNECT_TIMEOUT + self.endpoint.call_timeout.min(CONNECT_TIMEOUT);
        let late = |_| format!("cannot connect to {}: no answer within {within:?} (timeout)", self.endpoint.address);
        timeout(within, connect).await.map_err(late)?
    }
}

impl Transport for Lane {
    fn send<'a>(&'a mut self, call: &'a Call<'a>) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            let (outcome, acknowledged) = match self.push(call.partition, call.attempt, Some(call)).await {
                Ok(result) => outcome_of(result, call.messages),
                Err(outcome) => (outcome, 0),
            };
            call.acknowledged.store(acknowledged, Release);
            outcome
        })
    }

    fn ping(&mut self) -> BoxFuture<'_, Result<bool, PingError>> {
        let failed =
            |outcome: Outcome| PingError { reason: outcome.error().unwrap_or_default().to_owned(), is_undetected: false };
        Box::pin(async move { self.push(0, 1, None).await.map(|_| true).map_err(failed) })
    }

    fn is_connected(&mut self) -> bool {
        true
    }
}

/// Also returns how many messages were consumed before a failure.
fn outcome_of(PushResult { consumed, failure, reason, .. }: PushResult, sent: u32) -> (Outcome, u32) {
    let count = match u32::try_from(consumed) {
        Ok(count) if count == sent => return (Outcome::Consumed(sent), 0),
        Ok(count) if count < sent => count,
        _ => return (Outcome::Failed(format!("the subscriber reported {consumed} of {sent} messages as consumed")), 0),
    };
    let reason = Some(reason).filter(|reason| !reason.is_empty());
    let outcome = match TPushFailure(failure) {
        TPushFailure::BUSY => Outcome::Busy { reason, wait: None },
        TPushFailure::REJECTED => Outcome::Rejected(format!("rejected: {}", reason.as_deref().unwrap_or("no reason given"))),
        _ => Outcome::Failed(reason.unwrap_or_else(|| "the subscriber failed, and gave no reason".to_owned())),
    };
    (outcome, count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_acknowledges_exactly_what_it_says() {
        let of = |consumed, failure| outcome_of(PushResult { id: 1, consumed, failure, reason: "why".into() }, 10);
        assert_eq!(of(10, 0), (Outcome::Consumed(10), 0));
        assert_eq!(of(0, 0), (Outcome::Failed("why".into()), 0));
        assert_eq!(of(3, 99), (Outcome::Failed("why".into()), 3));
        assert_eq!(of(3, 2), (Outcome::Busy { reason: Some("why".into()), wait: None }, 3));
        assert_eq!(of(9, 3), (Outcome::Rejected("rejected: why".into()), 9));
        assert!([-1, 11].into_iter().all(|odd| matches!(of(odd, 0), (Outcome::Failed(_), 0))));
    }
}
