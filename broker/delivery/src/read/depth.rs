//! How many of each lane's bodies a reload is for.
//!
//! Keys that take turns drift apart in the log, so the bodies between them do not fit in the cache. The keys share a number of bodies
//! instead. It is halved whenever the cache overflows, because that wastes the reads of a whole round.

use crate::lanes::{Class, Classes, Lanes};

/// About a megabyte of usual jobs.
const MOST: u64 = 8192;
/// Reading fewer messages than this saves little beside the fixed cost of a read.
const LEAST: u64 = 128;
/// What each reload adds, so that hundreds of them succeed between two overflows.
const GROWTH: u64 = 2;

#[derive(Debug)]
pub struct ReloadDepth {
    shared: u64,
    latest: u64,
}

impl Default for ReloadDepth {
    fn default() -> Self {
        Self { shared: MOST, latest: u64::MAX }
    }
}

impl ReloadDepth {
    /// The depth of the next reload. `turn` is the most messages of a turn, or `None` if the lanes advance through the log together.
    pub fn next(&mut self, lanes: &Lanes, turn: Option<u32>) -> u64 {
        let keys: usize = lanes.pools_for(None).map(|(_, pool)| pool.files().count_all(Classes::LINE.with(Class::NEW))).sum();
        self.shared = MOST.min(self.shared + GROWTH);
        self.latest = turn.map_or(u64::MAX, |turn| (self.shared / keys.max(1) as u64).max(2 * u64::from(turn)));
        self.latest
    }

    pub const fn latest(&self) -> u64 {
        self.latest
    }

    pub fn on_bodies_dropped(&mut self) {
        if self.latest < u64::MAX {
            self.shared = LEAST.max(self.shared / 2);
        }
    }
}
