//! Holds a session, and begins the next one when it is lost.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use hqueue_coordination::{CoordinationError, SessionState};
use hqueue_protocol::backoff::Backoff;
use hqueue_protocol::log_gate::LogGate;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::calls::{Call, Calls};
use super::expiry::Expiry;
use super::session::Session;
use super::tree::GROUP;
use super::watches::Watches;
use crate::database::Database;
use crate::error::{Error, ErrorKind};
use crate::slot::Slot;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
/// How often the same reason for having no session is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// If closing a session takes longer, it is left to expire.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// What the coordinator's handle shares with its [`Keeper`].
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) state: watch::Sender<SessionState>,
    /// The queue of the current session, or why there is none.
    pub(super) calls: Mutex<Result<mpsc::Sender<Call>, CoordinationError>>,
    /// Why there is no session.
    pub(super) outage: watch::Sender<Option<String>>,
    pub(super) watches: Watches,
    pub(super) closing: CancellationToken,
    /// The id of the current session.
    session: AtomicI64,
}

impl Shared {
    pub(super) fn new() -> Self {
        Self {
            state: watch::Sender::new(SessionState::Away),
            calls: Mutex::new(Err(CoordinationError::Away("no session with PostgreSQL yet".to_owned()))),
            outage: watch::Sender::new(None),
            watches: Watches::default(),
            closing: CancellationToken::new(),
            session: AtomicI64::new(0),
        }
    }

    fn set_away(&self, error: &Error) {
        *self.calls.lock() = Err(CoordinationError::Away(format!("no session with PostgreSQL: {error}")));
        self.outage.send_replace(Some(error.to_string()));
        self.state.send_if_modified(|state| std::mem::replace(state, SessionState::Away) != SessionState::Away);
    }

    fn set_closed(&self) {
        *self.calls.lock() = Err(CoordinationError::Closed);
        self.state.send_replace(SessionState::Closed);
        self.watches.end();
    }
}

#[derive(Debug)]
pub(super) struct Keeper {
    database: Database,
    slot: Slot,
    session_timeout: Duration,
    shared: Arc<Shared>,
    /// Told whether the first session could be established.
    first: Option<oneshot::Sender<Result<(), Error>>>,
}

impl Keeper {
    pub(super) fn new(
        database: Database,
        session_timeout: Duration,
        shared: Arc<Shared>,
        first: oneshot::Sender<Result<(), Error>>,
    ) -> Self {
        let listening = Arc::clone(&shared);
        let slot = database.listening_slot(Arc::new(move |payload| {
            listening.watches.notified(payload, listening.session.load(Ordering::Relaxed));
        }));
        Self { database, slot, session_timeout, shared, first: Some(first) }
    }

    /// Runs until the coordinator is closed, or the first session fails.
    pub(super) async fn run(mut self) {
        let closing = self.shared.closing.clone();
        let (mut failures, mut warnings) = (0u32, LogGate::new(LOG_INTERVAL));
        while let Some(begun) = closing.run_until_cancelled(self.begin()).await {
            let error = match begun {
                Ok(session) => {
                    let Some(error) = self.hold(&session).await else { break };
                    (failures, warnings) = (0, LogGate::new(LOG_INTERVAL));
                    error
                }
                Err(error) => error,
            };
            if let Some(first) = self.first.take() {
                let _ = first.send(Err(error));
                break;
            }
            self.shared.set_away(&error);
            let why = error.to_string();
            if warnings.pass_reason(&why).is_some() {
                tracing::warn!(why, event = "postgres_session_failed", "no session with PostgreSQL");
            }
            failures = failures.saturating_add(1);
            closing.run_until_cancelled(sleep(BACKOFF.delay(failures).mul_f64(1.0 + fastrand::f64() / 2.0))).await;
        }
    }

    async fn begin(&self) -> Result<Session, Error> {
        Session::begin(self.slot.get().await?, self.database.schema(), self.session_timeout).await
    }

    /// Returns why the session was lost, or `None` once it is closed.
    ///
    /// A lost session is left to expire. Its nodes then keep other brokers from taking over while this one reconnects.
    async fn hold(&mut self, session: &Session) -> Option<Error> {
        let (shared, id) = (&*self.shared, session.id);
        let (sender, queue) = mpsc::channel(2 * GROUP);
        let (mut sender, expiry) = (Some(sender), Expiry::new(self.first.is_some()));
        let on_renewal = |until| {
            if let Some(sender) = sender.take() {
                *shared.calls.lock() = Ok(sender);
                shared.outage.send_replace(None);
                tracing::info!(session = %format_args!("{id:#x}"), timeout = ?self.session_timeout, "established a session with PostgreSQL");
            }
            shared.state.send_replace(SessionState::Held { id, lease_until: Some(until) });
            if let Some(first) = self.first.take() {
                let _ = first.send(Ok(()));
            }
        };
        shared.session.store(id, Ordering::Relaxed);
        // Notifications were missed while there was no connection.
        shared.watches.invalidate_all();
        let calls = Calls { connection: &session.connection, session: id, watches: &shared.watches };
        let lost = tokio::select! {
            biased;
            () = shared.closing.cancelled() => None,
            Err(error) = session.keep(expiry, on_renewal) => Some(error),
            Err(error) = calls.serve(queue) => Some(error),
            () = session.connection.closed() => Some(Error::new(ErrorKind::Unavailable, "the connection was lost")),
        };
        if lost.is_none() {
            shared.set_closed();
            if !matches!(timeout(CLOSE_TIMEOUT, session.end()).await, Ok(Ok(()))) {
                tracing::warn!("cannot confirm that the PostgreSQL session was closed; it expires after its timeout");
            }
        }
        session.connection.close();
        lost
    }
}

/// Also after a panic, nobody is left waiting.
impl Drop for Keeper {
    fn drop(&mut self) {
        self.shared.set_closed();
    }
}
