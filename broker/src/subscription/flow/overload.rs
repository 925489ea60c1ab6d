//! Tells a server that refuses calls because it has too many from one that refuses them for another reason.
//!
//! The limit is lowered while more than a third of the calls are refused. If the server refuses a call even though it has no other,
//! concurrency was not the cause, and the limit is restored.
//!
//! Without the first rule, a receiver with a few slots keeps answering 429 (`a_receiver_that_refuses_gets_few_requests_too_many`).
//! Without the threshold or the second rule, a quota or an outage would leave few calls (`other_refusals_leave_the_limit_alone`).

use std::time::Duration;

use tokio::time::Instant;

/// A refusal adds this much to the score, and a success takes away one.
const REFUSAL_WEIGHT: u32 = 2;
/// Three refusals in a row, since fewer may be chance. A higher limit needs more.
const MIN_SCORE: u32 = 6;
/// After a call was refused alone, further refusals are assumed to have the same cause for this long.
const IGNORE_FOR: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, Default)]
pub struct Overload {
    score: u32,
    /// The fewest other calls beside a refused one, since the score was last zero.
    fewest_others: Option<u32>,
    /// The limit before it was first lowered.
    former_limit: Option<u32>,
    ignored_until: Option<Instant>,
}

impl Overload {
    pub fn on_success(&mut self) {
        self.score = self.score.saturating_sub(1);
        if self.score == 0 {
            self.fewest_others = None;
        }
    }

    /// Returns the new limit, if it changes. During a trial, `settled` is the limit before it.
    pub fn on_refused(&mut self, others: u32, limit: u32, settled: u32, now: Instant) -> Option<u32> {
        if others == 0 {
            let former = std::mem::replace(self, Self { ignored_until: Some(now + IGNORE_FOR), ..Self::default() });
            return former.former_limit.filter(|former| *former > limit);
        } else if self.ignored_until.is_some_and(|until| now < until) {
            return None;
        }
        let fewest = self.fewest_others.map_or(others, |fewest| fewest.min(others));
        self.score += REFUSAL_WEIGHT;
        self.fewest_others = Some(fewest);
        if self.score < MIN_SCORE + limit / 2 {
            return None;
        }
        *self = Self { former_limit: self.former_limit.max(Some(settled)), ..Self::default() };
        Some(fewest.max(settled.min(limit / 2)).min(limit - 1).max(1))
    }
}
