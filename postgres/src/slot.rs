//! A connection that is replaced when it breaks.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::connection::{Connection, Listener};
use crate::error::{Error, ErrorKind};
use crate::server::Server;

/// For this long after a failed attempt to connect, callers get its error.
const RETRY_DELAY: Duration = Duration::from_millis(100);

pub(crate) struct Slot {
    server: Arc<Server>,
    listener: Option<Listener>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    connection: Option<Arc<Connection>>,
    /// The process id of the last connection's backend.
    backend: Option<i32>,
    failure: Option<(Instant, Error)>,
}

impl Slot {
    pub(crate) fn new(server: Arc<Server>, listener: Option<Listener>) -> Self {
        Self { server, listener, state: Mutex::default() }
    }

    /// Returns the open connection, or makes one attempt to connect. The error is never [`ErrorKind::Unknown`].
    pub(crate) async fn get(&self) -> Result<Arc<Connection>, Error> {
        let mut state = self.state.lock().await;
        match (&state.connection, &state.failure) {
            (Some(connection), _) if !connection.is_closed() => return Ok(Arc::clone(connection)),
            (_, Some((at, error))) if at.elapsed() < RETRY_DELAY => return Err(error.clone()),
            _ => {}
        }
        match self.replace(state.backend).await {
            Ok((connection, backend)) => {
                let connection = Arc::new(connection);
                *state = State { connection: Some(Arc::clone(&connection)), backend: Some(backend), failure: None };
                Ok(connection)
            }
            Err(error) => {
                let error = if error.is_retryable() { error.with_kind(ErrorKind::Unavailable) } else { error };
                state.failure = Some((Instant::now(), error.clone()));
                Err(error)
            }
        }
    }

    /// A backend that waits for a standby outlives its connection. If each were replaced, a stalled standby would use up
    /// `max_connections`.
    async fn replace(&self, former: Option<i32>) -> Result<(Connection, i32), Error> {
        const SQL: &str =
            "SELECT pg_backend_pid(), EXISTS (SELECT FROM pg_stat_activity WHERE pid = $1 AND wait_event = 'SyncRep')";
        let connection = self.server.connect(self.listener.clone()).await?;
        let row = connection.query_one(SQL, &[&former]).await?;
        if row.get(1) {
            // That standby may have been promoted while this server kept running.
            self.server.try_next_host_first();
            return Err(Error::new(ErrorKind::Unavailable, "PostgreSQL is waiting for its synchronous standby"));
        }
        Ok((connection, row.get(0)))
    }
}

impl fmt::Debug for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Slot").field("url", &self.server.url).finish_non_exhaustive()
    }
}
