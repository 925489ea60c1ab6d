//! What a worker tells `status` and `explain`, apart from its backlog.

use std::time::Duration;

use hqueue_delivery::{Blockage, KeyStanding, Obstacle, TopicId};
use hqueue_metadata::Discards;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;
use tokio::time::Instant;

use super::progress::RecordDamage;
use super::state::WorkerState;
use super::subscription_worker::SubscriptionWorker;
use crate::subscription::report::{InFlightCall, Standing, StandingDoubt};
use crate::time::Moment;

/// `status` lists this many keys for each reason to be held back.
const LISTED_KEYS: usize = 20;

/// A snapshot of a worker, for `status`.
#[derive(Debug, Default)]
pub struct Summary {
    /// The oldest obstacle, and the oldest of those that have failed.
    pub obstacles: Vec<Obstacle>,
    /// A message that will expire before its wait ends.
    pub outlasting: Option<Obstacle>,
    pub is_retrying: bool,
    /// A read of the store has failed.
    pub is_suspended: bool,
    pub blockage: Option<Blockage>,
    /// The messages in calls.
    pub in_flight: u64,
    /// There are unread messages beyond `--max-span`.
    pub is_span_full: bool,
    /// Why the record of waiting messages cannot be read or written.
    pub record_failure: Option<String>,
    /// Set while a damaged record stops the partition.
    pub damage: Option<RecordDamage>,
    pub discards: Discards,
    /// Topics whose jobs wait because no worker has them.
    pub unknown_tasks: Vec<Box<[u8]>>,
    /// There are unread messages, and no memory for them until the record is written.
    pub is_memory_full: bool,
    /// A pull consumer has fetched or committed recently.
    pub is_pulled: bool,
    /// The keys with the largest backlogs. Empty unless they were asked for, since that visits every lane in memory.
    pub keys: Vec<KeyStanding>,
}

impl SubscriptionWorker {
    /// The messages that have left unfinished since the subscriber was added.
    pub fn discards(&self) -> Discards {
        self.state.checkpoint().past().discards
    }

    /// The task and the start of the job that each call is running, if that task is known.
    pub fn running_jobs(&self) -> Vec<(TopicId, Moment)> {
        if self.is_resting() {
            return Vec::new();
        }
        let state = self.lock();
        let task_of = |id| state.delivery.details().task_of(id).or_else(|| state.takeover.task_of_adopted(id));
        state.calls().entries().filter_map(|(id, call)| Some((task_of(id)?, call.began))).collect()
    }

    /// How many waits a `resume` would end.
    pub fn waits_to_end(&self) -> u64 {
        if self.is_resting() { 0 } else { self.lock().delivery.details().waits() }
    }

    pub fn summary(&self, lists_keys: bool) -> Summary {
        if self.is_resting() {
            return Summary { discards: self.discards(), ..Summary::default() };
        }
        self.lock().summary(lists_keys, |id| self.context.time_left(id), Instant::now())
    }

    /// The delivery status of a message, as far as memory knows it.
    pub fn standing_in_memory(&self, id: MessageId, stored: Option<&StoredMessage<'_>>) -> Standing {
        self.lock().standing(id, stored, false, Instant::now())
    }

    #[cfg(test)]
    pub fn standing(&self, id: MessageId) -> Standing {
        self.standing_in_memory(id, None)
    }
}

impl WorkerState {
    fn summary(&self, lists_keys: bool, time_left: impl Fn(MessageId) -> Duration, now: Instant) -> Summary {
        let report = self.delivery.report();
        let has_unread = self.reading.has_unread() || self.reading.is_reading();
        let obstacles = self.delivery.details().obstacles(time_left, now);
        Summary {
            obstacles: obstacles.oldest,
            outlasting: obstacles.outlasting,
            is_retrying: self.reading.has_failed() || self.checkpoint.current().attempts > 0 || obstacles.has_failures,
            is_suspended: self.reading.has_failed(),
            blockage: obstacles.blockage,
            in_flight: self.calls().values().map(|call| u64::from(call.messages)).sum(),
            is_span_full: self.reading.has_unread() && report.is_span_full,
            record_failure: self.progress.failure().map(str::to_owned),
            damage: if self.is_stopped() { self.progress.damage().cloned() } else { None },
            discards: self.checkpoint.past().discards,
            unknown_tasks: self.delivery.details().unknown_tasks(),
            is_memory_full: self.reading.has_unread() && self.delivery.details().is_cramped(),
            is_pulled: self.progress.is_pulled(),
            keys: if lists_keys { self.delivery.details().keys(LISTED_KEYS, has_unread, now) } else { Vec::new() },
        }
    }

    /// `is_loaded`: the lanes of the message and its key are in memory if they exist.
    pub(super) fn standing(&self, id: MessageId, stored: Option<&StoredMessage<'_>>, is_loaded: bool, now: Instant) -> Standing {
        let report = self.delivery.report();
        let message = self.delivery.details().message(id, stored, is_loaded, now);
        // A key at its limit waits only for its own calls.
        let is_relevant = |call: &&InFlightCall| message.awaited_job.is_none_or(|job| call.carries(job) || call.carries(id));
        let paced_until = self.scheduling.rate_limited_until().max(message.paced_until);
        let is_unread = message.is_in_doubt || !report.phase.uses_record();
        let replayed = self.checkpoint.past().replayed.filter(|replayed| replayed.from <= id.timestamp);
        Standing {
            is_finished: message.is_finished,
            is_cancelled: self.delivery.details().is_cancelled(id, stored),
            awaits_redrive: self.delivery.hold().lists_any_redrive(id)
                && self.takeover.doubt_about(MessageId::MIN, self.delivery.hold()).is_some(),
            doubt: self.takeover.doubt_about(id, self.delivery.hold()).or(is_unread.then_some(StandingDoubt::Record)),
            replayed: replayed.map(|replayed| Moment(replayed.at)),
            is_after_checkpoint: id > report.checkpoint.id,
            began: self.checkpoint.current().began,
            place_in_lane: message.place_in_lane,
            obstacle: message.obstacle,
            unserved: message.unserved,
            span_is_full: report.is_span_full && id > report.read_position.id,
            calls_are_full: !report.can_call || message.awaited_job.is_some(),
            is_key_busy: message.is_key_busy,
            pace: paced_until.filter(|until| *until > now).map(|until| until - now),
            is_lingering: self.reading.is_lingering(now),
            awaits_former_calls: self.delivery.hold().awaits_former_calls(),
            calls: self.calls().values().filter(is_relevant).cloned().collect(),
        }
    }
}
