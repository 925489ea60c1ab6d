//! Records that a queue has had a table, so that a lost table is not mistaken for a new queue.
//!
//! ```text
//! row of hqueue:partitions    uid of the queue (16 bytes)  ff ff  namespace:name of the table
//! s:t                         incarnation of its table (16 bytes)
//! ```

use std::time::{SystemTime, UNIX_EPOCH};

use uuid::Uuid;

use super::record::{self, FAMILY};
use super::shared::Shared;
use crate::gateway::{Cell, Column, GatewayError, PutCall, Scan, Values, rows};
use crate::table::{self, Identity, TableName};

const QUALIFIER: &[u8] = b"t";

fn key(table: &TableName, uid: Uuid) -> Vec<u8> {
    [&record::key(uid, -1)[..], table.to_string().as_bytes()].concat()
}

/// The incarnation of the queue's table, if it ever had one.
pub(super) async fn read(shared: &Shared, table: &TableName, uid: Uuid) -> Result<Option<Uuid>, GatewayError> {
    let start = &key(table, uid)[..];
    let (stop, columns) = (&[start, &[0]].concat(), &[Column { family: FAMILY, qualifier: Some(QUALIFIER) }]);
    let scan = Scan { start, stop, columns, not_before_ms: None, values: Values::Whole, limit: 1, reversed: false };
    let found = rows(&shared.gateways.repeat(Scan::METHOD, scan.args(&shared.records), shared.read_deadline()).await?)?;
    Ok(found.first().and_then(|row| row.cells.first()).map(|cell| Uuid::from_slice(&cell.value).unwrap_or_default()))
}

pub(super) async fn write(shared: &Shared, table: &TableName, identity: Identity) -> Result<(), GatewayError> {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).ok().and_then(|now| i64::try_from(now.as_millis()).ok());
    let cell = Cell { family: FAMILY, qualifier: QUALIFIER, value: identity.incarnation.as_bytes() };
    let mut call = shared.records_call();
    call.row(&key(table, identity.uid), now_ms.unwrap_or_default(), std::iter::once(cell));
    shared.gateways.repeat(PutCall::METHOD, call.finish(), shared.write_deadline()).await.map(drop)
}

pub(super) async fn delete(shared: &Shared, table: &TableName, uid: Uuid) -> Result<(), GatewayError> {
    table::delete_rows(&shared.gateways, &shared.records, &[key(table, uid)], shared.write_deadline()).await
}
