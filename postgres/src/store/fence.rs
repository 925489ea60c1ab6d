//! Writes to the tables of delayed and of waiting messages. Each is one fenced statement.
//!
//! Each table has its own token in one half of `owners.delay_token`, so that acquiring it takes no space and fences only its writes.

use hqueue_storage::delayed::{Change, Value};
use hqueue_storage::store::StoreError;

use super::columns::Joined;
use super::pool::{Client, Parameters, Role};
use super::shared::{failed, fenced};
use super::tables::Table;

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

    /// Not repeated: the first attempt could still be applied after a later write.
    pub(super) async fn write(
        &self,
        client: Client<'_>,
        table: &Table,
        rows_key: &[u8],
        changes: Vec<Change>,
        what: &'static str,
    ) -> Result<(), StoreError> {
        // With `key = ANY($8)`, a plan that is made while the table is small would scan the whole partition.
        let sql = format!(
            "WITH ours AS MATERIALIZED (
                 SELECT FROM owners WHERE {IS_OURS} FOR SHARE
             ), deleted AS (
                 DELETE FROM delayed WHERE ctid = ANY(ARRAY(
                     SELECT (SELECT ctid FROM delayed WHERE queue = $7 AND partition = $2 AND key = old)
                     FROM ours, unnest($8::bytea[]) AS old))
             ), stored AS (
                 INSERT INTO delayed SELECT $7, $2, unnest($9::bytea[]), unnest($10::bytea[]) FROM ours
                 ON CONFLICT (queue, partition, key) DO UPDATE SET value = excluded.value
             )
             SELECT FROM ours"
        );
        let mut deleted = Vec::new();
        let mut keys = Vec::new();
        let mut values = Vec::new();
        for change in changes {
            match change.value {
                Value::Present(value) => {
                    keys.push(change.key.to_vec());
                    values.push(Joined(vec![value]));
                }
                Value::Deleted { .. } => deleted.push(change.key.to_vec()),
            }
        }
        let Self { partition, owner, bits, token, server } = self;
        let parameters: Parameters<'_> =
            &[&table.key, partition, owner, bits, token, server, &rows_key.to_vec(), &deleted, &keys, &values];
        let answer = client.attempt(Role::Write, &sql, parameters).await.map_err(failed(what))?;
        if answer.rows.is_empty() { Err(fenced(*partition)) } else { Ok(()) }
    }
}
