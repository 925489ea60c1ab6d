//! The rows of `messages` and `claims`.

use std::collections::{BTreeMap, BTreeSet};

use hqueue_protocol::id::MessageId;

/// In `claims.positions`, this follows the positions and precedes an `ID=MILLISECONDS` for each delayed row.
const DUE_TIMES: &str = "due";

/// A message that waits in the outbox.
#[derive(Debug)]
pub struct Row {
    pub id: i64,
    pub created_micros: i64,
    pub deliver_at_ms: Option<i64>,
    pub topic: String,
    pub key: Option<String>,
    /// A JSON object.
    pub headers: Option<String>,
    pub value: Vec<u8>,
}

impl Row {
    /// The bounds keep infinite times within `int8`. Those of `deliver_at` are just outside PostgreSQL's finite times.
    pub(super) const COLUMNS: &str = "id, least(greatest(date_part('epoch', created_at) * 1e6::float8, -9e18), 9e18)::int8,
        CASE WHEN deliver_at IS NOT NULL THEN least(greatest(ceil(date_part('epoch', deliver_at) * 1e3::float8), -3e14), 1e16)::int8 END,
        topic, key, headers::text, value";
    pub(super) const BYTES: &str = "128 + octet_length(topic) + octet_length(value)
        + coalesce(octet_length(key), 0) + coalesce(octet_length(headers::text), 0)";

    pub(super) fn decode(row: &tokio_postgres::Row) -> Result<Self, tokio_postgres::Error> {
        Ok(Self {
            id: row.try_get(0)?,
            created_micros: row.try_get(1)?,
            deliver_at_ms: row.try_get(2)?,
            topic: row.try_get(3)?,
            key: row.try_get(4)?,
            headers: row.try_get(5)?,
            value: row.try_get(6)?,
        })
    }
}

/// Which of a queue's rows to read.
#[derive(Clone, Copy, Debug)]
pub struct Selection {
    pub after: i64,
    /// `None` selects both delayed and undelayed rows.
    pub is_delayed: Option<bool>,
    pub max_rows: i64,
}

/// The result of reading a queue's next rows.
#[derive(Debug)]
pub enum Batch {
    Rows(Vec<Row>),
    /// The first row has this many bytes, which is more than the reader has room for.
    TooLarge(i64),
}

/// A batch that is recorded before it is put, so that any relay can repeat the same requests. A queue has at most one.
#[derive(Clone, Debug)]
pub struct Claim {
    pub producer: String,
    pub sequence: i64,
    pub queue: String,
    pub queue_uid: String,
    /// The partition of each row, by id.
    pub rows: BTreeMap<i64, i16>,
    /// Where a search for the batch starts in each of those partitions.
    pub positions: BTreeMap<i16, MessageId>,
    /// The due time of each row that was delayed when it was claimed, by id. `None` if `positions` lacks the entry `due`.
    pub due_ms: Option<BTreeMap<i64, i64>>,
}

impl Claim {
    pub(super) const COLUMNS: &str = "producer::text, sequence, queue, queue_uid::text, ids, partitions, positions";

    pub(super) fn encode_positions(&self) -> impl Iterator<Item = String> {
        let heading = self.due_ms.iter().map(|_| DUE_TIMES.to_owned());
        let times = self.due_ms.iter().flatten().map(|(id, due_ms)| format!("{id}={due_ms}"));
        self.positions.values().map(ToString::to_string).chain(heading).chain(times)
    }

    pub(super) fn decode(row: &tokio_postgres::Row) -> Result<Self, tokio_postgres::Error> {
        let (ids, partitions, positions): (Vec<i64>, Vec<i16>, Vec<&str>) = (row.try_get(4)?, row.try_get(5)?, row.try_get(6)?);
        let distinct: BTreeSet<_> = partitions.iter().copied().collect();
        let mut rest = positions.iter().skip(distinct.len());
        let due_ms = (rest.next() == Some(&DUE_TIMES)).then(|| rest.filter_map(|entry| decode_due_time(entry)).collect());
        Ok(Self {
            due_ms,
            producer: row.try_get(0)?,
            sequence: row.try_get(1)?,
            queue: row.try_get(2)?,
            queue_uid: row.try_get(3)?,
            rows: ids.into_iter().zip(partitions).collect(),
            positions: distinct.into_iter().zip(positions.iter().map(|id| id.parse().unwrap_or(MessageId::MIN))).collect(),
        })
    }
}

fn decode_due_time(entry: &str) -> Option<(i64, i64)> {
    let (id, due_ms) = entry.split_once('=')?;
    Some((id.parse().ok()?, due_ms.parse().ok()?))
}
