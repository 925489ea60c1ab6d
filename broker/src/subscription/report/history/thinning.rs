//! Bounds the stored calls of a message that fails for days: after the first ones, only the 32nd, the 64th and so on are kept.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::keys::SubscriberId;
use crate::subscription::report::entry::What;

/// As many as `explain` lists.
const ALWAYS_KEPT: u32 = 20;
/// This many counts take about a megabyte.
const MAX_MESSAGES: usize = 16_384;
/// Messages can end without a call of their own, so a full table is emptied. Doing that rarely keeps the bound.
const MIN_LIFETIME: Duration = Duration::from_secs(3600);

/// Counts the calls that were not attempts, as during an outage. An attempt has a number of its own.
#[derive(Debug, Default)]
pub struct Thinning {
    uncounted: BTreeMap<(SubscriberId, i16, MessageId), u32>,
    full_since: Option<Instant>,
}

impl Thinning {
    /// Whether the event is worth storing.
    pub fn admits(&mut self, subscriber: SubscriberId, partition: i16, what: &What) -> bool {
        let ended = match what {
            What::Buried { id, .. } => *id,
            What::Call(call) if call.consumed_to.is_some() => call.first,
            What::Call(call) => {
                let Some(details) = &call.details else { return false };
                let is_attempt = call.attempt == details.number;
                let number = if is_attempt { Some(details.number) } else { self.count((subscriber, partition, call.first)) };
                return number.is_some_and(|number| number <= ALWAYS_KEPT || number.is_power_of_two());
            }
            _ => return true,
        };
        self.uncounted.remove(&(subscriber, partition, ended));
        true
    }

    /// Returns `None` if there is no room for another message.
    fn count(&mut self, message: (SubscriberId, i16, MessageId)) -> Option<u32> {
        if self.uncounted.len() >= MAX_MESSAGES && !self.uncounted.contains_key(&message) {
            if self.full_since.get_or_insert_with(Instant::now).elapsed() < MIN_LIFETIME {
                return None;
            }
            *self = Self::default();
        }
        let count = self.uncounted.entry(message).or_default();
        *count = count.saturating_add(1);
        Some(*count)
    }
}
