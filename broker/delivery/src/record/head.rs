//! The row that says how far a record is complete.

use std::collections::BTreeMap;

use hqueue_metadata::Ordering;
use serde::{Deserialize, Serialize};

use crate::endpoints::EndpointId;
use crate::ids::Ordinal;
use crate::lanes::{Cause, Classes, NANOS_PER_MS, Naming, Rules, Sorting, Timeline};

/// The head is written again if the wall clock has moved by this much against the record's, so that a restart does not shift due times.
pub(super) const MAX_DRIFT_MS: u64 = 1000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Head {
    /// A record of another format is ignored.
    pub format: u32,
    pub subscriber: String,
    /// Every message up to this id is finished, unless a lane has it.
    pub end: Ordinal,
    /// The running number of the next message, if it is known.
    pub number: Option<u64>,
    /// How many messages had been read at the end, at the checkpoint, and when the filter last changed.
    pub end_offset: u64,
    pub checkpoint_offset: u64,
    pub filter_offset: u64,
    /// The fingerprint of the filter, and the name of the ordering.
    pub filter: u64,
    pub ordering: String,
    /// Set if the ordering is by key, with parallel lanes. `ordering` then says `none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parallel: Option<Sorting>,
    pub naming: Naming,
    /// The record's time at this write, and the wall clock's in milliseconds since 1970.
    pub time: u64,
    pub wall_ms: i64,
    /// Makes each head differ from the previous one.
    pub writes: u64,
    pub messages: u64,
    /// The number of lanes in each class.
    pub lanes: BTreeMap<u8, u64>,
    /// The epoch in which each cause last occurred. A lane from an earlier epoch has missed it.
    pub causes: [u64; Cause::ALL.len()],
    /// The classes that may have such lanes.
    pub sweeps: Classes,
    /// Those classes may also have lanes of an earlier generation.
    pub is_finding_former: bool,
    /// The time of the latest `resume` that the lanes have followed, or 0.
    #[serde(default)]
    pub last_resume: i64,
    /// The endpoints whose return ends no wait. A stored head may lack the list.
    pub endpoints: Option<Vec<EndpointId>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replay>,
}

/// A replay whose messages are still being taken out of the lanes. See `read/replay.rs`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Replay {
    /// Every later message is unfinished, whatever the rest of the record says.
    pub after: Ordinal,
    /// The running number of the next message, if it is known.
    pub number: Option<u64>,
    /// The offset after the newest message that has been kept so far. A restart regroups again, and so finds it again.
    #[serde(skip)]
    pub offset: u64,
}

/// The rows contradict each other, or cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Damaged(pub &'static str);

impl Head {
    pub const FORMAT: u32 = 1;
    /// The same with a replay.
    pub const REPLAY_FORMAT: u32 = 2;

    /// Returns `None` for an unknown format.
    pub fn decode(value: &[u8]) -> Result<Option<Self>, Damaged> {
        #[derive(Deserialize)]
        struct Version {
            format: u32,
        }
        if serde_json::from_slice(value).is_ok_and(|version: Version| version.format > Self::REPLAY_FORMAT) {
            return Ok(None);
        }
        serde_json::from_slice(value).map(Some).map_err(|_| Damaged("its head cannot be decoded"))
    }

    /// No later message is finished.
    pub fn complete_to(&self) -> Ordinal {
        self.replay.map_or(self.end, |replay| replay.after.min(self.end))
    }

    /// The rules under which the record's lanes were formed. Their clock has gone on by the wall clock since the last write.
    pub fn rules(&self, current: Rules, wall_ms: i64) -> Option<Rules> {
        let ordering =
            [Ordering::Partition, Ordering::Key, Ordering::None].into_iter().find(|one| name_of(*one) == self.ordering)?;
        let downtime = u64::try_from(wall_ms.saturating_sub(self.wall_ms)).unwrap_or(0).saturating_mul(NANOS_PER_MS);
        let timeline = Timeline { instant: current.now, time: self.time.saturating_add(downtime) };
        let has_parallel = self.parallel.is_some();
        let ordering = if has_parallel { Ordering::Key } else { ordering };
        Some(Rules {
            ordering,
            sorting: self.parallel.unwrap_or_default(),
            has_parallel,
            naming: self.naming,
            timeline,
            ..current
        })
    }
}

pub(super) const fn name_of(ordering: Ordering) -> &'static str {
    match ordering {
        Ordering::Partition => "partition",
        Ordering::Key => "key",
        Ordering::None => "none",
    }
}

/// The subscriber that a head belongs to, whatever its format.
pub fn subscriber_of(value: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Owner {
        subscriber: String,
    }
    serde_json::from_slice(value).ok().map(|owner: Owner| owner.subscriber)
}
