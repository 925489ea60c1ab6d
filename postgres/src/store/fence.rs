//! Writes to the tables of delayed and of waiting messages. A statement has a fence for each of its partitions.
//!
//! Each table has its own token in one half of `owners.delay_token`, so that acquiring it takes no space and fences only its writes.

use hqueue_storage::delayed::{Change, Value};

use super::columns::{Bytea, column};
use super::pool::{Client, Parameters, Role};
use super::tables::Table;
use crate::error::Error;

pub(super) const DELAYED_BITS: i64 = 0xffff_ffff;
pub(super) const WAITING_BITS: i64 = !DELAYED_BITS;

/// Selects the row of `owners` if a [`Fence`] still holds. The start time identifies the server.
pub(super) const IS_OURS: &str = "
    queue = $1 AND partition = $2 AND owner = $3 AND (delay_token & $4::int8) = $5
    AND coalesce($6::int8 = (extract(epoch FROM pg_postmaster_start_time()) * 1000000)::bigint, true)";

/// One owner's right to write to a partition of one table.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fence {
    pub(super) partition: i16,
    pub(super) owner: i64,
    /// The table's half of the token.
    pub(super) bits: i64,
    pub(super) token: i64,
    /// The only server on which it holds, if there is one.
    pub(super) server: Option<i64>,
}

impl Fence {
    /// Stores the token, unless there is a later one. It returns a row if it has. The parameters are those of [`IS_OURS`] up to `$5`.
    pub(super) const RAISE: &str = "
        UPDATE owners SET delay_token = (delay_token & ~$4::int8) | $5::int8
        WHERE queue = $1 AND partition = $2 AND owner = $3 AND (delay_token & $4) <= $5 RETURNING partition";
}

/// The changes to one partition.
pub(super) type FencedWrite = (Fence, Vec<Change>);

/// New rows skip `ON CONFLICT`, which searches the index a second time. With `key = ANY($9)`, a plan that is made while the table is
/// small would scan the whole partition.
const WRITE: &str = "
    WITH ours AS MATERIALIZED (
        SELECT partition FROM owners
        WHERE queue = $1 AND partition = ANY($2::int2[]) AND owner = ($3::int8[])[array_position($2, partition)]
        AND (delay_token & $4::int8) = ($5::int8[])[array_position($2, partition)]
        AND coalesce($6::int8 = (extract(epoch FROM pg_postmaster_start_time()) * 1000000)::bigint, true)
        ORDER BY partition FOR SHARE
    ), deleted AS (
        DELETE FROM delayed WHERE ctid = ANY(ARRAY(
            SELECT (SELECT ctid FROM delayed WHERE queue = $7 AND partition = w.partition AND key = w.key)
            FROM (SELECT unnest($8::int2[]), unnest($9::bytea[])) AS w (partition, key)
            WHERE partition = ANY(ARRAY(SELECT partition FROM ours))))
    ), replaced AS (
        INSERT INTO delayed
        SELECT $7, * FROM (SELECT unnest($10::int2[]), unnest($11::bytea[]), unnest($12::bytea[])) AS w (partition, key, value)
        WHERE partition = ANY(ARRAY(SELECT partition FROM ours))
        ON CONFLICT (queue, partition, key) DO UPDATE SET value = excluded.value
    ), added AS (
        INSERT INTO delayed
        SELECT $7, * FROM (SELECT unnest($13::int2[]), unnest($14::bytea[]), unnest($15::bytea[])) AS w (partition, key, value)
        WHERE partition = ANY(ARRAY(SELECT partition FROM ours))
    )
    SELECT partition FROM ours";

#[derive(Default)]
struct Columns {
    partitions: Vec<i16>,
    keys: Vec<Bytea>,
    values: Vec<Bytea>,
}

/// Applies the writes whose fences hold, and returns for each whether it did. The fences are for distinct partitions of one table and server.
///
/// Not repeated: the first attempt could still be applied after a later write.
pub(super) async fn write(
    client: Client<'_>,
    table: &Table,
    rows_key: &[u8],
    writes: Vec<FencedWrite>,
) -> Result<Vec<bool>, Error> {
    let fences = column(&writes, |(fence, _)| *fence);
    let Some(Fence { bits, server, .. }) = fences.first() else { return Ok(Vec::new()) };
    let mut deleted = Columns::default();
    let mut replaced = Columns::default();
    let mut added = Columns::default();
    for (fence, changes) in writes {
        for change in changes {
            let (columns, value) = match change.value {
                Value::Present(value) if change.is_new => (&mut added, Some(value)),
                Value::Present(value) => (&mut replaced, Some(value)),
                Value::Deleted { .. } => (&mut deleted, None),
            };
            columns.partitions.push(fence.partition);
            columns.keys.push(Bytea(change.key));
            columns.values.extend(value.map(Bytea));
        }
    }
    let parameters: Parameters<'_> = &[
        &table.key,
        &column(&fences, |fence| fence.partition),
        &column(&fences, |fence| fence.owner),
        bits,
        &column(&fences, |fence| fence.token),
        server,
        &rows_key.to_vec(),
        &deleted.partitions,
        &deleted.keys,
        &replaced.partitions,
        &replaced.keys,
        &replaced.values,
        &added.partitions,
        &added.keys,
        &added.values,
    ];
    let answer = client.attempt(Role::Write, WRITE, parameters).await?;
    let ours: Vec<i16> = column(&answer.rows, |row| row.get(0));
    Ok(column(&fences, |fence| ours.contains(&fence.partition)))
}
