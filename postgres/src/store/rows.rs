//! The reads that the tables of delayed and of waiting messages share. Both keep their rows in `delayed`, under different values of `queue`.

use bytes::Bytes;
use hqueue_storage::delayed::Row;

use super::pool::Role;
use super::queue::Queue;
use crate::error::Error;

/// The partitions that have rows under `rows_key`.
pub(super) async fn partitions(queue: &Queue, rows_key: &[u8]) -> Result<Vec<i16>, Error> {
    const SQL: &str = "
        SELECT partition FROM owners o, LATERAL (SELECT FROM delayed WHERE queue = $2 AND partition = o.partition LIMIT 1) d
        WHERE queue = $1 ORDER BY partition";
    let rows = queue.client().query(Role::Read, SQL, &[&queue.table.key, &rows_key.to_vec()]).await?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}

/// `None` for the null row of an outer join.
pub(super) fn decode(row: &tokio_postgres::Row) -> Option<Row> {
    let column = |index: usize| row.get::<_, Option<&[u8]>>(index).map(Bytes::copy_from_slice);
    column(0).zip(column(1))
}
