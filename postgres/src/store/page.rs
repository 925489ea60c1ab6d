//! Queries for the blocks that a view shows.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use hqueue_storage::engine::View;
use hqueue_storage::store::{Block, StoreError};
use tokio_postgres::Row;

use super::columns::{Id, decode_topics, id, signed, unsigned};
use super::pool::{Parameters, Role};
use super::queue::Queue;
use super::shared::failed;

pub(super) const MAX_ROWS: u64 = 1000;

/// The rows of partition `$1` from id `$2` to `$3` that have not expired.
const VISIBLE: &str = "
    partition = $1 AND last_id >= $2 AND last_id <= $3 AND (arrival_ms >= $4 OR last_id >= $7)
    AND arrival_ms >= ALL(ARRAY(SELECT before_ms FROM unnest($5::bytea[], $6::int8[]) AS step (id, before_ms) WHERE last_id <= id))";
/// The same if neither the clock nor the hold has stepped back.
const USUALLY_VISIBLE: &str = "
    partition = $1 AND last_id >= $2 AND last_id <= $3 AND (arrival_ms >= $4 OR last_id >= $7)
    AND cardinality($5::bytea[]) = cardinality($6::int8[])";

/// Which blocks of a page have their messages.
#[derive(Clone, Copy, Debug)]
pub(super) enum Bodies {
    All,
    /// Those whose list of topics does not tell what they contribute to a count.
    Unlisted,
    None,
}

#[derive(Clone, Copy)]
pub(super) struct Pages<'a> {
    pub(super) queue: &'a Queue,
    pub(super) view: &'a View,
}

impl Pages<'_> {
    /// Runs the statement that `sql` makes of a `FROM` clause. `more` are the parameters from `$8` on. `max_bytes` is the
    /// most that it reads.
    pub(super) async fn query(
        self,
        from: MessageId,
        sql: impl FnOnce(&str) -> String,
        more: Parameters<'_>,
        max_bytes: usize,
    ) -> Result<Vec<Row>, StoreError> {
        let View { partition, summary, cutoff, .. } = self.view;
        let from = summary.gone.begin(from);
        let Some(last) = summary.last.filter(|last| *last >= from) else { return Ok(Vec::new()) };
        let steps = summary.gone.expired.iter().filter(|step| step.before_ms > cutoff.before_ms || step.to >= cutoff.held_from);
        let (ids, times): (Vec<Id>, Vec<i64>) = steps.map(|step| (Id(step.to), step.before_ms)).unzip();
        let visible = if ids.is_empty() { USUALLY_VISIBLE } else { VISIBLE };
        let sql = sql(&format!("FROM {} WHERE {visible}", self.queue.table.name));
        let (from, last) = (Id(from), Id(last));
        let usual: Parameters<'_> = &[partition, &from, &last, &cutoff.before_ms, &ids, &times, &Id(cutoff.held_from)];
        let client = self.queue.client().transferring(max_bytes.min(summary.bytes.try_into().unwrap_or(usize::MAX)));
        self.queue.shared.reads.fetch_add(1, Relaxed);
        client.query(Role::Read, &sql, &[usual, more].concat()).await.map_err(failed("reading from PostgreSQL"))
    }

    /// The next visible blocks, each with its byte offset. Only the first may exceed `max_bytes`.
    pub(super) async fn next(
        self,
        from: MessageId,
        bodies: Bodies,
        rows: u64,
        max_bytes: usize,
    ) -> Result<Vec<(Block, u64)>, StoreError> {
        let body = match bodies {
            Bodies::All => "body",
            Bodies::Unlisted => "CASE WHEN topics IS NULL OR first_id < $2 THEN body END",
            Bodies::None => "NULL::bytea",
        };
        // `octet_length` does not read a body that is stored out of line.
        let sql = |visible: &str| {
            format!(
                "SELECT * FROM (
                     SELECT *, row_number() OVER w AS n, coalesce(sum(octet_length(body)) OVER w, 0) AS total
                     FROM (SELECT number, byte_offset, arrival_ms, messages, first_id, last_id, topics, {body} AS body
                           {visible} ORDER BY last_id LIMIT $8) page
                     WINDOW w AS (ORDER BY last_id ROWS UNBOUNDED PRECEDING)) page
                 WHERE n = 1 OR total <= $9"
            )
        };
        let rows = self.query(from, sql, &[&signed(rows.clamp(1, MAX_ROWS)), &signed(max_bytes)], max_bytes).await?;
        Ok(rows.iter().map(|row| (self.block(row), unsigned(row, "byte_offset"))).collect())
    }

    fn block(self, row: &Row) -> Block {
        let (first, last, count) = (id(row, "first_id"), id(row, "last_id"), row.get::<_, i32>("messages").unsigned_abs());
        let body = row.get::<_, Option<&[u8]>>("body");
        self.queue.shared.read_bytes.fetch_add(body.map_or(0, <[u8]>::len) as u64, Relaxed);
        Block {
            partition: self.view.partition,
            number: unsigned(row, "number"),
            arrival_ms: row.get("arrival_ms"),
            first,
            last,
            count,
            topics: decode_topics(row.get("topics")),
            parts: body.map(|body| StoredSlice { bytes: Bytes::copy_from_slice(body), count, first, last }).into_iter().collect(),
        }
    }
}
