//! What is known of a message and one subscription.

use std::sync::Arc;

use hqueue_protocol::id::MessageId;
use hqueue_storage::store::MissingReason;

use crate::catalog::RetryMark;
use crate::peer::calls::FormerLetter;
use crate::subscription::{Call, CallResult, LogEntry, Obstacle, Standing, What};
use crate::time::Moment;

/// What is known of a message and one subscription, at one moment or nearly so.
#[derive(Clone, Debug)]
pub(super) struct Facts {
    pub(super) id: MessageId,
    /// `None`: it is stored.
    pub(super) gone: Option<MissingReason>,
    /// By its topic; `None`: it is not there to be asked.
    pub(super) wanted: Option<bool>,
    /// An earlier filter excluded it.
    pub(super) was_unwanted: bool,
    /// The filter under which delivery has passed it, or is going to, excludes it.
    pub(super) was_excluded: bool,
    /// Every change of the filter since its put is known.
    pub(super) knows_filters: bool,
    /// It is no longer stored, and the subscriber has had a filter.
    pub(super) may_be_unwanted: bool,
    /// That the subscriber has consumed it does not show that its job has succeeded.
    pub(super) acknowledges_without_success: bool,
    /// The subscriber's record asks for the partition.
    pub(super) reads_partition: bool,
    /// The subscriber keeps no history, so its past is only what this broker remembers.
    pub(super) lacks_history: bool,
    /// Why the stored history could not be read.
    pub(super) history_away: Option<String>,
    pub(super) held: Option<Held>,
    /// Of the partition; `None`: there is none.
    pub(super) endpoint: Option<Arc<str>>,
    /// That does not answer at present.
    pub(super) endpoint_is_away: bool,
    /// It has asked not to be called until a later time.
    pub(super) endpoint_is_busy: bool,
    /// Every slot that could run its task has a job.
    pub(super) slots_are_full: bool,
    pub(super) is_failing: bool,
    pub(super) window_is_full: bool,
    /// `None`: the subscription does not read the partition.
    pub(super) standing: Option<Standing>,
    /// Oldest first.
    pub(super) past: Vec<Past>,
    pub(super) letter: Option<Letter>,
    /// Its latest dead letter that was removed. It is looked for only if no call tells how the message ended.
    pub(super) former_letter: Option<FormerLetter>,
    /// Why it cannot be told whether there is a letter.
    pub(super) letters_away: Option<String>,
    /// The oldest message that the subscription wants and has not finished.
    pub(super) first: Option<MessageId>,
    /// So many that it wants lie before.
    pub(super) ahead: u64,
    /// Why the endpoint is away, or else the subscription's last error, which may concern any message.
    pub(super) last_error: Option<String>,
    /// The last error of the message that is in its way, if that is still known.
    pub(super) obstacle_error: Option<String>,
}

impl Facts {
    /// Whether a command or a policy is known to have skipped it while it was unfinished.
    pub(super) fn was_skipped(&self) -> bool {
        self.past.iter().any(|past| matches!(past.event.what, What::Skipped { .. }))
    }

    /// Its own failures and wait, if it has any.
    pub(super) fn own_obstacle(&self) -> Option<&Obstacle> {
        self.standing.as_ref()?.obstacle.as_ref().filter(|obstacle| obstacle.id == self.id)
    }

    /// The latest call whose result is about the message itself, if that has carried its letter.
    pub(super) fn last_redelivery(&self) -> Option<&Call> {
        self.past.iter().rev().find_map(|past| past.own_result(self.id)).filter(|call| call.is_redelivery)
    }

    /// Of a message and a subscriber that has nothing to do with its partition.
    pub(super) const fn unread(id: MessageId) -> Self {
        Self {
            id,
            gone: None,
            wanted: None,
            was_unwanted: false,
            was_excluded: false,
            knows_filters: false,
            may_be_unwanted: false,
            acknowledges_without_success: false,
            reads_partition: false,
            lacks_history: false,
            history_away: None,
            held: None,
            endpoint: None,
            endpoint_is_away: false,
            endpoint_is_busy: false,
            slots_are_full: false,
            is_failing: false,
            window_is_full: false,
            standing: None,
            past: Vec::new(),
            letter: None,
            former_letter: None,
            letters_away: None,
            first: None,
            ahead: 0,
            last_error: None,
            obstacle_error: None,
        }
    }
}

/// Why a subscription makes no calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Held {
    /// Its queue is.
    Disabled,
    Paused,
    /// The broker was started with `--hold-delivery`.
    ByBroker,
    /// What coordination has of it cannot be read.
    Broken,
    /// Other options are about to count.
    Changing,
}

/// What has happened.
#[derive(Clone, Debug)]
pub(super) struct Past {
    pub(super) event: LogEntry,
    /// A call in whose range the message lies carried it: its topic was wanted then.
    pub(super) carried: bool,
}

impl Past {
    /// Whether this is a call whose result is about the message itself, and not about another one of its batch.
    pub(super) fn is_own_call(&self, id: MessageId) -> bool {
        let What::Call(call) = &self.event.what else { return false };
        let by_result = match call.result {
            CallResult::Consumed => call.consumed_to >= Some(id),
            CallResult::Refused(_) => call.first == id,
            CallResult::Busy(_) => call.details.is_some(),
            CallResult::Failed(_) | CallResult::NoAnswer(_) => true,
        };
        self.carried && by_result && call.applies_to(id) != Some(false)
    }

    /// Such a call, unless it was cut off. That leaves a job as it was.
    pub(super) fn own_result(&self, id: MessageId) -> Option<&Call> {
        let What::Call(call) = &self.event.what else { return None };
        (self.is_own_call(id) && !call.is_cut_off()).then_some(call)
    }
}

/// A dead letter that is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Letter {
    pub(super) id: MessageId,
    pub(super) attempts: u32,
    pub(super) error: String,
    /// Set while the job is being retried: when its next attempt is due, and whether one has failed since the command.
    pub(super) retry: Option<(Moment, bool)>,
}

impl Letter {
    /// Whether its retry was cancelled while an attempt was running.
    pub(super) fn is_cancelled(&self) -> bool {
        self.retry.is_some_and(|(due, _)| due.0 == RetryMark::NEVER)
    }
}
