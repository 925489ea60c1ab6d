//! Serves a session's calls and watches. Calls that arrive during a round trip share the next one.
//!
//! One task does both, so a watch never shows an older snapshot after a newer one.

use std::collections::HashMap;
use std::convert::Infallible;

use futures_util::future::{join, join4};
use hqueue_coordination::{CoordinationError, Node};
use tokio::sync::{mpsc, oneshot};

use super::tree::{self, Action, GROUP, Write, Written};
use super::watches::{Paths, Watches};
use crate::connection::Connection;
use crate::error::{Error, ErrorKind};

pub(super) type Reply<T> = oneshot::Sender<Result<T, CoordinationError>>;

#[derive(Debug)]
pub(super) enum Call {
    Write(Write, Reply<Written>),
    Get(String, Reply<Option<Node>>),
    Children(String, Reply<Option<Vec<String>>>),
    EmptyChildren(String, Reply<Option<Vec<String>>>),
    Completions(String, Reply<Option<Vec<String>>>),
}

#[derive(Debug)]
pub(super) struct Calls<'a> {
    pub(super) connection: &'a Connection,
    pub(super) session: i64,
    pub(super) watches: &'a Watches,
}

impl Calls<'_> {
    /// Returns only if the watches cannot be read, which must end the session.
    pub(super) async fn serve(&self, mut queue: mpsc::Receiver<Call>) -> Result<Infallible, Error> {
        tree::prepare(self.connection).await?;
        loop {
            let first = tokio::select! {
                Some(call) = queue.recv() => Some(call),
                () = self.watches.any_stale() => None,
            };
            let calls = first.into_iter().chain(std::iter::from_fn(|| queue.try_recv().ok())).take(GROUP).collect();
            self.round_trip(calls).await?;
        }
    }

    /// Sends the writes, and behind them the reads for calls and for stale watches. Results are published in the same order.
    async fn round_trip(&self, calls: Vec<Call>) -> Result<(), Error> {
        let (mut writes, mut gets, mut lists) = <((Vec<_>, Vec<_>), (Vec<_>, Vec<_>), (Vec<_>, Vec<_>))>::default();
        let mut prefixes = <(Vec<_>, Vec<_>)>::default();
        let mut parents = <(Vec<_>, Vec<_>)>::default();
        for call in calls {
            match call {
                Call::Write(write, reply) => writes.extend([(write, reply)]),
                Call::Get(path, reply) => gets.extend([(path, reply)]),
                Call::Children(path, reply) => lists.extend([(path, reply)]),
                Call::EmptyChildren(path, reply) => parents.extend([(path, reply)]),
                Call::Completions(path, reply) => prefixes.extend([(path, reply)]),
            }
        }
        let Watches { nodes, children, .. } = self.watches;
        let stale_entries = self.watches.take_stale_entries();
        let (stale_nodes, stale_lists) = (nodes.take_stale(GROUP), children.take_stale(GROUP));
        gets.0.extend_from_slice(&stale_nodes);
        gets.0.extend_from_slice(&stale_entries);
        lists.0.extend_from_slice(&stale_lists);
        let connection = self.connection;
        let read = || {
            join4(
                tree::nodes(connection, &gets.0),
                tree::children(connection, &lists.0),
                tree::completions(connection, &prefixes.0),
                tree::empty_children(connection, &parents.0),
            )
        };
        let (mut outcomes, mut results) = join(self.commit(&writes.0), read()).await;
        // One large write must not fail the small ones that would free the disk.
        if outcomes.len() > 1 && matches!(outcomes.first(), Some(Err(CoordinationError::NoSpace(_)))) {
            outcomes.clear();
            for write in writes.0.chunks(1) {
                outcomes.extend(self.commit(write).await);
            }
            results = read().await;
        }
        let (found, listed, completed, empty) = results;
        self.reply_to_writes(writes.0, writes.1, outcomes);
        reply_to_reads(&found, &gets.0, gets.1);
        reply_to_reads(&listed, &lists.0, lists.1);
        reply_to_reads(&completed, &prefixes.0, prefixes.1);
        reply_to_reads(&empty, &parents.0, parents.1);
        for path in &stale_entries {
            match &found {
                Ok(found) => children.publish_entry(path, found.contains_key(path)),
                Err(_) => children.invalidate_parent(path),
            }
        }
        refresh(nodes, &stale_nodes, found)?;
        refresh(children, &stale_lists, listed)
    }

    fn reply_to_writes(
        &self,
        writes: Vec<Write>,
        replies: Vec<Reply<Written>>,
        outcomes: Vec<Result<Written, CoordinationError>>,
    ) {
        for ((write, reply), outcome) in writes.into_iter().zip(replies).zip(outcomes) {
            if let (Action::Set, Ok(written)) = (write.action, &outcome) {
                let node = Node { payload: write.payload, version: written.number, owner_session: written.session };
                self.watches.nodes.publish(&write.path, Some(node));
            }
            let _ = reply.send(outcome);
        }
    }

    async fn commit(&self, writes: &[Write]) -> Vec<Result<Written, CoordinationError>> {
        let outcomes = tree::write(self.connection, self.session, writes).await;
        outcomes.unwrap_or_else(|error| vec![Err(coordination_error(&error)); writes.len()])
    }
}

fn refresh<T: PartialEq>(watches: &Paths<T>, stale: &[String], found: Result<HashMap<String, T>, Error>) -> Result<(), Error> {
    if !stale.is_empty() {
        let mut found = found?;
        stale.iter().for_each(|path| watches.publish(path, found.remove(path)));
    }
    Ok(())
}

fn reply_to_reads<T: Clone>(found: &Result<HashMap<String, T>, Error>, paths: &[String], replies: Vec<Reply<Option<T>>>) {
    for (path, reply) in paths.iter().zip(replies) {
        let _ = reply.send(found.as_ref().map(|found| found.get(path).cloned()).map_err(coordination_error));
    }
}

fn coordination_error(error: &Error) -> CoordinationError {
    let reason = format!("PostgreSQL: {error}");
    match error.kind() {
        ErrorKind::NoSpace => CoordinationError::NoSpace(reason),
        ErrorKind::Unavailable | ErrorKind::Unknown => CoordinationError::Away(reason),
        _ => CoordinationError::Failed(reason),
    }
}
