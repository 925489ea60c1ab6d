//! The latest released occurrence of a schedule.
//!
//! Its row is written and deleted with the pending occurrence, and has that one's position as its key. A table may have rows under
//! positions that a schedule has left. They are never found, and do no harm.

use bytes::{Buf, BufMut};

use super::entry::DelayedPut;
use super::handle::Handle;
use super::rows::{Rows, get_position, key, put_position};
use super::table::Change;
use crate::store::StoreError;

pub(super) const LAST_RUN_ROW: u8 = b'f';
/// A position and a time.
const VALUE_BYTES: usize = 24;

/// An occurrence of a schedule that has entered its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastRun {
    pub handle: Handle,
    /// Milliseconds since 1970 UTC.
    pub released_ms: i64,
}

impl LastRun {
    /// `pending` is the schedule's next occurrence.
    pub(super) fn row(self, pending: Handle) -> Change {
        let mut value = Vec::with_capacity(VALUE_BYTES);
        put_position(&mut value, self.handle);
        value.put_i64(self.released_ms);
        Change::put(key(LAST_RUN_ROW, pending), value)
    }

    pub(super) fn deletion(pending: Handle) -> Change {
        Change::delete(key(LAST_RUN_ROW, pending), VALUE_BYTES)
    }

    fn decode(partition: i16, mut value: &[u8]) -> Option<Self> {
        Some(Self { handle: get_position(partition, &mut value)?, released_ms: value.try_get_i64().ok()? })
    }
}

/// A rebuild turns a released occurrence into an unplanned one at the same position, whose row would name the run before it.
fn may_have_run(put: &DelayedPut) -> bool {
    put.recurrence().is_some() && !put.is_unplanned()
}

/// Sets the last run of each schedule among these puts.
pub(super) async fn look_up<'a>(rows: &Rows, puts: impl Iterator<Item = &'a mut DelayedPut>) -> Result<(), StoreError> {
    let schedules: Vec<_> = puts.filter(|put| may_have_run(put)).collect();
    let values = rows.get_many(schedules.iter().map(|put| key(LAST_RUN_ROW, put.handle)).collect()).await?;
    for (put, value) in schedules.into_iter().zip(values) {
        put.last_run = value.and_then(|value| LastRun::decode(rows.partition(), &value));
    }
    Ok(())
}

/// Like [`look_up`], for a page of a listing. One scan spares HBase a call for each schedule.
pub(super) async fn add_to_page(rows: &Rows, mut puts: Vec<DelayedPut>) -> Result<Vec<DelayedPut>, StoreError> {
    let partition = rows.partition();
    let mut rest: Vec<_> = puts.iter_mut().filter(|put| may_have_run(put)).collect();
    let end = rest.last().map(|last| key(LAST_RUN_ROW, last.handle.next_in(partition))).unwrap_or_default();
    // This repeats only if outdated rows have taken up part of the limit.
    while let Some(first) = rest.first() {
        let found = rows.scan(key(LAST_RUN_ROW, first.handle)..end.clone(), rest.len()).await?;
        let unread = found.get(rest.len() - 1).map(|(last, _)| rest.partition_point(|put| key(LAST_RUN_ROW, put.handle) <= last));
        for put in rest.drain(..unread.unwrap_or(rest.len())) {
            let wanted = key(LAST_RUN_ROW, put.handle);
            let row = found.binary_search_by(|(key, _)| key.cmp(&wanted)).ok().and_then(|index| found.get(index));
            put.last_run = row.and_then(|(_, value)| LastRun::decode(partition, value));
        }
    }
    Ok(puts)
}
