//! The connections that a server has: their tasks, and what is done to all of them.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::{AbortHandle, Id, JoinError, JoinSet};
use tokio::time::{interval, sleep};

use super::connection::Connection;
use super::handshake::{Accepted, establish};
use super::shared::Shared;
use super::upgrade::hand_over;
use super::watch::Watch;

/// How often deadlines are looked at while a server stops: some are short.
const STOPPING_SWEEP: Duration = Duration::from_millis(250);

/// Owns a task for each connection.
#[derive(Debug)]
pub(super) struct Connections {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
    /// With the number of each connection, in order of arrival.
    watches: HashMap<Id, (u64, Arc<Watch>)>,
    /// Connections that may still be unauthenticated, by number.
    evictable: BTreeMap<u64, AbortHandle>,
}

impl Connections {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, tasks: JoinSet::new(), watches: HashMap::new(), evictable: BTreeMap::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.watches.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.watches.is_empty()
    }

    pub(super) fn add(&mut self, socket: Accepted, peer: SocketAddr) {
        let watch = Arc::new(Watch::new(self.shared.security.is_none()));
        let task = self.tasks.spawn(serve(self.shared.clone(), watch.clone(), socket, peer));
        let (id, number) = (task.id(), self.shared.counters.accepted_connections());
        if !watch.is_authenticated() {
            self.evictable.insert(number, task);
        }
        self.watches.insert(id, (number, watch));
        self.shared.counters.opened();
    }

    /// Drops the oldest unauthenticated connection, so that such peers cannot occupy every slot. False if there is none.
    pub(super) fn evict_unauthenticated(&mut self) -> bool {
        while let Some((_, task)) = self.evictable.pop_first() {
            if self.watches.get(&task.id()).is_some_and(|(_, watch)| !watch.is_authenticated()) {
                task.abort();
                self.shared.counters.expired();
                return true;
            }
        }
        false
    }

    /// Waits for one to end; `None` if there is none. Cancel-safe.
    pub(super) async fn ended(&mut self) -> Option<()> {
        let ended = self.tasks.join_next_with_id().await?;
        let id = ended.as_ref().map_or_else(JoinError::id, |(id, ())| *id);
        if let Err(error) = ended
            && error.is_panic()
        {
            tracing::error!(%error, event = "panic", "the task of a connection panicked, the connection is closed");
        }
        if let Some((number, watch)) = self.watches.remove(&id) {
            self.evictable.remove(&number);
            watch.close();
        }
        self.shared.counters.closed();
        Some(())
    }

    /// Wakes those whose deadline has passed.
    pub(super) fn sweep(&self) {
        let now = self.shared.clock.now();
        self.watches.values().for_each(|(_, watch)| watch.wake_if_due(now));
    }

    /// Lets the calls in hand end, for up to `grace`, then cuts the rest off. Returns how many connections were cut off.
    pub(super) async fn stop(mut self, grace: Duration) -> usize {
        let mut sweeps = interval(self.shared.options.sweep_period().min(STOPPING_SWEEP));
        self.shared.stop();
        self.watches.values().for_each(|(_, watch)| watch.wake());
        let mut over = pin!(sleep(grace));
        loop {
            tokio::select! {
                ended = self.ended() => if ended.is_none() { return 0 },
                _ = sweeps.tick() => self.sweep(),
                () = &mut over => break,
            }
        }
        let cut_off = self.len();
        self.tasks.abort_all();
        while self.ended().await.is_some() {}
        cut_off
    }
}

async fn serve(shared: Arc<Shared>, watch: Arc<Watch>, socket: Accepted, peer: SocketAddr) {
    let Some(established) = establish(&shared, &watch, socket, peer).await else { return };
    if let Some((stream, to)) = Connection::new(Arc::clone(&shared), Arc::clone(&watch), established, peer).serve().await {
        hand_over(&shared, &watch, stream, to).await;
    }
}
