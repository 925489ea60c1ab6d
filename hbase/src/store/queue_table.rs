//! The table of an open queue.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use hqueue_storage::store::StoreError;

use super::policy::TablePolicy;
use super::shared::{Shared, failed};
use crate::gateway::{Row, Scan, rows};
use crate::table::{Identity, TableName};

#[derive(Debug)]
pub(super) struct QueueTable {
    pub(super) shared: Arc<Shared>,
    pub(super) identity: Identity,
    pub(super) name: TableName,
    /// The name as calls for rows spell it.
    pub(super) rows_name: Bytes,
    pub(super) policy: TablePolicy,
}

impl QueueTable {
    pub(super) fn new(shared: &Arc<Shared>, name: TableName, identity: Identity, policy: TablePolicy) -> Self {
        Self { shared: Arc::clone(shared), identity, rows_name: name.for_rows(), name, policy }
    }

    pub(super) async fn scan(&self, scan: &Scan<'_>) -> Result<Vec<Row>, StoreError> {
        let (what, shared) = ("reading from HBase", &self.shared);
        let body = shared.gateways.repeat(Scan::METHOD, scan.args(&self.rows_name), shared.read_deadline()).await;
        let body = body.map_err(failed(what))?;
        shared.reads.fetch_add(1, Relaxed);
        shared.read_bytes.fetch_add(body.len() as u64, Relaxed);
        rows(&body).map_err(failed(what))
    }
}
