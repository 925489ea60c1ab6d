//! A table's descriptor, which is read again while it is in use because an operator can alter it.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::shared::Shared;
use crate::gateway::GatewayError;
use crate::generated::TTableDescriptor;
use crate::table::{self, TableName};

const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct WatchedTable {
    pub(super) shared: Arc<Shared>,
    pub(super) name: TableName,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// `None` while the table does not exist.
    descriptor: Option<TTableDescriptor>,
    /// The table is being altered, so `descriptor` is out of date.
    is_stale: bool,
    read_at: Instant,
    refresh: JoinSet<Result<Option<TTableDescriptor>, GatewayError>>,
}

impl WatchedTable {
    pub(super) fn new(shared: &Arc<Shared>, name: TableName, descriptor: Option<TTableDescriptor>) -> Self {
        let state = Mutex::new(State { descriptor, is_stale: false, read_at: Instant::now(), refresh: JoinSet::new() });
        Self { shared: Arc::clone(shared), name, state }
    }

    /// Reports no TTLs until the next refresh.
    pub(super) fn invalidate(&self) {
        let mut state = self.state.lock();
        (state.is_stale, state.read_at, state.refresh) = (true, Instant::now(), JoinSet::new());
    }

    /// The name and TTL in seconds of each family. `i32::MAX` means none.
    pub(super) fn ttls(&self) -> Vec<(String, i32)> {
        let families = self.read(|table| table.columns.clone()).flatten().filter(|_| !self.state.lock().is_stale);
        let families = families.into_iter().flatten();
        families.map(|family| (String::from_utf8_lossy(&family.name).into(), family.time_to_live.unwrap_or(i32::MAX))).collect()
    }

    /// Refreshes in the background, because puts must not depend on the HBase master.
    pub(super) fn read<R>(&self, read: impl FnOnce(&TTableDescriptor) -> R) -> Option<R> {
        let mut state = self.state.lock();
        if let Some(Ok(Ok(Some(descriptor)))) = state.refresh.try_join_next() {
            (state.descriptor, state.is_stale) = (Some(descriptor), false);
        }
        if state.refresh.is_empty() && state.read_at.elapsed() >= REFRESH_INTERVAL {
            state.read_at = Instant::now();
            let (shared, name) = (Arc::clone(&self.shared), self.name.clone());
            let refresh = async move { table::find_descriptor(&shared.background, &name, shared.read_deadline()).await };
            state.refresh.spawn_on(refresh, &self.shared.runtime);
        }
        state.descriptor.as_ref().map(read)
    }
}
