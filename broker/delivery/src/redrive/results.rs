//! Keeps the results of redriven messages for the command, and the accepted letters until they are removed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::retries::{Attempt, Retry};

/// A command repeats its offer about once a second. After this long it has been interrupted.
pub const LEASE: Duration = Duration::from_secs(10);
/// Enough to keep the largest pool of handlers busy. Further messages are taken when the command offers them again.
pub const MAX_OFFERS: usize = 1000;
/// Enough for a few commands at once. Each offers more only after it has removed its accepted letters itself.
const MAX_RESULTS: usize = 4 * MAX_OFFERS;

/// An offer that was sent before its retry was cancelled arrives within this time, or its sender has given up.
const WITHDRAWAL_TIME: Duration = Duration::from_secs(30);

/// Why a redriven message was not consumed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unaccepted {
    /// The subscriber failed on it.
    Failed(String),
    /// Nothing can be delivered at the moment.
    Untried(String),
}

#[derive(Debug)]
struct Ending {
    result: Result<(), Unaccepted>,
    is_letter: bool,
    at: Instant,
    /// False while an accepted letter is still stored, because the next command would send it again.
    expires: bool,
    /// The attempt of a retry that has ended in this way.
    attempt: Option<Attempt>,
}

#[derive(Debug, Default)]
pub struct Results {
    endings: BTreeMap<MessageId, Ending>,
    /// Accepted letters that may still be in the dead-letter queue, in the order of their acceptance.
    unremoved: VecDeque<MessageId>,
    /// Until when offers of these cancelled retries are ignored.
    withdrawn: BTreeMap<MessageId, Instant>,
}

impl Results {
    pub fn get(&self, id: MessageId) -> Option<&Result<(), Unaccepted>> {
        self.endings.get(&id).map(|ending| &ending.result)
    }

    pub const fn unremoved(&self) -> &VecDeque<MessageId> {
        &self.unremoved
    }

    /// Forgets results that a command has taken. It stops at an untried message, and the next command has to try all of those.
    ///
    /// An accepted letter is remembered until its result expires, because another command may have read it too.
    pub fn take(&mut self, ids: &[MessageId]) {
        let is_untried = |ending: &Ending| matches!(ending.result, Err(Unaccepted::Untried(_)));
        let mut has_stopped = false;
        for id in ids {
            if let Some(ending) = self.endings.get(id)
                && !(ending.is_letter && ending.result.is_ok())
            {
                has_stopped |= is_untried(ending);
                self.endings.remove(id);
            }
        }
        if has_stopped {
            self.endings.retain(|_, ending| !is_untried(ending));
        }
    }

    /// A message has become a dead letter again, to which the result of its earlier letter does not apply.
    pub fn forget(&mut self, id: MessageId) {
        self.endings.remove(&id);
        self.withdrawn.remove(&id);
        self.unremoved.retain(|other| *other != id);
    }

    pub fn on_removed(&mut self, ids: &[MessageId], now: Instant) {
        let removed: BTreeSet<&MessageId> = ids.iter().collect();
        self.unremoved.retain(|id| !removed.contains(id));
        for id in ids {
            if let Some(ending) = self.endings.get_mut(id) {
                ending.at = now;
                ending.expires = true;
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.endings.is_empty() && self.unremoved.is_empty() && self.withdrawn.is_empty()
    }

    pub(super) fn attempt_of(&self, id: MessageId) -> Option<Attempt> {
        self.endings.get(&id)?.attempt
    }

    pub(super) fn is_withdrawn(&self, id: MessageId) -> bool {
        self.withdrawn.contains_key(&id)
    }

    /// The oldest jobs are offered first, so the newest ones give way.
    pub(super) fn withdraw(&mut self, id: MessageId, now: Instant) {
        if self.withdrawn.len() == MAX_RESULTS {
            self.withdrawn.pop_last();
        }
        self.withdrawn.insert(id, now + WITHDRAWAL_TIME);
    }

    /// Whether an offer has its result already. That of another command or attempt is dropped, unless the letter was accepted.
    pub(super) fn answers(&mut self, id: MessageId, is_letter: bool, retry: Option<Retry>) -> bool {
        let is_own = |ending: &Ending| ending.result.is_ok() || ending.attempt.map(|attempt| attempt.retry) == retry;
        let is_answer = self.endings.get(&id).is_some_and(|ending| ending.is_letter == is_letter && is_own(ending));
        if !is_answer {
            self.endings.remove(&id);
        }
        is_answer
    }

    pub(super) fn add(
        &mut self,
        id: MessageId,
        result: Result<(), Unaccepted>,
        is_letter: bool,
        attempt: Option<Attempt>,
        now: Instant,
    ) {
        if is_letter && result.is_ok() {
            if self.unremoved.len() == MAX_RESULTS {
                self.unremoved.pop_front();
            }
            self.unremoved.push_back(id);
        }
        if self.endings.len() == MAX_RESULTS {
            let mut by_age: Vec<_> = self.endings.iter().map(|(id, ending)| (ending.at, *id)).collect();
            let (oldest, ..) = by_age.select_nth_unstable(MAX_OFFERS);
            for (_, id) in oldest {
                self.endings.remove(id);
            }
        }
        self.endings.insert(id, Ending { expires: result.is_err() || !is_letter, result, is_letter, at: now, attempt });
    }

    /// Forgets the results that no command has asked for. Returns when the next one expires.
    pub(super) fn expire(&mut self, now: Instant) -> Option<Instant> {
        self.endings.retain(|_, ending| !ending.expires || now < ending.at + LEASE);
        self.withdrawn.retain(|_, until| now < *until);
        self.endings.values().filter(|ending| ending.expires).map(|ending| ending.at + LEASE).min()
    }
}
