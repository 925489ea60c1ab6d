//! Lets the search for the next pending put skip the rows of replaced and cancelled ones.
//!
//! A store steps over deleted rows until it has reclaimed them, which PostgreSQL cannot do while an old snapshot is open. The head moves
//! past them, but each put with a short delay takes it back, and its release would cross them all again.

use std::collections::BTreeSet;

use super::handle::Handle;
use super::rows::{DUE, get_position};
use super::table::{Change, Value};

/// About 2 KiB. With more, the horizon moves back, so at least this many puts share the cost of crossing the deleted rows again.
const MAX_PUTS: usize = 64;

/// All pending puts of one partition up to a horizon. It must be replaced after a failed write.
#[derive(Debug, Default)]
pub(super) struct Upcoming {
    puts: BTreeSet<Handle>,
    /// The first position of which nothing is known.
    horizon: Option<Handle>,
}

impl Upcoming {
    /// Where a scan from `start` can begin.
    pub(super) fn skip(&self, start: Handle) -> Handle {
        self.puts.range(start..).next().copied().or(self.horizon).map_or(start, |next| next.max(start))
    }

    /// Notes that the next write leaves none of the stored puts before `first`.
    pub(super) fn advance(&mut self, first: Handle) {
        self.horizon = self.horizon.max(Some(first));
    }

    /// Follows a write.
    pub(super) fn apply(&mut self, changes: &[Change]) {
        for change in changes {
            let Some(horizon) = self.horizon else { return };
            let position = change.key.strip_prefix(&[DUE]).and_then(|mut key| get_position(horizon.partition, &mut key));
            let Some(handle) = position.filter(|handle| *handle < horizon) else { continue };
            match change.value {
                Value::Present(_) => self.puts.insert(handle),
                Value::Deleted { .. } => self.puts.remove(&handle),
            };
            if self.puts.len() > MAX_PUTS {
                self.horizon = self.puts.pop_last();
            }
        }
    }
}
