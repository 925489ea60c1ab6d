//! Limits how many messages are charged attempts without evidence.
//!
//! A consumer whose database is down fails on every message, exactly as it would on poison. Between two successes, the whole cluster
//! therefore charges at most `--max-dead-in-a-row` messages, and the others wait.
//!
//! Each broker counts for its own partitions. Before it charges another message, it announces a claim and then asks the other brokers
//! for their counts, which include their claims. If two brokers want the last place, at least one of them sees the other.
//!
//! A broker that crashes takes its count with it. The next owner rebuilds that from the checkpoint and the workers' reports, and until
//! then only the first place of a streak is given out.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// No broker reports the dead letters of a partition that is between owners. They keep their places for this long.
const HANDOVER_TIME: Duration = Duration::from_secs(60);

/// A partition and an id.
pub type Place = (i16, MessageId);

/// What one broker tells another about a subscription. Times are sent as ages, so the clocks need not agree.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Evidence {
    /// When each endpoint last accepted a message, by address.
    pub accepted: BTreeMap<String, Duration>,
    last_success: Option<Duration>,
    last_charge: Option<Duration>,
    /// The messages that were charged since the last success, including the dead letters.
    charged: u32,
    dead: u32,
    claims: u32,
    /// For how many partitions these counts are complete. It is 0 in the evidence of a task.
    pub settled_partitions: u32,
    /// Sorted by task.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) tasks: Vec<TaskEvidence>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct TaskEvidence {
    /// The hash of its name.
    pub(super) task: u64,
    /// When any worker last accepted one of its jobs.
    pub(super) accepted: Option<Duration>,
    pub(super) streak: Evidence,
}

/// The latest counts of another broker.
#[derive(Clone, Copy, Debug)]
struct Counts {
    last_charge: Option<Instant>,
    charged: u32,
    dead: u32,
    claims: u32,
}

/// The most dead letters that all brokers have reported together since the last success.
#[derive(Clone, Copy, Debug)]
struct Peak {
    dead: u32,
    last_charge: Option<Instant>,
    seen: Instant,
}

/// The messages that were charged since the last success.
#[derive(Clone, Debug, Default)]
pub struct FailureStreak {
    limit: u32,
    last_success: Option<Instant>,
    last_charge: Option<Instant>,
    /// The unfinished messages that were charged since the last success.
    charged: BTreeSet<Place>,
    /// How many such messages each partition has dead-lettered.
    dead: BTreeMap<i16, u32>,
    /// The partitions whose number in `dead` has changed, and has to be stored.
    changed: BTreeSet<i16>,
    /// Failures that wait for the answers of the other brokers.
    claims: u32,
    others: BTreeMap<Arc<str>, Counts>,
    peak: Option<Peak>,
    /// When the answers have first and last lacked the count of some partition.
    incomplete: Option<Range<Instant>>,
}

impl FailureStreak {
    pub fn new(limit: u32) -> Self {
        Self { limit, ..Self::default() }
    }

    pub const fn set_limit(&mut self, limit: u32) {
        self.limit = limit;
    }

    pub const fn last_success(&self) -> Option<Instant> {
        self.last_success
    }

    /// The dead letters of all brokers.
    pub fn dead(&self) -> u32 {
        total(self.others.values().map(|other| other.dead).chain(self.dead.values().copied()))
    }

    pub fn is_failing(&self) -> bool {
        self.dead() >= self.limit
    }

    /// Whether another message can be charged.
    pub fn has_room(&self, now: Instant) -> bool {
        self.taken(now) < self.limit
    }

    /// A lone failure gets its place at any time, so that a deployment does not change the attempts of an ordinary day.
    pub fn has_free_place(&self, now: Instant) -> bool {
        let is_incomplete = self.incomplete.as_ref().is_some_and(|during| now < during.start + HANDOVER_TIME);
        if is_incomplete { self.taken(now) == 0 && self.has_room(now) } else { self.has_room(now) }
    }

    fn taken(&self, now: Instant) -> u32 {
        let others = self.others.values().flat_map(|other| [other.charged, other.claims]);
        total(others.chain([self.charged_here(), self.unreported(now)]))
    }

    /// Notes whether the latest answers have covered every partition.
    pub fn set_complete(&mut self, is_complete: bool, now: Instant) {
        // Nobody asks while every call succeeds, so a gap after a long silence is a new one.
        let since = self.incomplete.take().filter(|during| now < during.end + HANDOVER_TIME).map_or(now, |during| during.start);
        self.incomplete = (!is_complete).then_some(since..now);
    }

    /// Whether [`charge`](Self::charge) would succeed.
    pub(super) fn admits(&self, place: Place, now: Instant) -> bool {
        (self.charged.contains(&place) || self.has_free_place(now)) && !self.is_failing()
    }

    /// Whether this broker has neither a place nor a claim.
    pub(super) fn is_empty(&self) -> bool {
        self.charged_here() == 0 && self.claims == 0
    }

    /// Returns false if the limit does not allow this message to be charged.
    pub(super) fn charge(&mut self, place: Place, now: Instant) -> bool {
        if self.has_free_place(now) && self.charged.insert(place) {
            self.note_charge(now);
        }
        self.charged.contains(&place) && !self.is_failing()
    }

    pub fn on_dead_letter(&mut self, place: Place) {
        if self.charged.remove(&place) {
            *self.dead.entry(place.0).or_default() += 1;
            self.changed.insert(place.0);
        }
    }

    /// Counts a dead letter that a former owner has charged. If that owner had just stored its count, the letter counts twice, which
    /// only makes the outage's protection begin earlier.
    pub fn add_dead_letter(&mut self, partition: i16, now: Instant) {
        *self.dead.entry(partition).or_default() += 1;
        self.changed.insert(partition);
        self.note_charge(now);
    }

    /// Starts a new count on every broker that has charged nothing since then.
    pub fn on_success(&mut self, at: Instant) {
        self.last_success = self.last_success.max(Some(at));
        if self.last_charge.take_if(|charge| *charge <= at).is_some() {
            self.charged.clear();
            self.changed.extend(std::mem::take(&mut self.dead).into_keys());
        }
        for other in self.others.values_mut().filter(|other| other.last_charge < Some(at)) {
            other.charged = 0;
            other.dead = 0;
        }
    }

    /// Continues the count that was stored with a partition's checkpoint.
    pub fn restore(&mut self, partition: i16, dead: u32, now: Instant) {
        if dead > 0 {
            self.dead.insert(partition, dead);
            self.note_charge(now);
        }
    }

    /// The number that is stored with a partition's checkpoint.
    pub fn dead_in(&self, partition: i16) -> u32 {
        self.dead.get(&partition).copied().unwrap_or(0)
    }

    /// The partitions for which that number has changed since the last call.
    pub fn take_changed(&mut self) -> BTreeSet<i16> {
        std::mem::take(&mut self.changed)
    }

    /// The messages that were charged and are not known to be finished.
    pub fn charged(&self) -> impl Iterator<Item = Place> + '_ {
        self.charged.iter().copied()
    }

    /// Frees the place of a message that has expired, or was rejected or skipped.
    pub fn release(&mut self, place: Place) {
        self.charged.remove(&place);
    }

    /// Leaves a partition's count to its next owner.
    pub fn forget(&mut self, partition: i16) {
        self.dead.remove(&partition);
        self.charged.retain(|place| place.0 != partition);
    }

    /// Returns false if the message has its place already.
    pub fn claim(&mut self, place: Place) -> bool {
        let is_new = !self.charged.contains(&place);
        if is_new {
            self.claims += 1;
        }
        is_new
    }

    pub const fn end_claim(&mut self) {
        self.claims -= 1;
    }

    pub fn evidence(&self, accepted: BTreeMap<String, Duration>, now: Instant) -> Evidence {
        Evidence {
            accepted,
            last_success: self.last_success.map(|at| now - at),
            last_charge: self.last_charge.map(|at| now - at),
            charged: self.charged_here(),
            dead: total(self.dead.values().copied()),
            claims: self.claims,
            settled_partitions: 0,
            tasks: Vec::new(),
        }
    }

    /// Applies the answers that the other owners gave at some time `during` this period. A success is dated as early as possible and a
    /// charge as late as possible, so a slow answer never frees a place. An owner that did not answer keeps its places.
    pub fn learn(&mut self, answers: &[(Arc<str>, Option<Evidence>)], during: Range<Instant>) {
        let former = std::mem::take(&mut self.others);
        for (broker, answer) in answers {
            let counts = if let Some(Evidence { last_success, last_charge, charged, dead, claims, .. }) = *answer {
                self.last_success = self.last_success.max(last_success.and_then(|age| during.start.checked_sub(age)));
                Some(Counts { last_charge: last_charge.and_then(|age| during.end.checked_sub(age)), charged, dead, claims })
            } else {
                former.get(broker).map(|counts| Counts { claims: 0, ..*counts })
            };
            if let Some(counts) = counts {
                self.others.insert(Arc::clone(broker), counts);
            }
        }
        if let Some(at) = self.last_success {
            self.on_success(at);
        }
        if self.unreported(during.end) == 0 {
            let last_charge = self.others.values().map(|other| other.last_charge).fold(self.last_charge, Ord::max);
            self.peak = Some(Peak { dead: self.dead(), last_charge, seen: during.end });
        }
    }

    /// The dead letters that have left the count without a success.
    fn unreported(&self, now: Instant) -> u32 {
        let peak = self.peak.filter(|peak| peak.last_charge > self.last_success && now < peak.seen + HANDOVER_TIME);
        peak.map_or(0, |peak| peak.dead.saturating_sub(self.dead()))
    }

    /// A charge has to be later than the success before it, even if the clock has not advanced.
    fn note_charge(&mut self, now: Instant) {
        self.last_charge = self.last_success.map(|at| at + Duration::from_nanos(1)).max(Some(now));
    }

    fn charged_here(&self) -> u32 {
        total(self.dead.values().copied().chain([u32::try_from(self.charged.len()).unwrap_or(u32::MAX)]))
    }
}

fn total(counts: impl Iterator<Item = u32>) -> u32 {
    counts.fold(0, u32::saturating_add)
}
