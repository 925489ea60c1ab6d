//! Finds where the unexpired messages of partitions start, and gives up what lies before.

use std::sync::atomic::Ordering::Relaxed;

use hqueue_protocol::id::MessageId;
use hqueue_storage::engine::{Evicted, Position};
use hqueue_storage::store::MissingReason;

use super::columns::{Id, column, id, unsigned};
use super::owner::{Front, Owned, each_owned, with_owner};
use super::pool::Role;
use super::queue::Queue;
use crate::error::Error;

/// One search passes at most this many blocks of a partition, and this many partitions.
const MAX_BLOCKS: i64 = 100_000;
const PARTITIONS_PER_STATEMENT: usize = 100;

struct Span {
    partition: i16,
    owner: i64,
    from: MessageId,
    last: MessageId,
    held_from: MessageId,
    end: Position,
}

/// Advances the partitions whose first message expired more than `slack_ms` ago. The caller saves them.
///
/// During the grace period after a start, this only stops the expired messages from counting towards the size limit.
pub(super) async fn expire(queue: &Queue, owned: &Owned, slack_ms: i64, role: Role) -> Result<(), Error> {
    let now = owned.now();
    let (cut_ms, may_delete) = (owned.cut_ms(), owned.spec.may_delete(now));
    let spans = each_owned(owned, |partition, held| {
        let (summary, state) = (held.summary(), &held.state);
        let kept_from = summary.gone.begin(MessageId::MIN);
        let held_from = owned.spec.cutoff(partition, &now).held_from;
        let is_held = state.held_front.is_some_and(|last| last >= held_from.max(kept_from));
        let is_due = !is_held && state.live_bytes() > 0 && state.front.arrival_ms < cut_ms.saturating_sub(slack_ms);
        let from = if may_delete { kept_from } else { state.front.from };
        let last = summary.last.filter(|last| *last >= from && (is_due || from < state.front.from))?;
        let end = Position { number: summary.next_number, bytes: summary.bytes };
        Some(Span { partition, owner: state.id, from, last, held_from, end })
    });
    if spans.is_empty() {
        return Ok(());
    }
    let sql = format!(
        "SELECT w.partition, b.* FROM unnest($1::int2[], $2::bytea[], $3::bytea[], $6::bytea[]) AS w (partition, start, last, held),
         LATERAL (
             SELECT * FROM (
                 SELECT first_id, last_id, number, byte_offset, arrival_ms,
                     row_number() OVER (ORDER BY last_id ROWS UNBOUNDED PRECEDING) AS n
                 FROM {} WHERE partition = w.partition AND last_id >= w.start AND last_id <= w.last) blocks
             WHERE arrival_ms >= $4 OR last_id >= w.held OR n > $5 LIMIT 1) b",
        queue.table.name
    );
    for spans in spans.chunks(PARTITIONS_PER_STATEMENT) {
        let partitions: Vec<i16> = spans.iter().map(|span| span.partition).collect();
        let (starts, lasts): (Vec<Id>, Vec<Id>) = spans.iter().map(|span| (Id(span.from), Id(span.last))).unzip();
        let holds = column(spans, |span| Id(span.held_from));
        let max_blocks = MAX_BLOCKS / i64::try_from(spans.len().div_ceil(10)).unwrap_or(1);
        let rows = queue.client().query(role, &sql, &[&partitions, &starts, &lasts, &cut_ms, &max_blocks, &holds]).await?;
        for span in spans {
            let first = rows.iter().find(|row| row.get::<_, i16>("partition") == span.partition);
            let held_front = first.map(|row| id(row, "last_id")).filter(|last| *last >= span.held_from);
            with_owner(owned, span.partition, span.owner, |held| held.state.held_front = held_front);
            let front = match first {
                Some(row) => Front {
                    from: id(row, "first_id"),
                    position: Position { number: unsigned(row, "number"), bytes: unsigned(row, "byte_offset") },
                    arrival_ms: row.get("arrival_ms"),
                },
                None => Front { from: span.last.successor(), position: span.end, arrival_ms: cut_ms },
            };
            advance(queue, owned, (span.partition, span.owner), front, may_delete.then_some(MissingReason::Expired));
        }
    }
    Ok(())
}

/// Moves a partition's front. With a reason, the messages before it are hidden for good.
pub(super) fn advance(queue: &Queue, owned: &Owned, (partition, owner): (i16, i64), front: Front, why: Option<MissingReason>) {
    with_owner(owned, partition, owner, |held| {
        let gone = &held.summary().gone;
        // A truncation or the size limit may have been faster.
        if front.from < gone.begin(MessageId::MIN) {
            return;
        }
        let before = gone.truncated.map(|truncated| truncated.number).max(gone.evicted.map(|evicted| evicted.number));
        let messages = front.position.number.saturating_sub(before.unwrap_or(0));
        held.state.front = front;
        match why {
            Some(why) if messages > 0 => {
                held.evict(Evicted { to: front.from.predecessor(), number: front.position.number, why });
                let counter = if why == MissingReason::Dropped { &queue.shared.dropped } else { &queue.shared.expired };
                counter.fetch_add(messages, Relaxed);
            }
            Some(_) => held.state.front.from = held.summary().gone.begin(MessageId::MIN),
            None => {}
        }
    });
}
