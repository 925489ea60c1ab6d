//! Serves a session's calls and watches. Calls that arrive during a round trip share the next one.
//!
//! One task does both, so a watch never shows an older snapshot after a newer one.

use std::collections::HashMap;
use std::convert::Infallible;

use hqueue_coordination::{CoordinationError, Node};
use tokio::sync::{mpsc, oneshot};

use super::tree::{self, Action, Write, Written};
use super::watches::Watches;
use crate::connection::Connection;
use crate::error::{Error, ErrorKind};

/// The most calls, or watched paths, in one statement. A heartbeat may have to wait for it.
pub(super) const GROUP: usize = 128;

pub(super) type Reply<T> = oneshot::Sender<Result<T, CoordinationError>>;

#[derive(Debug)]
pub(super) enum Call {
    Write(Write, Reply<Written>),
    Get(String, Reply<Option<Node>>),
    Children(String, Reply<Option<Vec<String>>>),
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
        loop {
            let mut calls = Vec::new();
            tokio::select! {
                1.. = queue.recv_many(&mut calls, GROUP) => self.answer(calls).await,
                () = self.watches.any_stale() => self.refresh().await?,
            }
        }
    }

    async fn answer(&self, calls: Vec<Call>) {
        let (mut writes, mut gets, mut lists) = <((Vec<_>, Vec<_>), (Vec<_>, Vec<_>), (Vec<_>, Vec<_>))>::default();
        for call in calls {
            match call {
                Call::Write(write, reply) => writes.extend([(write, reply)]),
                Call::Get(path, reply) => gets.extend([(path, reply)]),
                Call::Children(path, reply) => lists.extend([(path, reply)]),
            }
        }
        if !writes.0.is_empty() {
            self.write(writes.0, writes.1).await;
        }
        reply_to_reads(&tree::nodes(self.connection, &gets.0).await, &gets.0, gets.1);
        reply_to_reads(&tree::children(self.connection, &lists.0).await, &lists.0, lists.1);
    }

    async fn write(&self, writes: Vec<Write>, replies: Vec<Reply<Written>>) {
        let mut outcomes = self.commit(&writes).await;
        // One large write must not fail the small ones that would free the disk.
        if writes.len() > 1 && matches!(outcomes.first(), Some(Err(CoordinationError::NoSpace(_)))) {
            outcomes.clear();
            for write in writes.chunks(1) {
                outcomes.extend(self.commit(write).await);
            }
        }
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

    async fn refresh(&self) -> Result<(), Error> {
        let Watches { nodes, children } = self.watches;
        let paths = nodes.take_stale(GROUP);
        let mut found = tree::nodes(self.connection, &paths).await?;
        paths.iter().for_each(|path| nodes.publish(path, found.remove(path)));
        let paths = children.take_stale(GROUP);
        let mut found = tree::children(self.connection, &paths).await?;
        paths.iter().for_each(|path| children.publish(path, found.remove(path)));
        Ok(())
    }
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
