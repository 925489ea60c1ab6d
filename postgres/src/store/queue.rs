//! What the parts of the backend share for one open queue.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use tokio::sync::RwLock;

use super::lost::Witness;
use super::pool::Pool;
use super::shared::Shared;
use super::tables::Table;

#[derive(Debug)]
pub(super) struct Queue {
    pub(super) shared: Arc<Shared>,
    pub(super) table: Table,
    /// Shared by ordinary writes. It is exclusive under a size limit, and for fencing from outside a write.
    pub(super) writing: RwLock<()>,
    /// The latest value of the column `ordinal`, which orders blocks across partitions for the size limit.
    pub(super) ordinal: AtomicI64,
    pub(super) witness: Witness,
}

impl Queue {
    pub(super) fn new(shared: Arc<Shared>, table: Table) -> Self {
        Self { shared, table, writing: RwLock::default(), ordinal: 0.into(), witness: Witness::default() }
    }

    pub(super) fn pool(&self) -> &Pool {
        &self.shared.pool
    }
}
