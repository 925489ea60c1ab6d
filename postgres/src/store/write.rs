//! Appends: one statement and one commit for the waiting puts of many partitions.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_protocol::stored::TopicTable;
use hqueue_storage::dedup::Receipt;
use hqueue_storage::engine::{Chunk, Pending, Position};
use hqueue_storage::store::StoreError;
use tokio::time::{Instant, sleep, timeout_at};

use super::columns::{Id, Joined, encode_topics, signed};
use super::owner::{Owned, with_owner};
use super::pool::{Lent, RETRY_DELAY, Role, is_transient};
use super::queue::Queue;
use super::shared::{failed, fenced};
use super::{save, size_limit, takeover};
use crate::error::{Error, ErrorKind};

const WHAT: &str = "writing to PostgreSQL";
/// Appends of the same millisecond share a row up to this size.
const ROW_BYTES: usize = 256 << 10;

/// The insert of one queue. The bodies are one parameter, because the server would copy an array twice more.
pub(super) fn statement(table: &str) -> String {
    format!(
        "WITH ours AS MATERIALIZED (
             SELECT partition FROM owners WHERE queue = $1 AND partition = ANY($2) AND token = ANY($3) ORDER BY partition FOR SHARE
         ), stored AS (
             INSERT INTO {table}
             SELECT number, byte_offset, arrival_ms, ordinal, messages, partition, first_id, last_id, topics, receipts,
                    substring($16::bytea FROM start FOR length)
             FROM (SELECT unnest($4::int2[]), unnest($5::int8[]), unnest($6::int8[]), unnest($7::int8[]), unnest($8::int8[]),
                          unnest($9::int4[]), unnest($10::bytea[]), unnest($11::bytea[]), unnest($12::bytea[]),
                          unnest($13::bytea[]), unnest($14::int4[]), unnest($15::int4[]))
                 AS w (partition, number, byte_offset, arrival_ms, ordinal, messages, first_id, last_id, topics, receipts, start, length)
             WHERE partition = ANY(ARRAY(SELECT partition FROM ours)))
         SELECT partition FROM ours"
    )
}

pub(super) async fn write(
    queue: &Queue,
    sql: &str,
    owned: &Owned,
    chunks: &[Chunk],
    deadline: Instant,
) -> Result<(), StoreError> {
    let mut appends: Vec<&Pending> = chunks.iter().map(|chunk| &*chunk.of).collect();
    let (mut reason, mut was_rejected) = ("no answer in time".to_owned(), false);
    let attempts = async {
        let (_shared, _exclusive);
        if let Some(limit) = owned.limit.share_of(&owned.spec) {
            _exclusive = queue.writing.write().await;
            Box::pin(size_limit::admit(queue, owned, &limit, &appends)).await?;
        } else {
            _shared = queue.writing.read().await;
        }
        loop {
            match attempt(queue, sql, owned, &mut appends).await {
                Ok(()) if appends.is_empty() => return Ok(()),
                // The first rejection may come from a token that a failover has lost, which the next attempt restores.
                Ok(()) if !std::mem::replace(&mut was_rejected, true) => {}
                Ok(()) => break,
                Err(error) if is_transient(&error) => {
                    reason = error.to_string();
                    sleep(RETRY_DELAY).await;
                }
                Err(error) => return Err(error),
            }
        }
        appends.iter().for_each(|append| append.fail(fenced(append.partition)));
        Ok(())
    };
    let error = match timeout_at(deadline, attempts).await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(error)) if error.kind() == ErrorKind::Missing => {
            StoreError::Remote { what: WHAT, reason: format!("{error}: restore it from a backup"), retryable: true }
        }
        Ok(Err(error)) => failed(WHAT)(error),
        Err(_) => StoreError::Remote { what: WHAT, reason, retryable: true },
    };
    // An error would also fail the appends that an earlier attempt has committed.
    if appends.len() == chunks.len() {
        return Err(error);
    }
    appends.iter().for_each(|append| append.fail(error.clone()));
    Ok(())
}

/// The appends of one partition in one statement.
struct Run<'a> {
    owner: i64,
    token: i64,
    start: Position,
    appends: Vec<&'a Pending>,
}

/// Leaves in `appends` those that are neither committed nor failed.
async fn attempt(queue: &Queue, sql: &str, owned: &Owned, appends: &mut Vec<&Pending>) -> Result<(), Error> {
    let (mut uncertain, mut disordered) = (Vec::new(), Vec::new());
    for append in &*appends {
        let partition = append.partition;
        let is_ours = owned.with(partition, |held| {
            uncertain.extend(held.state.is_uncertain.then_some(partition));
            // The next owner must not assume that arrival times rise.
            disordered.extend((held.summary().disordered_to > held.state.saved.summary.disordered_to).then_some(partition));
            owned.is_current(held.session)
        });
        if !is_ours.unwrap_or(false) {
            append.fail(StoreError::NotHeld { partition, reason: "the session in which it was acquired has ended" });
        }
    }
    drop_failed(appends);
    if appends.is_empty() {
        return Ok(());
    }
    if !disordered.is_empty() {
        Box::pin(save::save(queue, owned, &disordered, Role::Write)).await?;
    }
    let lent = queue.pool().lend(Role::Write).await?;
    if !uncertain.is_empty() {
        uncertain.sort_unstable();
        uncertain.dedup();
        Box::pin(takeover::discard_uncertain(queue, owned, &lent, &uncertain)).await?;
    }
    let runs = begin(owned, appends);
    let result = insert(queue, sql, &lent, &runs).await;
    for (&partition, run) in &runs {
        let is_stored = result.as_ref().is_ok_and(|stored| stored.binary_search(&partition).is_ok());
        with_owner(owned, partition, run.owner, |held| {
            held.state.is_uncertain = result.as_ref().map_or_else(|error| error.kind() == ErrorKind::Unknown, |_| !is_stored);
            run.appends.iter().filter(|_| is_stored).for_each(|append| held.state.stored(append));
        });
        if let Some(last) = run.appends.last().filter(|_| is_stored) {
            queue.witness.committed(partition, last.slice.last, lent.server());
        }
    }
    let stored = result?;
    appends.retain(|append| stored.binary_search(&append.partition).is_err());
    Ok(())
}

/// Also fails the later batches of a failed append's producer. The engine would do that only after they were stored.
fn drop_failed(appends: &mut Vec<&Pending>) {
    let mut withdrawn: Vec<Receipt> = Vec::new();
    appends.retain(|append| {
        let receipt = append.tagged.map(|(_, receipt)| receipt);
        if receipt.is_some_and(|receipt| withdrawn.iter().any(|earlier| receipt.follows(earlier))) {
            append.fail(StoreError::Remote {
                what: WHAT,
                reason: "the producer's previous batch failed".to_owned(),
                retryable: true,
            });
        }
        let has_failed = append.has_failed();
        withdrawn.extend(receipt.filter(|_| has_failed));
        !has_failed
    });
}

/// Groups the appends by partition, and marks those partitions as uncertain until the insert has an outcome.
fn begin<'a>(owned: &Owned, appends: &[&'a Pending]) -> BTreeMap<i16, Run<'a>> {
    let mut grouped: BTreeMap<i16, Vec<&Pending>> = BTreeMap::new();
    for append in appends {
        grouped.entry(append.partition).or_default().push(append);
    }
    let run = |(partition, appends): (i16, Vec<&'a Pending>)| {
        let run = owned.with(partition, |held| {
            // If the partition was acquired again meanwhile, its earlier appends have failed.
            let state = &mut held.state;
            if appends.iter().any(|append| append.has_failed()) || std::mem::replace(&mut state.is_uncertain, true) {
                return None;
            }
            Some(Run { owner: state.id, token: state.token, start: state.end, appends })
        });
        Some((partition, run.ok()??))
    };
    grouped.into_iter().filter_map(run).collect()
}

struct Block {
    partition: i16,
    position: Position,
    arrival_ms: i64,
    messages: u32,
    first: Id,
    last: Id,
    topics: TopicTable,
    receipts: Vec<u8>,
    /// Where its body is in the parameter.
    start: usize,
    length: usize,
}

/// Returns the partitions whose token matched, in ascending order.
async fn insert(queue: &Queue, sql: &str, lent: &Lent<'_>, runs: &BTreeMap<i16, Run<'_>>) -> Result<Vec<i16>, Error> {
    if runs.is_empty() {
        return Ok(Vec::new());
    }
    let (mut blocks, mut bodies, mut start) = (Vec::<Block>::new(), Joined(Vec::new()), 1);
    for (&partition, run) in runs {
        let mut position = run.start;
        for Pending { slice, topics, arrival_ms, tagged, .. } in run.appends.iter().copied() {
            let length = slice.bytes.len();
            let continues = |block: &Block| {
                (block.partition, block.arrival_ms, block.last.0.successor()) == (partition, *arrival_ms, slice.first)
                    && block.length + length <= ROW_BYTES
            };
            if !blocks.last().is_some_and(continues) {
                let (first, topics, arrival_ms) = (Id(slice.first), TopicTable::default(), *arrival_ms);
                let receipts = Vec::new();
                blocks.push(Block {
                    partition,
                    position,
                    arrival_ms,
                    messages: 0,
                    first,
                    last: first,
                    topics,
                    receipts,
                    start,
                    length: 0,
                });
            }
            if let Some(block) = blocks.last_mut() {
                (block.last, block.messages, block.length) =
                    (Id(slice.last), block.messages + slice.count, block.length + length);
                block.topics.merge(topics);
                tagged.inspect(|(_, receipt)| receipt.encode(&mut block.receipts));
            }
            bodies.0.push(&slice.bytes);
            start += length;
            position = Position { number: position.number + u64::from(slice.count), bytes: position.bytes + length as u64 };
        }
    }
    fn column<'a, T>(blocks: &'a [Block], value: impl Fn(&'a Block) -> T) -> Vec<T> {
        blocks.iter().map(value).collect()
    }
    let small = |number: usize| i32::try_from(number).unwrap_or(i32::MAX);
    let ordinal = |block: &Block| {
        // Following the clock keeps the ordinals of different brokers comparable.
        queue.ordinal.fetch_max(block.arrival_ms.saturating_mul(1000), Relaxed);
        queue.ordinal.fetch_add(1, Relaxed).saturating_add(1)
    };
    let rows = lent
        .query(
            sql,
            &[
                &queue.table.key,
                &runs.keys().collect::<Vec<_>>(),
                &runs.values().map(|run| run.token).collect::<Vec<_>>(),
                &column(&blocks, |block| block.partition),
                &column(&blocks, |block| signed(block.position.number)),
                &column(&blocks, |block| signed(block.position.bytes)),
                &column(&blocks, |block| block.arrival_ms),
                &column(&blocks, ordinal),
                &column(&blocks, |block| block.messages.cast_signed()),
                &column(&blocks, |block| block.first),
                &column(&blocks, |block| block.last),
                &column(&blocks, |block| encode_topics(&block.topics)),
                &column(&blocks, |block| Some(&block.receipts).filter(|receipts| !receipts.is_empty())),
                &column(&blocks, |block| small(block.start)),
                &column(&blocks, |block| small(block.length)),
                &bodies,
            ],
        )
        .await?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}
