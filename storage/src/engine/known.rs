//! The running numbers at which readers stopped, so that a backend need not count to continue there.

use std::collections::{BTreeMap, VecDeque};

use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;

use super::searches::Searches;

const MAX_PLACES: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// The running number of the first message at or after the place.
    pub number: u64,
    /// The arrival time of the message before it.
    pub before_ms: i64,
}

/// The latest places of a partition.
#[derive(Debug, Default)]
pub struct Known {
    places: Mutex<Places>,
    pub(super) searches: Searches,
}

#[derive(Debug, Default)]
struct Places {
    by_id: BTreeMap<MessageId, Place>,
    order: VecDeque<MessageId>,
}

impl Known {
    /// Remembers a place, unless it is already known with a later arrival time.
    pub fn note(&self, at: MessageId, place: Place) {
        let mut places = self.places.lock();
        if places.by_id.get(&at).is_some_and(|known| known.before_ms >= place.before_ms) {
            return;
        }
        if places.by_id.insert(at, place).is_none() {
            places.order.push_back(at);
        }
        if places.order.len() > MAX_PLACES
            && let Some(oldest) = places.order.pop_front()
        {
            places.by_id.remove(&oldest);
        }
    }

    pub fn at(&self, at: MessageId) -> Option<Place> {
        self.places.lock().by_id.get(&at).copied()
    }
}
