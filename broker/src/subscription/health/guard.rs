//! The guard against dead-lettering an outage.
//!
//! A consumer whose database is down fails on every message, exactly as it would on poison. So between two successes, only
//! `--max-dead-in-a-row` messages are charged attempts, and the others wait. If the first success then comes from a message that had
//! been failing, it was an outage, and those attempts are refunded.

use std::collections::HashMap;
use std::time::Duration;

use hqueue_metadata::SubscriptionOptions;
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

/// A partition and an id.
pub type Place = (i16, MessageId);
/// The attempts to take back from each message.
pub type Refunds = HashMap<Place, u32>;

#[derive(Clone, Debug)]
pub struct Guard {
    limit: u32,
    /// A message that has not been charged for this long has expired, been skipped or moved, and gives up its place.
    stale_after: Duration,
    /// Each charged message's attempts since the last success, and the time of the latest.
    charged: HashMap<Place, (u32, Instant)>,
    dead: u32,
}

impl Guard {
    pub fn new(options: &SubscriptionOptions) -> Self {
        let stale_after = (options.retry_max + options.call_timeout) * 2;
        Self { limit: options.max_dead_in_a_row, stale_after, charged: HashMap::new(), dead: 0 }
    }

    pub fn inherit(&mut self, former: &Self) {
        (self.charged, self.dead) = (former.charged.clone(), former.dead);
    }

    /// Continues a count from before a restart.
    pub fn restore(&mut self, dead: u32) {
        self.dead = self.dead.max(dead);
    }

    /// Dead letters since the last success.
    pub const fn dead(&self) -> u32 {
        self.dead
    }

    pub const fn has_tripped(&self) -> bool {
        self.dead >= self.limit
    }

    pub(super) fn admits(&mut self, place: Place, now: Instant) -> bool {
        let has_room = |guard: &Self| guard.charged.len() + (guard.dead as usize) < guard.limit as usize;
        if !self.has_tripped() && !has_room(self) && !self.charged.contains_key(&place) {
            self.charged.retain(|_, (_, at)| now - *at < self.stale_after);
        }
        !self.has_tripped() && (has_room(self) || self.charged.contains_key(&place))
    }

    pub(super) fn charge(&mut self, place: Place, now: Instant) {
        let (attempts, at) = self.charged.entry(place).or_insert((0, now));
        (*attempts, *at) = (attempts.saturating_add(1), now);
    }

    pub fn on_dead_letter(&mut self, place: Place) {
        self.charged.remove(&place);
        self.dead = self.dead.saturating_add(1);
    }

    /// Ends the streak of failures. With `refunds`, it was an outage.
    pub fn reset(&mut self, refunds: Option<&mut Refunds>) {
        self.dead = 0;
        let charged = std::mem::take(&mut self.charged);
        let Some(refunds) = refunds else { return };
        for (place, (attempts, _)) in charged {
            refunds.entry(place).and_modify(|most| *most = attempts.max(*most)).or_insert(attempts);
        }
    }
}
