//! Inspects and deletes the rows of a table.

use bytes::Bytes;
use tokio::time::Instant;

use super::name::TableName;
use crate::gateway::{Column, GatewayError, Gateways, Scan, Values, args, nothing, rows};
use crate::generated::TDelete;
use crate::schema::{MESSAGE, parse_row_key};

/// The key of the first row with a `message` cell, or of the last.
pub(crate) async fn edge_key(
    gateways: &Gateways,
    table: &TableName,
    last: bool,
    deadline: Instant,
) -> Result<Option<Bytes>, GatewayError> {
    let columns = &[Column { family: MESSAGE, qualifier: None }];
    let start: &[u8] = if last { &[0xff; 64] } else { &[] };
    let scan = Scan { start, stop: &[], columns, not_before_ms: None, values: Values::None, limit: 1, reversed: last };
    Ok(rows(&gateways.repeat(Scan::METHOD, scan.args(&table.for_rows()), deadline).await?)?.pop().map(|row| row.key))
}

/// Why the first and the last row of a table that HBase's own tools made are no messages; `None`: they are, or there are none.
pub async fn why_no_queue(
    gateways: &Gateways,
    table: &TableName,
    partitions: i16,
    deadline: Instant,
) -> Result<Option<String>, GatewayError> {
    for last in [false, true] {
        let Some(key) = edge_key(gateways, table, last, deadline).await? else { continue };
        match parse_row_key(&key) {
            Some((partition, _)) if (0..partitions).contains(&partition) => {}
            Some((partition, _)) => return Ok(Some(format!("it has rows of a partition {partition}"))),
            None => return Ok(Some(format!("it has a row key of {} bytes that is not a message key", key.len()))),
        }
    }
    Ok(None)
}

/// Removes rows of a table, whole.
pub async fn delete_rows(gateways: &Gateways, table: &[u8], keys: &[Vec<u8>], deadline: Instant) -> Result<(), GatewayError> {
    delete_cells(gateways, table, keys, None, deadline).await
}

/// Deletes the cells of these rows up to a timestamp (default: now), including cells that are written afterwards.
pub(crate) async fn delete_cells(
    gateways: &Gateways,
    table: &[u8],
    keys: &[Vec<u8>],
    up_to_ms: Option<i64>,
    deadline: Instant,
) -> Result<(), GatewayError> {
    let deletes: Vec<TDelete> = keys.iter().map(|key| TDelete::new(key.clone(), None, up_to_ms, None, None, None)).collect();
    let call = args().bytes(1, table).structures(2, &deletes).end();
    gateways.repeat("deleteMultiple", call, deadline).await.map(nothing)
}
