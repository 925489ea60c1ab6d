//! Keeps this broker's partitions of a queue within their share of its size limit.

use std::collections::BTreeMap;

use hqueue_protocol::id::MessageId;
use hqueue_storage::engine::{Pending, Position};
use hqueue_storage::store::{MissingReason, SizeLimit, StoreError, WhenFull};

use super::columns::{Id, id, unsigned};
use super::owner::{Front, Owned, each_owned};
use super::pool::Role;
use super::queue::Queue;
use super::{expiry, save};
use crate::error::Error;

/// Up to this fraction of the limit is dropped at a time, so that not every put has to.
const EVICTION_FRACTION: u64 = 64;
/// The numbers of blocks that successive queries ask for.
const FIRST_PAGE: i64 = 64;
const LARGEST_PAGE: i64 = 4096;

pub(super) fn used_bytes(owned: &Owned) -> u64 {
    each_owned(owned, |_, held| Some(held.state.live_bytes())).into_iter().sum()
}

/// Makes room for the appends as far as the policy allows, and fails those that do not fit. No other write may be in progress.
pub(super) async fn admit(queue: &Queue, owned: &Owned, limit: &SizeLimit, appends: &[&Pending]) -> Result<(), Error> {
    let size = |append: &Pending| append.slice.bytes.len() as u64;
    let sizes = || {
        appends.iter().filter(|append| !append.has_failed()).map(|append| size(append)).filter(|size| *size <= limit.max_bytes)
    };
    let wanted: u64 = sizes().sum();
    let (mut used, mut keeps_unread) = (used_bytes(owned), false);
    if wanted > 0 && used + wanted > limit.max_bytes {
        expiry::expire(queue, owned, 0, Role::Write).await?;
        used = used_bytes(owned);
        if used + wanted > limit.max_bytes && limit.when_full == WhenFull::DropOldest {
            let plan = plan(queue, owned, limit, used + wanted - limit.max_bytes).await?;
            keeps_unread = plan.stopped_at_unread;
            // Nothing is dropped unless that lets an append in.
            if sizes().any(|size| used.saturating_sub(plan.bytes) + size <= limit.max_bytes) {
                let dropped: Vec<i16> = plan.fronts.keys().map(|(partition, _)| *partition).collect();
                for (owner, front) in plan.fronts {
                    expiry::advance(queue, owned, owner, front, Some(MissingReason::Dropped));
                }
                save::save(queue, owned, &dropped).await?;
                used = used_bytes(owned);
            }
        }
    }
    for append in appends.iter().filter(|append| !append.has_failed()) {
        let put_bytes = size(append);
        if used + put_bytes <= limit.max_bytes {
            used += put_bytes;
        } else {
            let (queue, limit_bytes) = (owned.spec.name.clone(), limit.max_bytes);
            append.fail(StoreError::QueueFull { queue, put_bytes, used_bytes: used, limit_bytes, keeps_unread });
        }
    }
    Ok(())
}

#[derive(Default)]
struct Plan {
    /// By partition and owner.
    fronts: BTreeMap<(i16, i64), Front>,
    bytes: u64,
    stopped_at_unread: bool,
}

/// Selects the oldest blocks of all partitions until they make up for `excess` bytes or one has to stay.
async fn plan(queue: &Queue, owned: &Owned, limit: &SizeLimit, excess: u64) -> Result<Plan, Error> {
    let sql = format!(
        "SELECT w.partition, b.* FROM unnest($1::int2[], $2::bytea[], $3::bytea[]) AS w (partition, start, last), LATERAL (
             SELECT last_id, number + messages AS number, byte_offset, octet_length(body)::int8 AS bytes, arrival_ms, ordinal
             FROM {} WHERE partition = w.partition AND last_id >= w.start AND last_id <= w.last ORDER BY last_id LIMIT $4) b
         ORDER BY ordinal, last_id LIMIT $4",
        queue.table.name
    );
    let mut spans: BTreeMap<i16, (i64, MessageId, MessageId)> = each_owned(owned, |partition, held| {
        let last = held.summary().last.filter(|_| held.state.live_bytes() > 0)?;
        Some((partition, (held.state.id, held.state.front.from, last)))
    })
    .into_iter()
    .collect();
    let (goal, mut plan, mut page) = (excess.max(limit.max_bytes / EVICTION_FRACTION), Plan::default(), FIRST_PAGE);
    loop {
        let partitions: Vec<i16> = spans.keys().copied().collect();
        let (starts, lasts): (Vec<Id>, Vec<Id>) = spans.values().map(|(_, from, last)| (Id(*from), Id(*last))).unzip();
        let rows = queue.client().query(Role::Write, &sql, &[&partitions, &starts, &lasts, &page]).await?;
        for row in &rows {
            let (partition, last, bytes) = (row.get("partition"), id(row, "last_id"), unsigned(row, "bytes"));
            let Some((owner, from, _)) = spans.get_mut(&partition) else { continue };
            plan.stopped_at_unread = limit.keep_unread && last >= owned.limit.needed_from(partition);
            if plan.stopped_at_unread {
                return Ok(plan);
            }
            *from = last.successor();
            let position = Position { number: unsigned(row, "number"), bytes: unsigned(row, "byte_offset") + bytes };
            plan.fronts.insert((partition, *owner), Front { from: *from, position, arrival_ms: row.get("arrival_ms") });
            plan.bytes += bytes;
            if plan.bytes >= goal {
                return Ok(plan);
            }
        }
        if rows.is_empty() || (page == LARGEST_PAGE && plan.bytes >= excess) {
            return Ok(plan);
        }
        page = LARGEST_PAGE.min(page * 8);
    }
}
