//! Connections to the gateways: one call at a time on each, to whichever gateway works.
//!
//! A gateway closes connections that are idle for a minute. A call looks for that first; one that leaves just then ends as
//! [`GatewayError::Unanswered`], and [`Gateways::repeat`] sends it again.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_protocol::backoff::Backoff;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::admission::Admission;
use super::args::table_of;
use super::endpoint::Endpoint;
use super::{GatewayError, GatewayOptions, monitor};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
/// HBase counts as unreachable once every gateway is down and has been silent for this long.
const OUTAGE_AFTER: Duration = Duration::from_secs(5);

/// All gateways. Clones share the connections.
#[derive(Clone, Debug)]
pub struct Gateways {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    options: GatewayOptions,
    endpoints: Vec<Arc<Endpoint>>,
    admission: Admission,
    /// Whose turn it is.
    next: AtomicUsize,
    /// Notified when a gateway goes down or comes back.
    changes: Arc<Notify>,
    monitors: Mutex<JoinSet<()>>,
}

impl Gateways {
    /// Connects to nothing yet.
    #[must_use]
    pub fn new(options: GatewayOptions) -> Self {
        let changes = Arc::default();
        let endpoints = options.addresses.iter().map(|address| Arc::new(Endpoint::new(address, &options, &changes))).collect();
        let (admission, next, monitors) = (Admission::new(options.connections), AtomicUsize::new(0), Mutex::default());
        Self { shared: Arc::new(Shared { options, endpoints, admission, next, changes, monitors }) }
    }

    /// Starts probing the gateways. The probes end with the last clone.
    pub(crate) fn monitor(&self) {
        *self.shared.monitors.lock() = self.shared.endpoints.iter().cloned().map(monitor::run).collect();
    }

    /// Why HBase cannot be reached through any gateway, if the probes show that.
    pub(crate) fn outage(&self) -> Option<String> {
        let reason = |endpoint: &Arc<Endpoint>| {
            let why = endpoint.why_down().filter(|_| endpoint.silent_for() >= OUTAGE_AFTER)?;
            Some(format!("{}: {why}", endpoint.address))
        };
        let reasons: Vec<String> = self.shared.endpoints.iter().map(reason).collect::<Option<_>>()?;
        Some(format!("HBase does not answer through any gateway ({})", reasons.join("; ")))
    }

    #[must_use]
    pub fn options(&self) -> &GatewayOptions {
        &self.shared.options
    }

    /// Calls once: another gateway is tried only if nothing was sent. Returns the struct of the result, which is no error of HBase.
    ///
    /// Safe to drop: the connection of a call that was under way is closed.
    pub(crate) fn call(&self, method: &'static str, args: Bytes) -> BoxFuture<'_, Result<Bytes, GatewayError>> {
        Box::pin(
            async move { self.shared.admission.run(table_of(&args).unwrap_or_default(), self.call_any(method, &args)).await },
        )
    }

    async fn call_any(&self, method: &'static str, args: &Bytes) -> Result<Bytes, GatewayError> {
        let mut reasons = Vec::new();
        for endpoint in self.order() {
            let connected = tokio::select! {
                biased;
                connected = endpoint.connect() => connected.map_err(|error| format!("{}: {error}", endpoint.address)),
                reason = self.superseded(endpoint) => Err(reason),
            };
            let Ok(connection) = connected.map_err(|reason| reasons.push(reason)) else { continue };
            return tokio::select! {
                biased;
                result = endpoint.call(connection, method, args) => result,
                reason = self.superseded(endpoint) => Err(GatewayError::Unanswered { reason }),
            };
        }
        Err(GatewayError::Unreachable { reason: reasons.join("; ") })
    }

    /// Completes, with the reason, once this gateway is down and another is not.
    async fn superseded(&self, endpoint: &Endpoint) -> String {
        loop {
            let changed = self.shared.changes.notified();
            if let Some(why) = endpoint.why_down()
                && self.shared.endpoints.iter().any(|other| other.why_down().is_none())
            {
                return format!("{}: {why}", endpoint.address);
            }
            changed.await;
        }
    }

    /// Calls until there is an answer, or the deadline has come: only for what may be done twice. The last error is returned; after it,
    /// the call may still be carried out if any of its errors says so.
    pub(crate) fn repeat(
        &self,
        method: &'static str,
        args: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Bytes, GatewayError>> {
        Box::pin(async move {
            let mut failures = 0;
            let mut uncertain = None;
            loop {
                let error = match timeout_at(deadline, self.call(method, args.clone())).await {
                    Ok(Ok(body)) => return Ok(body),
                    Ok(Err(error)) => error,
                    Err(_) => GatewayError::Unanswered { reason: "the deadline has passed".to_owned() },
                };
                failures += 1;
                let jittered = BACKOFF.jittered(failures, fastrand::f64());
                if error.may_have_been_carried_out() && error.is_retryable() {
                    uncertain = Some(error.clone());
                }
                if !error.is_retryable() || Instant::now() + jittered >= deadline {
                    return Err(if error.is_retryable() { uncertain.unwrap_or(error) } else { error });
                }
                tracing::debug!(method, %error, "retrying the call");
                sleep(jittered).await;
            }
        })
    }

    /// All gateways in turn, with those that have failed at the end.
    fn order(&self) -> Vec<&Endpoint> {
        let (mut order, now): (Vec<&Endpoint>, _) = (self.shared.endpoints.iter().map(Arc::as_ref).collect(), Instant::now());
        let first = self.shared.next.fetch_add(1, Ordering::Relaxed) % order.len().max(1);
        order.rotate_left(first);
        order.sort_by_cached_key(|endpoint| endpoint.rank(now));
        order
    }
}
