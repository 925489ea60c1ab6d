//! Questions about the state of delivery, for the checkpoint, `status` and `explain`.

use std::time::Duration;

use bytes::Bytes;
use hqueue_metadata::Progress;
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::ordering::OrderingPolicy;
use super::pending::Pending;
use super::restored::Restored;
use super::run::{History, MessageState, Run, Trouble};
use super::selector::Selector;
use super::turns::LARGE_BACKLOG;

/// A message that has failed or was deferred, and delays those that are ordered after it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    pub id: MessageId,
    pub state: MessageState,
    pub attempts: u32,
    /// Failures since the last attempt that did not count as one.
    pub uncounted: u32,
    /// It has not failed; the consumer was busy.
    pub is_deferred: bool,
    /// The remaining backoff.
    pub wait: Option<Duration>,
    /// Its key, under key ordering.
    pub key: Option<Box<[u8]>>,
}

/// A key that has a large backlog or is held back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyStanding {
    pub key: Bytes,
    /// Its unfinished messages.
    pub backlog: u64,
    /// Otherwise `backlog` is a lower bound.
    pub is_exact: bool,
    pub held: Option<Held>,
    /// The time until its next message may be sent.
    pub wait: Option<Duration>,
}

/// Why a key's next message is not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Held {
    Failing,
    Deferred,
    Rate,
}

#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    pub(super) policy: OrderingPolicy,
    pub(super) pending: &'a Pending,
    pub(super) selector: &'a Selector,
    pub(super) restored: Option<&'a Restored>,
}

impl<'a> View<'a> {
    /// The number of finished messages after the checkpoint.
    pub fn finished(self) -> u64 {
        self.pending.finished() + self.restored.map_or(0, Restored::count)
    }

    /// The number of messages that have been read and are not finished.
    pub fn unfinished(self) -> u64 {
        self.pending.unfinished()
    }

    /// The same, without the runs that end before this id.
    pub fn unfinished_from(self, id: MessageId) -> u64 {
        self.unfinished()
            - self.pending.runs().iter().take_while(|run| run.last < id).map(|run| u64::from(run.count)).sum::<u64>()
    }

    /// No message after this id has been read or finished.
    pub fn end(self) -> MessageId {
        self.restored.map_or(MessageId::MIN, Restored::end).max(self.pending.end().id)
    }

    /// Whether a message has been read, and may still be sent.
    pub fn is_pending(self, id: MessageId) -> bool {
        self.pending.run_of(id).is_some_and(|run| run.state != MessageState::DeadLettering)
    }

    /// What is finished after the checkpoint.
    pub fn progress(self) -> Progress {
        let mut progress = Progress::default();
        if self.pending.finished() > 0 || self.restored.is_some() {
            progress.unfinished_keys = self.pending.waiting_keys();
            (progress.finished, progress.count) = (self.pending.gaps(&progress.unfinished_keys), self.finished());
            progress.dead = self.pending.aside().iter().map(|run| run.first).collect();
            progress.dead.sort_unstable();
            self.restored.inspect(|restored| restored.extend(&mut progress, self.pending.end().id));
        }
        progress
    }

    /// `key` is the hash of the message's key, if known.
    pub fn is_finished(self, id: MessageId, key: Option<u64>) -> bool {
        if id > self.pending.end().id {
            return self.restored.is_some_and(|restored| restored.is_finished(id, || key));
        }
        self.pending.run_of(id).is_none() && self.aside(id).is_none() && !self.pending.parked().holds(id, key)
    }

    /// How many runs the allocated memory holds.
    pub fn allocated_runs(self) -> usize {
        self.pending.allocated_runs() + self.selector.pacer.as_ref().map_or(0, |pacer| pacer.size_in_runs())
    }

    /// Whether bodies are worth keeping between calls, because the rate limit allows the next one soon.
    pub fn keeps_bodies(self, now: Instant) -> bool {
        self.selector.pacer.as_ref().is_some_and(|pacer| pacer.interval() <= Duration::from_secs(1) && pacer.holds_any(now))
    }

    /// Until when the rate limit holds a key back.
    pub fn paced_until(self, key: u64, now: Instant) -> Option<Instant> {
        self.selector.paced_until(key, now)
    }

    /// Whether only the limit on runs keeps more messages from being read.
    pub fn is_short_of_memory(self) -> bool {
        self.policy.room(self.pending) == 0 && self.policy.with_max_runs(u32::MAX).room(self.pending) > 0
    }

    /// Whether the last message read is `--max-span` ahead of the checkpoint.
    pub fn is_span_full(self) -> bool {
        self.policy.span_left(self.pending) == 0
    }

    /// Every obstacle, starting with those that delay other messages, oldest first.
    pub fn obstacles(self, now: Instant) -> impl Iterator<Item = Obstacle> + 'a {
        self.pending.runs().iter().chain(self.pending.aside()).filter_map(move |run| self.as_obstacle(run, now))
    }

    /// Whether the consumer has chosen when this message comes again, and only its key waits for that.
    pub fn is_deferred_key(self, id: MessageId) -> bool {
        self.policy.is_keyed() && self.pending.run_of(id).is_some_and(Run::is_postponed)
    }

    /// The keys that are held back or have a large backlog, in any order. `has_unread` makes the backlogs lower bounds.
    pub fn keys(self, has_unread: bool, now: Instant) -> Vec<KeyStanding> {
        let parked = self.pending.parked().keys();
        let firsts = self.pending.runs().iter().filter(|run| run.is_first_of_key).map(|run| (run.key, run.backlog, Some(run)));
        let tails = parked.iter().filter(|(_, key)| key.runs == 0).filter_map(|(hash, key)| Some((*hash, key.tail?.count, None)));
        let standing = |(hash, backlog, first): (u64, u64, Option<&Run>)| {
            let paced = self.paced_until(hash, now).map(|until| until - now);
            let obstacle =
                first.filter(|run| run.state != MessageState::DeadLettering).and_then(|run| self.as_obstacle(run, now));
            let (held, wait) = match obstacle {
                Some(Obstacle { is_deferred: true, wait, .. }) => (Some(Held::Deferred), wait.max(paced)),
                Some(Obstacle { wait, .. }) => (Some(Held::Failing), wait.max(paced)),
                None if paced.is_none() && backlog < LARGE_BACKLOG => return None,
                None => (paced.map(|_| Held::Rate), paced),
            };
            let name = first.and_then(Run::name).or_else(|| parked.get(&hash)?.name.clone())?;
            Some(KeyStanding { key: name.into(), backlog, is_exact: !has_unread, held, wait })
        };
        firsts.chain(tails).filter_map(standing).collect()
    }

    /// The obstacle that delays a message, which may be the message itself.
    pub fn obstacle_for(self, id: MessageId, key: Option<u64>, now: Instant) -> Option<Obstacle> {
        let head = self.aside(id).or_else(|| self.policy.head_for(self.pending.runs(), self.pending.run_of(id), key));
        self.as_obstacle(head?, now)
    }

    fn aside(self, id: MessageId) -> Option<&'a Run> {
        self.pending.aside().iter().find(|run| run.first == id)
    }

    fn as_obstacle(self, run: &Run, now: Instant) -> Option<Obstacle> {
        let wait = self.selector.retry.not_before(run).filter(|at| *at > now).map(|at| at - now);
        let is_busy = |trouble: &Trouble| trouble.deferrals > 0 && trouble.suspicion.failures == 0;
        let is_deferred = run.history == History::Deferred || run.is_postponed() || run.trouble.as_deref().is_some_and(is_busy);
        (run.trouble.is_some() || is_deferred || wait.is_some()).then(|| Obstacle {
            id: run.first,
            state: run.state,
            attempts: run.attempts(),
            uncounted: run.trouble.as_ref().map_or(0, |trouble| trouble.uncounted),
            is_deferred,
            wait,
            key: run.key_name.clone(),
        })
    }
}
