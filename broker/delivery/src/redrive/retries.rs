//! The attempts of dead jobs that are being retried.
//!
//! The owner of the dead letters counts the attempts and waits between them. Here, each attempt is one offer. It differs from that of a
//! redrive in three ways: it is alone in its call, its result says whether and when the next attempt is due, and a topic that cannot be
//! sent is no failure.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;

use super::results::{LEASE, MAX_OFFERS, Unaccepted};
use super::{MAX_BYTES, Redrives, untried};
use crate::call::{CallId, REPEATED_LOSSES, Reply};
use crate::fail::AttemptLimit;
use crate::ids::ordinal;
use crate::lanes::{Calls, Lane, LaneId, Lanes};
use crate::read::Intake;
use crate::tasks::TaskPolicy;

/// No success ends the wait of a job whose endpoint was busy or in trouble, so it asks again at least this often.
const MAX_UNCOUNTED_WAIT: Duration = Duration::from_secs(60);
/// An offer waits no longer than this for a deferred key. Making it again would take about as long.
const MAX_KEY_WAIT: Duration = Duration::from_secs(1);

/// Identifies one attempt of a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retry {
    /// The id of the job's letter in the dead-letter queue, which changes after each attempt.
    pub letter: MessageId,
    /// The failed attempts since the command.
    pub attempts: u32,
    /// How often an offer of this letter has ended in a wait, without an attempt.
    pub waits: u32,
    /// How often a worker was lost while it ran the job, up to [`REPEATED_LOSSES`]. Further losses count as attempts.
    pub crashes: u8,
}

#[derive(Clone, Debug)]
pub struct RetryOffer {
    pub id: MessageId,
    pub retry: Retry,
    /// The one message. Without it, the offer only renews an earlier one.
    pub message: Option<StoredSlice>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RetryProgress {
    /// The offer was not taken or has been dropped, and has to be made again with its message.
    Absent,
    Queued,
    Running,
    Accepted,
    /// Its topic, or any message, cannot be sent at the moment.
    Untried,
    /// The offer was dropped, because a later job of its key has been deferred for this long.
    KeyWaits(Duration),
    /// It was not accepted. Without a `wait`, the job is dead again.
    Ended {
        error: String,
        is_attempt: bool,
        wait: Option<Duration>,
        crashes: u8,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    pub(super) retry: Retry,
    pub(super) is_unserved: bool,
    has_failed: bool,
    wait: Option<Duration>,
    crashes: u8,
}

impl Retry {
    pub const fn new(letter: MessageId, attempts: u32, waits: u32, crashes: u8) -> Self {
        Self { letter, attempts, waits, crashes }
    }
}

impl RetryOffer {
    pub const fn new(id: MessageId, retry: Retry, message: Option<StoredSlice>) -> Self {
        Self { id, retry, message }
    }
}

impl Redrives {
    /// Renews the offers that exist. With `may_add`, it adds the others as far as that leaves half of the room to redrives.
    pub fn offer_retries(&mut self, offers: &[RetryOffer], may_add: bool, mut ordinary: Intake<'_>) {
        self.refresh_if_idle(ordinary.lanes);
        let until = self.lanes.rules().now + LEASE;
        for RetryOffer { id, retry, message } in offers {
            let at = ordinal(*id);
            if self.results.is_withdrawn(*id) || self.results.answers(*id, true, Some(*retry)) {
                continue;
            }
            let has_room = self.offers.len() < MAX_OFFERS / 2 && self.body_bytes < MAX_BYTES / 2;
            if let Some(slice) = message.as_ref().filter(|_| may_add && has_room && !self.has(at)) {
                let name = self.lanes.rules().lane_of(slice.messages().flatten().next().as_ref());
                // A lane takes only ascending ids.
                let has_passed = |lane: &Lane| lane.backlog.end() > at || lane.flight > Some(at);
                if !name.and_then(|name| self.lanes.get(name)).is_some_and(has_passed) && self.has_rules_of(ordinary.lanes) {
                    self.add(name, slice.clone(), true, until, &mut ordinary);
                }
            }
            if let Some(offer) = self.offers.get_mut(&at).filter(|offer| offer.is_letter) {
                offer.until = until;
                offer.attempt =
                    Some(Attempt { retry: *retry, is_unserved: false, has_failed: false, wait: None, crashes: retry.crashes });
            }
        }
        self.drop_behind_deferrals(ordinary.lanes);
    }

    /// A key can be deferred for hours, during which its offers would take the room of other keys'.
    fn drop_behind_deferrals(&mut self, ordinary: &Lanes) {
        let now = self.lanes.rules().now;
        let wait_of = |name: &LaneId| {
            let lane = ordinary.get(*name).filter(|lane| lane.is_postponed(now))?;
            Some((*name, lane.setback.as_ref()?.wait?.until - now))
        };
        let waits: BTreeMap<_, _> = self.shared.iter().filter_map(wait_of).filter(|(_, wait)| *wait > MAX_KEY_WAIT).collect();
        for mut offer in self.withdraw(|offer| offer.attempt.is_some() && waits.contains_key(&offer.lane)) {
            if let Some(attempt) = &mut offer.attempt {
                attempt.wait = waits.get(&offer.lane).copied();
                self.add_result(&offer, untried("its key is deferred"));
            }
        }
    }

    pub fn has_retry(&self, id: MessageId) -> bool {
        self.offers.get(&ordinal(id)).is_some_and(|offer| offer.attempt.is_some())
    }

    pub fn withdraw_retries(&mut self, calls: &mut Calls, ids: &[MessageId], interrupts: bool) {
        let now = self.lanes.rules().now;
        for id in ids {
            self.results.withdraw(*id, now);
            let Some(offer) = self.offers.get_mut(&ordinal(*id)).filter(|offer| offer.is_letter) else { continue };
            offer.until = now;
            let is_running = self.is_in_call(*id);
            if interrupts && is_running {
                self.interrupt(calls, ordinal(*id));
            }
        }
        self.withdraw(|offer| offer.until <= now);
    }

    /// Notes what follows if this reply ends an attempt of a retry. Returns the reply to apply.
    pub fn judge_retry(&mut self, calls: &Calls, call: CallId, reply: Reply, limit: AttemptLimit, task: &TaskPolicy) -> Reply {
        let open = calls.find(call).filter(|call| call.is_redelivery && call.messages() == 1);
        let Some((first, _)) = open.and_then(|call| call.parts.first()) else { return reply };
        let Some(offer) = self.offers.get_mut(first) else { return reply };
        // An operator who interrupts the job wants it dead again.
        let is_interrupted = self.lanes.get(offer.lane).is_some_and(|lane| *first < lane.dead_to());
        let Some(attempt) = offer.attempt.as_mut().filter(|_| !is_interrupted) else { return reply };
        let number = attempt.retry.attempts.saturating_add(1);
        match reply {
            Reply::Failed(_) | Reply::Rejected if offer.earlier_run == Some(call) => attempt.wait = Some(Duration::ZERO),
            Reply::Failed(failure) if failure.is_attempt => {
                attempt.has_failed = true;
                let asked = failure.retry_after.map_or(Duration::ZERO, |asked| asked.wait);
                attempt.wait = (!limit.is_last(number)).then(|| self.retry.delay_of(task, number).max(asked));
            }
            Reply::Rejected => attempt.has_failed = true,
            // The offer is dropped while the task has no worker, so only the letter can keep the count.
            Reply::Lost => {
                attempt.crashes = attempt.crashes.saturating_add(1).min(REPEATED_LOSSES);
                attempt.wait = Some(Duration::ZERO);
            }
            Reply::Deferred(wait) => attempt.wait = Some(wait),
            Reply::Busy { .. } | Reply::Failed(_) => {
                attempt.wait = Some(self.retry.delay(attempt.retry.waits.saturating_add(1)).min(MAX_UNCOUNTED_WAIT));
            }
            _ => return reply,
        }
        // A rejection ends the offer, so that the job holds neither its key nor memory while it waits.
        Reply::Rejected
    }

    pub fn progress_of(&self, id: MessageId, retry: Retry) -> RetryProgress {
        let attempt = self.results.attempt_of(id).filter(|attempt| attempt.retry == retry);
        match (self.results.get(id), attempt) {
            (Some(Ok(())), _) => RetryProgress::Accepted,
            (Some(Err(Unaccepted::Untried(_))), Some(attempt)) => {
                attempt.wait.map_or(RetryProgress::Untried, RetryProgress::KeyWaits)
            }
            (Some(Err(Unaccepted::Failed(error))), Some(attempt)) => RetryProgress::Ended {
                error: error.clone(),
                is_attempt: attempt.has_failed,
                wait: attempt.wait,
                crashes: attempt.crashes,
            },
            _ if self.is_in_call(id) => RetryProgress::Running,
            _ if self.has(ordinal(id)) => RetryProgress::Queued,
            _ => RetryProgress::Absent,
        }
    }

    pub fn is_in_call(&self, id: MessageId) -> bool {
        let lane = self.offers.get(&ordinal(id)).and_then(|offer| self.lanes.get(offer.lane));
        lane.is_some_and(|lane| lane.flight > Some(ordinal(id)))
    }
}
