//! What all queues of a store share.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use hqueue_storage::clock::Clock;
use hqueue_storage::store::StoreError;
use tokio::time::Instant;

use super::options::HBaseOptions;
use crate::gateway::{GatewayError, GatewayOptions, Gateways, PutCall};
use crate::generated::TDurability;
use crate::table::TableName;

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) options: HBaseOptions,
    pub(super) gateways: Gateways,
    /// One more connection, so that periodic calls to a stalled master cannot use up those of puts and reads.
    pub(super) background: Gateways,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) reads: AtomicU64,
    pub(super) read_bytes: AtomicU64,
    pub(super) tables: StateTables,
    /// The table of the records, as calls for rows name it.
    pub(super) records: Bytes,
    pub(super) records_durability: Option<TDurability>,
    /// Runs background calls.
    pub(super) runtime: tokio::runtime::Handle,
}

impl Shared {
    pub(super) fn new(options: HBaseOptions, clock: Arc<dyn Clock>, tables: StateTables) -> Self {
        Self {
            gateways: Gateways::new(options.gateway.clone()),
            background: Gateways::new(GatewayOptions { connections: 1, ..options.gateway.clone() }),
            reads: AtomicU64::new(0),
            read_bytes: AtomicU64::new(0),
            records: tables.records.for_rows(),
            tables,
            records_durability: None,
            runtime: tokio::runtime::Handle::current(),
            options,
            clock,
        }
    }

    /// An empty put to the table of the records.
    pub(super) fn records_call(&self) -> PutCall {
        PutCall::new(&self.records, self.records_durability, 1000)
    }

    pub(super) fn write_deadline(&self) -> Instant {
        Instant::now() + self.options.write_patience
    }

    pub(super) fn read_deadline(&self) -> Instant {
        Instant::now() + self.options.read_patience
    }

    pub(super) fn table_deadline(&self) -> Instant {
        Instant::now() + self.options.table_patience
    }
}

/// The tables of partition records and of delayed messages.
#[derive(Debug)]
pub(super) struct StateTables {
    pub(super) records: TableName,
    pub(super) delayed: TableName,
}

impl StateTables {
    /// The tables that all clusters of an HBase share.
    pub(super) fn common() -> Self {
        Self { records: TableName::new("hqueue", "partitions"), delayed: TableName::new("hqueue", "delayed") }
    }

    /// Tables beside those of the queues.
    pub(super) fn own(namespace: &str) -> Self {
        Self { records: TableName::new(namespace, "hqueue.partitions"), delayed: TableName::new(namespace, "hqueue.delayed") }
    }

    pub(super) fn contains(&self, table: &TableName) -> bool {
        [&self.records, &self.delayed].contains(&table)
    }
}

pub(super) fn failed(what: &'static str) -> impl FnOnce(GatewayError) -> StoreError {
    move |error| {
        if error.is_over_quota() {
            return StoreError::NoSpace { path: "HBase, where a space quota is exceeded".into(), free_bytes: 0 };
        }
        StoreError::Remote { what, retryable: error.is_retryable(), reason: error.to_string() }
    }
}
