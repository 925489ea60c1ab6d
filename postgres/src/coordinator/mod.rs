//! The metadata tree in PostgreSQL.
//!
//! `tables.sql` has the tables and the two functions that change them. The `keeper` holds one `session` at a time on one connection,
//! which also carries the `calls` and the notifications for `watches`. `expiry` decides when a session is over.

mod calls;
mod expiry;
mod keeper;
mod session;
mod tree;
mod watches;

use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::{
    BoxFuture, CoordinationError, Coordinator, Created, MAX_PAYLOAD_BYTES, Node, NodeKind, Observed, ROOT, SessionState,
    check_path, child_of, with_number,
};
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;

use self::calls::{Call, Reply};
use self::keeper::{Keeper, Shared};
use self::tree::{Action, Write, Written};
use crate::database::Database;
use crate::error::{Error, ErrorKind};

/// A session with PostgreSQL, and the next one when that is lost. Dropping it ends the session in the background;
/// [`close`](Coordinator::close) waits for that.
#[derive(Debug)]
pub struct PostgresCoordinator {
    shared: Arc<Shared>,
    /// Cancelled when the keeper's thread is done.
    ended: CancellationToken,
}

impl PostgresCoordinator {
    /// Establishes the first session. Its ephemeral nodes are deleted `session_timeout` after its last renewal.
    ///
    /// # Errors
    /// One attempt is made. [`Error::is_retryable`] says whether another is worthwhile.
    pub async fn connect(database: &Database, session_timeout: Duration) -> Result<Self, Error> {
        Self::start(database, session_timeout).await
    }

    fn start(database: &Database, session_timeout: Duration) -> BoxFuture<'_, Result<Self, Error>> {
        Box::pin(async move {
            let coordinator = Self { shared: Arc::new(Shared::new()), ended: CancellationToken::new() };
            let (first, established) = oneshot::channel();
            let keeper = Keeper::new(database.clone(), session_timeout, Arc::clone(&coordinator.shared), first);
            let ended = coordinator.ended.clone().drop_guard();
            // On its own thread, so that a busy broker does not miss a renewal.
            let thread = std::thread::Builder::new().name("pg-session".to_owned()).spawn(move || {
                if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() {
                    runtime.block_on(keeper.run());
                    // Does not wait for a name lookup that hangs.
                    runtime.shutdown_background();
                }
                drop(ended);
            });
            let no_thread = || Error::new(ErrorKind::Unavailable, "cannot start the thread of the PostgreSQL session");
            thread.map_err(|_| no_thread())?;
            established.await.map_err(|_| no_thread())?.map(|()| coordinator)
        })
    }

    async fn call<T>(&self, path: &str, call: impl FnOnce(String, Reply<T>) -> Call) -> Result<T, CoordinationError> {
        check_path(path)?;
        let queue = self.shared.calls.lock().clone()?;
        let (reply, answer) = oneshot::channel();
        match queue.reserve().await {
            Ok(permit) => permit.send(call(path.to_owned(), reply)),
            Err(_) => drop(reply),
        }
        // A call that is sent just as the session ends stays in the channel until the last sender is gone.
        drop(queue);
        answer.await.unwrap_or_else(|_| {
            let lost = || CoordinationError::Away("the session with PostgreSQL was lost during the call".to_owned());
            Err(if self.shared.closing.is_cancelled() { CoordinationError::Closed } else { lost() })
        })
    }

    async fn write(
        &self,
        action: Action,
        path: &str,
        payload: &[u8],
        version: Option<i32>,
    ) -> Result<Written, CoordinationError> {
        if payload.len() > MAX_PAYLOAD_BYTES {
            return Err(CoordinationError::TooLarge { path: path.to_owned(), size: payload.len() });
        }
        self.call(path, |path, reply| Call::Write(Write { action, path, payload: payload.to_vec(), version }, reply)).await
    }
}

impl Coordinator for PostgresCoordinator {
    fn create<'a>(
        &'a self,
        path: &'a str,
        payload: &'a [u8],
        kind: NodeKind,
    ) -> BoxFuture<'a, Result<Created, CoordinationError>> {
        Box::pin(async move {
            let named = |number: i32| match kind {
                NodeKind::EphemeralSequential => with_number(path, number.unsigned_abs()),
                NodeKind::Persistent | NodeKind::Ephemeral => path.to_owned(),
            };
            check_path(path).and_then(|()| check_path(&named(0)))?;
            let written = self.write(Action::Create(kind), path, payload, None).await?;
            Ok(Created { path: named(written.number), session: written.session })
        })
    }

    fn get<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Option<Node>, CoordinationError>> {
        Box::pin(self.call(path, Call::Get))
    }

    fn set<'a>(
        &'a self,
        path: &'a str,
        payload: &'a [u8],
        version: Option<i32>,
    ) -> BoxFuture<'a, Result<i32, CoordinationError>> {
        Box::pin(async move { Ok(self.write(Action::Set, path, payload, version).await?.number) })
    }

    fn delete<'a>(&'a self, path: &'a str, version: Option<i32>) -> BoxFuture<'a, Result<(), CoordinationError>> {
        Box::pin(async move {
            if path == ROOT {
                return Err(CoordinationError::BadPath { path: path.to_owned(), why: "the root cannot be deleted" });
            }
            self.write(Action::Delete, path, &[], version).await.map(drop)
        })
    }

    fn children<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Option<Vec<String>>, CoordinationError>> {
        Box::pin(self.call(path, Call::Children))
    }

    fn children_with_prefix<'a>(
        &'a self,
        path: &'a str,
        prefix: &'a str,
    ) -> BoxFuture<'a, Result<Vec<String>, CoordinationError>> {
        Box::pin(async move { Ok(self.call(&child_of(path, prefix), Call::Completions).await?.unwrap_or_default()) })
    }

    fn possibly_empty_children<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Vec<String>, CoordinationError>> {
        Box::pin(async move { Ok(self.call(path, Call::EmptyChildren).await?.unwrap_or_default()) })
    }

    fn watch_node(&self, path: &str) -> watch::Receiver<Observed<Option<Node>>> {
        self.shared.watches.nodes.watch(path)
    }

    fn watch_children(&self, path: &str) -> watch::Receiver<Observed<Option<Vec<String>>>> {
        self.shared.watches.children.watch(path)
    }

    fn session(&self) -> watch::Receiver<SessionState> {
        self.shared.state.subscribe()
    }

    fn name(&self) -> &'static str {
        "PostgreSQL"
    }

    fn outage(&self) -> Option<watch::Receiver<Option<String>>> {
        Some(self.shared.outage.subscribe())
    }

    fn batch_size(&self) -> usize {
        tree::GROUP
    }

    /// Other roles can read a table only after a grant.
    fn is_private(&self) -> bool {
        true
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.shared.closing.cancel();
            self.ended.cancelled().await;
        })
    }
}

impl Drop for PostgresCoordinator {
    fn drop(&mut self) {
        self.shared.closing.cancel();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::mpsc;

    use super::*;

    #[test]
    fn a_call_that_is_sent_as_the_session_ends_is_answered() {
        let coordinator = PostgresCoordinator { shared: Arc::new(Shared::new()), ended: CancellationToken::new() };
        let (sender, receiver) = mpsc::channel(1);
        *coordinator.shared.calls.lock() = Ok(sender);
        let call = coordinator.call("/n", |path, reply| {
            drop(receiver);
            *coordinator.shared.calls.lock() = Err(CoordinationError::Away("no session".to_owned()));
            Call::Get(path, reply)
        });
        assert!(matches!(call.now_or_never(), Some(Err(CoordinationError::Away(_)))));
    }
}
