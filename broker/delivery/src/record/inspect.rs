//! Reads a whole record at once, so that the simulation can check what it claims.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::codec::{decode_lane, decode_piece};
use super::head::{Damaged, Head};
use super::keys::{Index, Token, head_key, piece_key, rows_of_lane};
use crate::ids::{Run, id_of};
use crate::lanes::Timeline;

/// The ids that a record calls finished. Fails unless its head, its indexes and its pieces agree.
pub fn finished_ids(token: Token, rows: &BTreeMap<Bytes, Bytes>) -> Result<Vec<RangeInclusive<MessageId>>, Damaged> {
    let Some(head) = rows.get(&head_key(token)) else { return Ok(Vec::new()) };
    let head = Head::decode(head)?.ok_or(Damaged("it has another format"))?;
    let mut runs = Vec::new();
    for (key, value) in rows.range(Index::Age.keys_from(token, (0, 0))) {
        runs.extend(runs_of_lane(token, key, value, rows).ok_or(Damaged("the rows of a lane disagree"))?);
    }
    if runs.iter().map(|run| u64::from(run.count)).sum::<u64>() != head.messages {
        return Err(Damaged("its head counts other messages than its lanes have"));
    }
    runs.sort_unstable_by_key(|run| run.first);
    let starts = [0].into_iter().chain(runs.iter().map(|run| run.end()));
    let limit = head.complete_to() + 1;
    let ends = runs.iter().map(|run| run.first.min(limit)).chain([limit]);
    Ok(starts.zip(ends).filter(|(start, end)| start < end).map(|(start, end)| id_of(start)..=id_of(end - 1)).collect())
}

fn runs_of_lane(token: Token, key: &[u8], value: &Bytes, rows: &BTreeMap<Bytes, Bytes>) -> Option<Vec<Run>> {
    let (_, id) = Index::Age.cursor_of(key)?;
    let (lane, _) = decode_lane(value, Timeline { instant: Instant::now(), time: 0 })?;
    let has_copy = |(index, order): (Index, u64)| rows.get(&index.key(token, (order, id))) == Some(value);
    let is_indexed = rows_of_lane(&lane, lane.stored).into_iter().flatten().all(has_copy);
    let mut runs: Vec<Run> = lane.backlog.loaded().collect();
    if let Some(gap) = lane.backlog.gap() {
        for (_, piece) in rows.range(piece_key(token, id, gap.gap_start.first + 1)..piece_key(token, id, gap.gap_end + 1)) {
            runs.extend(decode_piece(piece)?.into_iter().map(|run| run.from(gap.gap_start.first)).filter(|run| run.count > 0));
        }
    }
    is_indexed.then_some(runs)
}
