//! A snapshot of a worker, for `explain`.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::{Obstacle, Unserved};
use hqueue_protocol::id::MessageId;

use crate::time::Moment;

#[derive(Clone, Debug)]
pub struct InFlightCall {
    pub first: MessageId,
    pub last: MessageId,
    /// Ids between `first` and `last` that belong to other calls.
    pub gaps: Vec<RangeInclusive<MessageId>>,
    pub messages: u32,
    pub endpoint: Arc<str>,
    pub began: Moment,
    /// Earlier attempts.
    pub attempts: u32,
    /// It carries redriven dead letters.
    pub is_redelivery: bool,
}

impl InFlightCall {
    #[must_use]
    pub fn carries(&self, id: MessageId) -> bool {
        (self.first..=self.last).contains(&id) && !self.gaps.iter().any(|gap| gap.contains(&id))
    }
}

/// Why a [`Standing`] may turn out to be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StandingDoubt {
    /// The record of waiting messages is being read or sorted.
    Record,
    /// It may have started under the partition's former owner.
    Takeover,
    /// It was running under that owner.
    Running,
}

/// The delivery status of one message.
#[derive(Clone, Debug)]
pub struct Standing {
    pub is_finished: bool,
    /// A cancellation keeps it from being sent again, even if it is not finished yet.
    pub is_cancelled: bool,
    /// A worker was running its letter when the partition was taken over, and has yet to report.
    pub awaits_redrive: bool,
    /// Set if it counts as unfinished only because the partition's worker cannot tell yet.
    pub doubt: Option<StandingDoubt>,
    /// When a command has last made finished messages up to this one run again.
    pub replayed: Option<Moment>,
    /// An earlier message is unfinished, or the message itself is.
    pub is_after_checkpoint: bool,
    /// The subscription started after this id, if known.
    pub began: Option<MessageId>,
    pub obstacle: Option<Obstacle>,
    /// Set if it waits only for the messages that it is ordered after: the first of those, and their number.
    pub place_in_lane: Option<(MessageId, u64)>,
    /// The message cannot be read until an earlier one is finished.
    pub span_is_full: bool,
    /// The ordering, or the limit of its key, allows no further call.
    pub calls_are_full: bool,
    /// Its key is running as many jobs as it may.
    pub is_key_busy: bool,
    /// The remaining delay imposed by a rate limit.
    pub pace: Option<Duration>,
    /// A topic that it waits for, and why that is not being sent.
    pub unserved: Option<(Unserved, Box<[u8]>)>,
    pub is_lingering: bool,
    /// The partition's former owner may still have a call in flight.
    pub awaits_former_calls: bool,
    pub calls: Vec<InFlightCall>,
}
