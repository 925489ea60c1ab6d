//! Tells a frozen broker from a slow call, by pinging the broker on a separate connection.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, timeout, timeout_at};

use super::ClientError;
use super::connection::{Connection, ReplyReceiver};
use crate::generated::{HQueueError, TErrorReason};
use crate::rpc::{Method, Ping};
use crate::wire::{Kind, Protocol};

/// How often the broker of an unanswered call is checked.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A broker that has failed is tried last for this long.
const AVOID_FOR: Duration = Duration::from_secs(30);
const IDLE_PING_TIMEOUT: Duration = Duration::from_secs(2);

/// What a client and the clients derived from it know about their brokers.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// How long a ping may go unanswered. Unset: brokers are not checked.
    pub(super) patience: OnceLock<Duration>,
    pub(super) pings_idle: AtomicBool,
    brokers: Mutex<HashMap<String, Broker>>,
}

#[derive(Debug, Default)]
struct Broker {
    failed_at: Option<Instant>,
    silent_at: Option<Instant>,
    probe: Arc<tokio::sync::Mutex<Probe>>,
}

#[derive(Debug, Default)]
struct Probe {
    connection: Option<Connection>,
    checked_at: Option<Instant>,
}

impl Health {
    fn brokers(&self) -> MutexGuard<'_, HashMap<String, Broker>> {
        self.brokers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn avoid(&self, address: &str) {
        self.brokers().entry(address.to_owned()).or_default().failed_at = Some(Instant::now());
    }

    /// Moves the brokers that have failed recently to the end, and forgets those that are not listed.
    pub(super) fn rank(&self, addresses: &mut [String]) {
        let mut brokers = self.brokers();
        brokers.retain(|address, _| addresses.contains(address));
        addresses.sort_by_key(|address| brokers.get(address)?.failed_at.filter(|at| at.elapsed() < AVOID_FOR));
    }

    /// Whether the connection's broker has been found silent since the connection was made.
    pub(super) fn has_given_up(&self, connection: &Connection) -> bool {
        self.patience.get().is_some()
            && self.brokers().get(connection.address()).is_some_and(|broker| broker.silent_at > Some(connection.opened()))
    }

    /// Pings the connection's broker unless that has just been done, and returns whether to give up on it. Only silence counts: a
    /// broker that rejects the ping or its connection is still running.
    pub(super) async fn check(
        &self,
        connection: &Connection,
        open: impl Future<Output = Result<Connection, ClientError>>,
    ) -> bool {
        let Some(patience) = self.patience.get() else { return false };
        let probe = Arc::clone(&self.brokers().entry(connection.address().to_owned()).or_default().probe);
        let mut probe = probe.lock().await;
        if !self.has_given_up(connection) && probe.checked_at.is_none_or(|at| at.elapsed() >= CHECK_INTERVAL) {
            let kept = probe.connection.take().filter(|kept| !kept.is_broken() && !kept.is_idle());
            let pinged = async {
                let connection = if let Some(kept) = kept { kept } else { open.await.ok()? };
                ping(&connection).await;
                Some(connection)
            };
            if let Ok(answered) = timeout(*patience, pinged).await {
                probe.connection = answered;
            } else {
                let (mut brokers, now) = (self.brokers(), Some(Instant::now()));
                let broker = brokers.entry(connection.address().to_owned()).or_default();
                (broker.failed_at, broker.silent_at) = (now, now);
            }
            probe.checked_at = Some(Instant::now());
        }
        self.has_given_up(connection)
    }
}

/// The ping on an idle connection, with its deadline. It outlives a caller that gives up, so that the next one waits for it too.
#[derive(Debug, Default)]
pub(super) struct IdlePing(Option<(ReplyReceiver, Instant)>);

impl IdlePing {
    pub(super) async fn send(&mut self, connection: &Connection) -> Result<(), ClientError> {
        let reply = connection.start(Ping::NAME, Bytes::from_static(&[0])).await?;
        self.0 = Some((reply, Instant::now() + IDLE_PING_TIMEOUT));
        Ok(())
    }

    /// Returns whether the connection can be used. Any reply proves that, including an error. Cancel-safe.
    pub(super) async fn confirm(&mut self, connection: &Connection) -> bool {
        if connection.is_idle() && self.send(connection).await.is_err() {
            return false;
        }
        let Some((reply, deadline)) = &mut self.0 else { return true };
        let reply = timeout_at(*deadline, reply).await;
        self.0 = None;
        matches!(reply, Ok(Ok(Ok(_) | Err(ClientError::Exception { .. }))))
    }
}

/// Returns whether the broker is fit for calls. It is not if it has lost its session, or if the connection breaks.
pub(super) async fn ping(connection: &Connection) -> bool {
    let reply = async { connection.reply(connection.start(Ping::NAME, Bytes::from_static(&[0])).await?).await };
    match reply.await {
        Ok(body) => lost_session(&body).is_none(),
        Err(error) => !matches!(error, ClientError::Lost { .. }),
    }
}

/// The refusal in the result of any method, if its reason is `NO_SESSION`.
pub(super) fn lost_session(result: &[u8]) -> Option<HQueueError> {
    refusal(result).filter(|error| error.typed_reason() == Some(TErrorReason::NO_SESSION))
}

/// The refusal in the result of any method.
pub(super) fn refusal(result: &[u8]) -> Option<HQueueError> {
    if !result.starts_with(&[Kind::Struct.binary_code(), 0, 1]) {
        return None;
    }
    Ping::decode_result(Protocol::Binary, result).ok()?.err()
}
