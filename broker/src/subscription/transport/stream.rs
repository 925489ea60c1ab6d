//! Pushes on a stream. Each of the endpoint's "connections" is one push in flight on the same stream.

use std::sync::atomic::Ordering::Release;
use std::sync::{Arc, Weak};
use std::time::Duration;

use hqueue_coordination::BoxFuture;
use hqueue_delivery::AttemptLimit;
use hqueue_metadata::{Ordering, SubscriptionConfig};
use hqueue_protocol::client::{Deadline, FrameStream};
use hqueue_protocol::dial::{Dialer, Lease};
use hqueue_protocol::rpc::{OpenStream, OpenStreamArgs};
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::contract::{Connector, EndpointKind, Outgoing, PingError, Transport};
use super::frames::Push;
use super::job::{Job, Report};
use super::link::{Link, Lost};
use crate::subscription::outcome::{Outcome, UnclearFailure};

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
    /// Set if the consumer is not told of key ordering. It still declines the retry of a push that is running, but after the
    /// last attempt the key's next message follows instead.
    attempt_limit: Option<AttemptLimit>,
    /// Owned by the pushers, so that a dialed stream closes with the last of them.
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
    pub fn new(address: String, opener: Opener, queue: &str, options: &SubscriptionConfig) -> Self {
        let ordering = match options.ordering {
            Ordering::Partition => "partition",
            // An SDK answers busy to a second push of a key, and to pushes of one partition that name different orderings.
            Ordering::Key if options.relaxes_key_order() => "none",
            Ordering::Key => "key",
            Ordering::None => "none",
        };
        let attempt_limit = options.relaxes_key_order().then(|| AttemptLimit::of_subscriber(options.max_attempts));
        Self {
            address,
            opener,
            queue: queue.into(),
            ordering,
            call_timeout: options.call_timeout,
            attempt_limit,
            slot: Mutex::default(),
        }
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
        Box::new(Pusher { endpoint: self, slot, job: None, deadline: Deadline::default() })
    }

    fn kind(&self) -> EndpointKind {
        match &self.opener {
            Opener::Attached(Some(link)) if link.worker().is_some() => EndpointKind::Worker(Arc::clone(link)),
            _ => EndpointKind::Stream,
        }
    }
}

#[derive(Debug)]
struct Pusher {
    endpoint: Arc<StreamEndpoint>,
    slot: Arc<Slot>,
    job: Option<Box<Job>>,
    deadline: Deadline,
}

impl Pusher {
    /// Returns the outcome and the messages acknowledged before it. Fails with the outcome of a push that has no result.
    async fn push(&mut self, partition: i16, attempt: u32, call: Option<&Outgoing<'_>>) -> Result<(Outcome, u32), Outcome> {
        let StreamEndpoint { address, opener, queue, ordering, call_timeout, attempt_limit, .. } = &*self.endpoint;
        let dialed;
        let link = match opener {
            Opener::Attached(link) => link.as_ref().ok_or_else(|| Outcome::Unsent(format!("{address} has left")))?,
            Opener::Dialer(dialer) => {
                dialed = self.connect(dialer).await.map_err(Outcome::Unsent)?;
                &dialed.link
            }
        };
        let bodies = call.and_then(|call| call.bodies.upgrade());
        if let Some(call) = call {
            call.may_free.store(true, Release);
        }
        let doubtful = |reason, has_timed_out| {
            let doubt = UnclearFailure { has_timed_out, may_be_too_large: has_timed_out, can_ping: true };
            Outcome::Doubtful { reason, doubt }
        };
        let is_last_attempt = call.and_then(|call| call.is_last_attempt);
        let job = call.filter(|_| link.worker().is_some());
        let epoch = job.and_then(|job| job.epoch);
        let may_have_run = job.map(|job| job.may_have_run);
        let queue = Arc::clone(queue);
        let mut handle = link.push(Push { queue, ordering, partition, attempt, is_last_attempt, epoch, may_have_run, bodies });
        let is_job = job.is_some();
        let mut left = *call_timeout;
        let unread = loop {
            let wait = if is_job { Job::begins_in() } else { left };
            left = left.saturating_sub(wait);
            // Progress matters only if the push is lost or slow. Otherwise it would cost a wakeup for each job.
            let answer = self.deadline.within(wait, handle.result_beyond_progress(job.map(|job| job.messages))).await;
            if let (Some(job), Some(Ok(result))) = (job, &answer)
                && result.succeeded_to.is_some()
            {
                job.exchange.lock().succeeded_to = result.succeeded_to;
            }
            match answer {
                Some(Ok(result)) => match Report::of(result, call.map_or(0, |call| call.messages)) {
                    Report::Ended { outcome, acknowledged, trace } => {
                        if trace.is_some()
                            && let Some(call) = call
                        {
                            call.exchange.lock().trace = trace;
                        }
                        return Ok((outcome, acknowledged));
                    }
                    Report::AcknowledgedFailure { consumed, error, trace } => {
                        if let Some(job) = job {
                            let mut exchange = job.exchange.lock();
                            exchange.acknowledged_error = Some(error);
                            exchange.trace = trace;
                        }
                        return Ok((Outcome::Consumed(consumed), 0));
                    }
                    report @ (Report::Kept { .. } | Report::Recalled) => break Some(report),
                },
                Some(Err(Lost { reason, was_sent: false, .. })) => return Err(Outcome::Unsent(format!("{address}: {reason}"))),
                _ if is_job && handle.is_sent() => break None,
                Some(Err(Lost { reason, .. })) => return Err(doubtful(format!("{address} did not answer: {reason}"), false)),
                None if !left.is_zero() => {}
                None if is_job => {
                    return Err(Outcome::Unsent(format!("{address} has not read its push within {call_timeout:?}")));
                }
                None => {
                    // A health check runs no handler, so it is the stream that hangs.
                    if call.is_none() && matches!(opener, Opener::Dialer(_)) {
                        link.abandon();
                    }
                    if call.is_some() && attempt_limit.is_some_and(|limit| limit.is_last(attempt)) {
                        Box::pin(handle.cancel(*call_timeout)).await;
                    }
                    return Err(doubtful(format!("no reply from {address} within {call_timeout:?} (timeout)"), true));
                }
            }
        };
        self.job = Some(Box::new(Job::new(handle, unread)));
        Err(Outcome::GivenBack)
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

impl Transport for Pusher {
    fn send<'a>(&'a mut self, call: &'a Outgoing<'a>) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            let (outcome, acknowledged) =
                self.push(call.partition, call.attempt, Some(call)).await.unwrap_or_else(|outcome| (outcome, 0));
            call.acknowledged.store(acknowledged, Release);
            outcome
        })
    }

    fn ping(&mut self) -> BoxFuture<'_, Result<bool, PingError>> {
        let failed =
            |outcome: Outcome| PingError { reason: outcome.error().unwrap_or_default().to_owned(), is_undetected: false };
        Box::pin(async move { self.push(0, 1, None).await.map(|_| true).map_err(failed) })
    }

    fn take_job(&mut self) -> Option<Box<Job>> {
        self.job.take()
    }

    fn is_connected(&mut self) -> bool {
        true
    }
}
