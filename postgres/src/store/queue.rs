//! What the parts of the backend share for one open queue.

use std::sync::Arc;

use tokio::sync::RwLock;

use super::history::Appended;
use super::insert::Inserts;
use super::lock::TableLock;
use super::lost::Witness;
use super::pool::Client;
use super::shared::Shared;
use super::tables::Table;

#[derive(Debug)]
pub(super) struct Queue {
    pub(super) shared: Arc<Shared>,
    pub(super) table: Table,
    /// Shared by ordinary writes. It is exclusive under a size limit, and for fencing from outside a write.
    pub(super) writing: RwLock<()>,
    pub(super) lock: Arc<TableLock>,
    pub(super) inserts: Inserts,
    pub(super) witness: Witness,
    pub(super) appended_history: Appended,
}

impl Queue {
    pub(super) fn new(shared: Arc<Shared>, table: Table) -> Self {
        let witness = Witness::new(shared.witness_file.get().map(|file| file.take(table.uid)).unwrap_or_default());
        Self {
            shared,
            inserts: Inserts::new(&table),
            table,
            writing: RwLock::default(),
            lock: Arc::default(),
            witness,
            appended_history: Appended::default(),
        }
    }

    pub(super) fn client(&self) -> Client<'_> {
        self.shared.pool.for_queue(self.table.uid)
    }
}
