//! Remembers by which clock the delays of a partition were counted, so that a jump of that clock shifts exactly those.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};

use super::rows::Rows;
use super::table::Change;
use crate::expiry::GuardedTime;
use crate::store::StoreError;

const KEY: &[u8] = b"c";
const ORIGIN_BYTES: usize = 24;
/// Each restart, new owner and jump can add an origin. Beyond this number, the oldest one without a shift is forgotten.
const MAX_ORIGINS: usize = 64;

/// The sequence numbers of some puts, and the milliseconds by which their clock is behind the guarded time, or ahead if negative.
pub(super) type Shift = (Range<u64>, i64);

#[derive(Debug)]
struct Origin {
    period: i64,
    sequences: Range<u64>,
}

impl Origin {
    fn decode(mut bytes: &[u8]) -> Option<Self> {
        Some(Self { period: bytes.try_get_i64().ok()?, sequences: bytes.try_get_u64().ok()?..bytes.try_get_u64().ok()? })
    }

    fn shift(&self, now: &GuardedTime) -> Option<Shift> {
        let shift_ms = now.shift_ms(self.period);
        (shift_ms != 0).then(|| (self.sequences.clone(), shift_ms))
    }
}

#[derive(Debug, Default)]
pub(super) struct Origins(Vec<Origin>);

impl Origins {
    pub(super) async fn read(rows: &Rows) -> Result<Self, StoreError> {
        let value = rows.get(Bytes::from_static(KEY)).await?.unwrap_or_default();
        value.chunks(ORIGIN_BYTES).map(Origin::decode).collect::<Option<_>>().map(Self).ok_or_else(|| rows.damaged())
    }

    /// Records the period of a new put. Returns true if the row has to be written with that put.
    pub(super) fn record(&mut self, period: i64, sequence: u64, now: &GuardedTime) -> bool {
        match self.0.last_mut() {
            Some(last) if last.period == period => return false,
            Some(last) => last.sequences.end = sequence,
            None => {}
        }
        if self.0.len() >= MAX_ORIGINS {
            self.0.remove(self.0.iter().position(|origin| origin.shift(now).is_none()).unwrap_or(0));
        }
        self.0.push(Origin { period, sequences: sequence..u64::MAX });
        true
    }

    /// Forgets all but the current origin. No put may be pending.
    pub(super) fn forget_earlier(&mut self) {
        self.0.drain(..self.0.len().saturating_sub(1));
    }

    pub(super) fn row(&self) -> Change {
        let mut value = Vec::new();
        for Origin { period, sequences } in &self.0 {
            value.put_i64(*period);
            value.put_u64(sequences.start);
            value.put_u64(sequences.end);
        }
        Change::put(Bytes::from_static(KEY), value)
    }

    pub(super) fn shifts(&self, now: &GuardedTime) -> Vec<Shift> {
        self.0.iter().filter_map(|origin| origin.shift(now)).collect()
    }
}
