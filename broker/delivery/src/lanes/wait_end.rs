//! When a lane's latest wait ends or has ended. It decides only the age that is reported.

use crate::ids::{Ordinal, id_of};

pub const NANOS_PER_MS: u64 = 1_000_000;

/// Milliseconds on the `Timeline`, or 0 if the lane has never waited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WaitEnd(pub u64);

impl WaitEnd {
    pub const NONE: Self = Self(0);

    pub fn at(time: u64) -> Self {
        Self((time / NANOS_PER_MS).max(1))
    }

    /// `origin_ms` is the wall clock at the timeline's 0.
    pub fn wall_ms(self, origin_ms: i64) -> Option<i64> {
        (self != Self::NONE).then(|| origin_ms.saturating_add_unsigned(self.0))
    }

    /// When a message of the lane became due, by the wall clock.
    pub fn due_ms(self, message: Ordinal, origin_ms: i64) -> i64 {
        id_of(message).timestamp.max(self.wall_ms(origin_ms).unwrap_or(i64::MIN))
    }
}
