//! Takes over partitions, and fences writes whose outcome is unknown.
//!
//! An insert locks its partition's row in `owners` and compares the token. Changing the token therefore waits for the inserts in
//! flight and rejects all later ones. Its commit also waits for the synchronous standby, which then has everything before it.
//! So what is read afterwards is final.

use std::collections::HashMap;
use std::ops::Range;

use hqueue_protocol::id::MessageId;
use hqueue_storage::dedup::Receipt;
use hqueue_storage::engine::{Acquired, Position};
use hqueue_storage::store::StoreError;
use tokio_postgres::Row;
use uuid::Uuid;

use super::columns::{Id, unsigned};
use super::fence::{DELAYED_BITS, WAITING_BITS};
use super::owner::{Front, Owned, Owner, with_owner};
use super::pool::Role;
use super::queue::Queue;
use super::saved::Saved;
use super::shared::{damaged, failed, fenced};
use super::state_row::StateRow;
use crate::error::Error;

const WHAT: &str = "taking over a partition in PostgreSQL";
const PARTITIONS_PER_STATEMENT: usize = 500;

/// A compare-and-set: however late it arrives, it cannot replace a later owner or lower a token.
const SET_TOKENS: &str = "
    INSERT INTO owners AS o (queue, partition, owner, token)
    SELECT $1, * FROM unnest($2::int2[], $3::int8[], $4::int8[]) ORDER BY 2
    ON CONFLICT (queue, partition) DO UPDATE SET owner = excluded.owner, token = excluded.token
    WHERE o.owner = excluded.owner AND o.token <= excluded.token OR o.owner = ANY($5)
    RETURNING partition";

pub(super) async fn acquire(
    queue: &Queue,
    owned: &Owned,
    range: Range<i16>,
    session: u64,
) -> Result<Vec<Acquired<Owner>>, StoreError> {
    let mut acquired = Vec::with_capacity(range.len());
    for partitions in range.collect::<Vec<_>>().chunks(PARTITIONS_PER_STATEMENT) {
        let ids = replace_owners(queue, owned, partitions, session).await?;
        acquired.extend(load(queue, owned, partitions, &ids).await?);
    }
    Ok(acquired)
}

/// Returns the new and the replaced id of each partition.
async fn replace_owners(queue: &Queue, owned: &Owned, partitions: &[i16], session: u64) -> Result<Vec<(i64, i64)>, StoreError> {
    const OWNERS: &str = "SELECT partition, owner FROM owners WHERE queue = $1 AND partition = ANY($2)";
    let (client, key, partitions) = (queue.client(), &queue.table.key, partitions.to_vec());
    loop {
        let found = client.query(Role::Read, OWNERS, &[key, &partitions]).await.map_err(failed(WHAT))?;
        let found: HashMap<i16, i64> = found.iter().map(|row| (row.get(0), row.get(1))).collect();
        // While the session lives nobody can have succeeded us, so the owners that were read are all predecessors.
        if !owned.is_current(session) {
            return Err(fenced(partitions.first().copied().unwrap_or_default()));
        }
        let replaced: Vec<i64> = partitions.iter().map(|partition| found.get(partition).copied().unwrap_or(0)).collect();
        // The first token equals the id, and has room to rise.
        let ids: Vec<i64> = partitions.iter().map(|_| (Uuid::new_v4().as_u64_pair().1 & (u64::MAX >> 2)).cast_signed()).collect();
        let set =
            client.query(Role::Write, SET_TOKENS, &[key, &partitions, &ids, &ids, &replaced]).await.map_err(failed(WHAT))?;
        if set.len() == partitions.len() {
            return Ok(ids.into_iter().zip(replaced).collect());
        }
    }
}

async fn load(queue: &Queue, owned: &Owned, partitions: &[i16], ids: &[(i64, i64)]) -> Result<Vec<Acquired<Owner>>, StoreError> {
    let name = &queue.table.name;
    let sql = format!(
        "SELECT o.partition, owner, state, revision, delay_token, tail.*, head.*,
                EXISTS (SELECT FROM {name} WHERE partition = o.partition AND last_id <= o.floor) AS has_garbage
         FROM owners o
         LEFT JOIN LATERAL (
             SELECT last_id, number + messages AS end_number, byte_offset + octet_length(body) AS end_bytes, arrival_ms, ordinal
             FROM {name} WHERE partition = o.partition ORDER BY last_id DESC LIMIT 1) tail ON true
         LEFT JOIN LATERAL (
             SELECT number, byte_offset, arrival_ms AS oldest_ms
             FROM {name} WHERE partition = o.partition AND last_id > o.floor ORDER BY last_id LIMIT 1) head ON true
         WHERE queue = $1 AND o.partition = ANY($2) ORDER BY o.partition"
    );
    let rows = queue.client().query(Role::Read, &sql, &[&queue.table.key, &partitions.to_vec()]).await.map_err(failed(WHAT))?;
    let mut acquired = Vec::with_capacity(partitions.len());
    for (index, (&partition, &(id, replaced))) in partitions.iter().zip(ids).enumerate() {
        let row = rows.get(index).filter(|row| row.get::<_, i64>("owner") == id).ok_or(fenced(partition))?;
        acquired.push(recover(queue, &owned.spec.name, row, replaced)?);
    }
    load_receipts(queue, owned, partitions, &mut acquired).await?;
    Ok(acquired)
}

fn recover(queue: &Queue, name: &str, row: &Row, replaced: i64) -> Result<Acquired<Owner>, StoreError> {
    let saved = row.get::<_, Option<&[u8]>>("state").map_or(Some(Saved::default()), Saved::decode);
    let saved = saved.ok_or_else(|| damaged("the state of a partition"))?;
    let (partition, id, mut summary) = (row.get("partition"), row.get("owner"), saved.summary.clone());
    let tail = row.get::<_, Option<Id>>("last_id").map(|id| id.0);
    if tail > summary.last {
        (summary.last, summary.next_number, summary.bytes) = (tail, unsigned(row, "end_number"), unsigned(row, "end_bytes"));
        summary.latest_arrival_ms = row.get("arrival_ms");
    } else if let Some(last) = summary.last
        && tail.max(summary.gone.floor()) < summary.last
        && summary.disordered_to.is_none()
    {
        queue.witness.lost(name, partition, last);
    }
    queue.inserts.raise_ordinal(row.get::<_, Option<i64>>("ordinal").unwrap_or(0));
    let end = Position { number: summary.next_number, bytes: summary.bytes };
    let (position, arrival_ms) = row.get::<_, Option<i64>>("oldest_ms").map_or((end, 0), |oldest_ms| {
        (Position { number: unsigned(row, "number"), bytes: unsigned(row, "byte_offset") }, oldest_ms)
    });
    let state = Owner {
        held_front: None,
        id,
        replaced,
        token: id,
        delay_token: row.get::<_, i64>("delay_token") & DELAYED_BITS,
        state_row: StateRow::default(),
        waiting_token: row.get::<_, i64>("delay_token") & WAITING_BITS,
        waiting: None,
        revision: row.get("revision"),
        is_uncertain: false,
        written: summary.last,
        end,
        front: Front { from: summary.gone.begin(MessageId::MIN), position, arrival_ms },
        saved,
        receipts: Vec::new(),
        to_replay: 0,
        has_garbage: row.get("has_garbage"),
        garbage_from: MessageId::MIN,
        receipts_from_ms: 0,
    };
    Ok(Acquired { summary, receipts: Vec::new(), floor: queue.witness.taken_over(partition), read_only: None, state })
}

/// Reads the receipts that were copied out of the blocks, and those of the blocks since.
async fn load_receipts(
    queue: &Queue,
    owned: &Owned,
    partitions: &[i16],
    acquired: &mut [Acquired<Owner>],
) -> Result<(), StoreError> {
    if acquired.iter().all(|one| one.summary.last.is_none()) {
        return Ok(());
    }
    let sql = format!(
        "SELECT partition, receipts FROM receipts WHERE queue = $1 AND partition = ANY($2)
         UNION ALL
         SELECT w.partition, b.receipts FROM unnest($2::int2[], $3::bytea[]) AS w (partition, start), LATERAL (
             SELECT string_agg(receipts, '') AS receipts FROM {} WHERE partition = w.partition AND last_id >= w.start) b
         WHERE b.receipts IS NOT NULL",
        queue.table.name
    );
    let start = |one: &Acquired<Owner>| one.state.saved.receipts_to.map_or(MessageId::MIN, MessageId::successor);
    let starts: Vec<Id> = acquired.iter().map(|one| Id(start(one))).collect();
    for row in
        queue.client().query(Role::Read, &sql, &[&queue.table.key, &partitions.to_vec(), &starts]).await.map_err(failed(WHAT))?
    {
        let Some(one) = partitions.binary_search(&row.get(0)).ok().and_then(|index| acquired.get_mut(index)) else { continue };
        for bytes in row.get::<_, &[u8]>(1).chunks(Receipt::LEN) {
            one.receipts.push(Receipt::decode(bytes).ok_or_else(|| damaged("a receipt"))?);
        }
    }
    let now = owned.now();
    for one in acquired {
        let truncated_to = one.summary.gone.truncated.map(|truncated| truncated.to);
        one.receipts.retain(|receipt| Some(receipt.first) > truncated_to);
        one.receipts.sort_unstable_by_key(|receipt| receipt.first);
        one.receipts.dedup();
        let start = start(one);
        one.state.receipts = one.receipts.iter().filter(|receipt| receipt.first >= start).copied().collect();
        one.state.to_replay = one.state.receipts.len();
        one.receipts.retain(|receipt| receipt.is_needed(&now));
    }
    Ok(())
}

/// Makes the uncertain inserts of these partitions count as not applied: fences them, and deletes what they have stored. A
/// partition that stays uncertain has another owner. No write to them may be in progress.
pub(super) async fn discard_uncertain(queue: &Queue, owned: &Owned, which: &[i16]) -> Result<(), Error> {
    let (mut partitions, mut owners, mut tokens, mut replaced, mut starts) = (vec![], vec![], vec![], vec![], vec![]);
    for &partition in which {
        let _ = owned.with(partition, |held| {
            if held.state.is_uncertain && owned.is_current(held.session) {
                held.state.token += 1;
                partitions.push(partition);
                owners.push(held.state.id);
                tokens.push(held.state.token);
                replaced.push(held.state.replaced);
                starts.push(Id(held.state.written.map_or(MessageId::MIN, MessageId::successor)));
            }
        });
    }
    if partitions.is_empty() {
        return Ok(());
    }
    let Queue { table, .. } = queue;
    queue.client().attempt(Role::Write, SET_TOKENS, &[&table.key, &partitions, &owners, &tokens, &replaced]).await?;
    let sql = format!(
        "WITH ours AS MATERIALIZED (
             SELECT partition FROM owners WHERE queue = $1 AND partition = ANY($2) AND token = ANY($3) ORDER BY partition FOR SHARE
         ), deleted AS (
             DELETE FROM {name} WHERE ctid = ANY(ARRAY(
                 SELECT b.ctid FROM unnest($2::int2[], $4::bytea[]) AS w (partition, start) JOIN ours USING (partition),
                 LATERAL (SELECT ctid FROM {name} WHERE partition = w.partition AND last_id >= w.start OFFSET 0) b)))
         SELECT partition FROM ours",
        name = table.name
    );
    let ours: Vec<i16> = queue
        .client()
        .attempt(Role::Write, &sql, &[&table.key, &partitions, &tokens, &starts])
        .await?
        .rows
        .iter()
        .map(|row| row.get(0))
        .collect();
    for (partition, owner) in partitions.into_iter().zip(owners).filter(|(partition, _)| ours.contains(partition)) {
        with_owner(owned, partition, owner, |held| held.state.is_uncertain = false);
    }
    Ok(())
}
