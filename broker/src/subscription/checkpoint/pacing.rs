//! Decides which changed checkpoints are written in each round, and when to stop reading them back. It does no I/O.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The minimum time between rounds.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// The usual limit of writes per round to a metadata store that other brokers share.
pub(super) const SHARED_WRITES: usize = 250;
/// A prompt change that has waited this long is written beyond that limit. With the wait for its round, a crash repeats under 5 s.
const OVERDUE: Duration = Duration::from_secs(2);
/// Two such rounds cover the most subscribers that a queue can have, and each leaves the store alone for an [`INTERVAL`].
const MAX_OVERDUE_WRITES: usize = 5000;
/// How long a [`Urgency::Lazy`] change waits at least.
const LAZY_DELAY: Duration = Duration::from_secs(10);
/// The lazy writes of a round while few wait, which keeps their nodes watched.
const LAZY_WRITES: usize = WATCHED_WRITES;
/// With more, each gets its turn within this many rounds. That bounds what a survey has to read after a crash.
const LAZY_ROUNDS: usize = 600;
/// Up to this many writes per interval, each node stays watched, which costs a read per write.
const WATCHED_WRITES: usize = 25;
/// How long a node may go unwatched after a write, in addition to the wait for its next turn.
const UNWATCHED: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    Prompt,
    /// The checkpoint has only passed messages of other topics, so losing it repeats no delivery.
    Lazy,
}

#[derive(Debug)]
pub(super) struct Pacing<T> {
    max_writes: usize,
    /// Each with the time at which it is overdue.
    prompt: VecDeque<(Instant, T)>,
    lazy: VecDeque<(Instant, T)>,
    /// The start of the current interval and its writes.
    interval: (Instant, usize),
    busy_until: Instant,
}

impl<T> Pacing<T> {
    pub(super) const fn new(max_writes: usize, now: Instant) -> Self {
        Self { max_writes, prompt: VecDeque::new(), lazy: VecDeque::new(), interval: (now, 0), busy_until: now }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.prompt.is_empty() && self.lazy.is_empty()
    }

    pub(super) fn push(&mut self, item: T, urgency: Urgency, now: Instant) {
        match urgency {
            Urgency::Prompt => self.prompt.push_back((now + OVERDUE, item)),
            Urgency::Lazy => self.lazy.push_back((now + LAZY_DELAY, item)),
        }
    }

    /// The writes of one round, oldest first.
    pub(super) fn take_round(&mut self, now: Instant) -> Vec<(T, Urgency)> {
        // Prompt writes keep at least half of a round.
        let most = (self.lazy.len() / LAZY_ROUNDS).clamp(LAZY_WRITES, self.max_writes / 2);
        let lazy = self.lazy.iter().take(most).take_while(|(due, _)| *due <= now).count();
        let overdue = self.prompt.partition_point(|(overdue, _)| *overdue <= now).min(MAX_OVERDUE_WRITES);
        self.take(self.prompt.len().min(self.max_writes - lazy).max(overdue), lazy)
    }

    pub(super) fn take_all(&mut self) -> Vec<(T, Urgency)> {
        self.take(self.prompt.len(), self.lazy.len())
    }

    /// Counts a write. Returns for how long its node need not be watched, or `None` if there are few writes.
    pub(super) fn count_write(&mut self, now: Instant) -> Option<Duration> {
        let (start, writes) = if now < self.interval.0 + INTERVAL { self.interval } else { (now, 0) };
        self.interval = (start, writes + 1);
        if writes >= WATCHED_WRITES {
            self.busy_until = now + 2 * INTERVAL;
        }
        let rounds = u32::try_from(self.prompt.len() / self.max_writes.max(MAX_OVERDUE_WRITES)).unwrap_or(u32::MAX);
        (now < self.busy_until).then(|| UNWATCHED + 2 * INTERVAL * rounds)
    }

    fn take(&mut self, prompt: usize, lazy: usize) -> Vec<(T, Urgency)> {
        let lazy = self.lazy.drain(..lazy).map(|(_, item)| (item, Urgency::Lazy));
        self.prompt.drain(..prompt).map(|(_, item)| (item, Urgency::Prompt)).chain(lazy).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_are_bounded_and_everything_has_its_turn() {
        let now = Instant::now();
        let mut pacing = Pacing::new(SHARED_WRITES, now);
        for n in 0..1000 {
            pacing.push(n, if n < 900 { Urgency::Prompt } else { Urgency::Lazy }, now);
        }
        let mut round = |at| pacing.take_round(at).into_iter().map(|(n, _)| n).collect::<Vec<_>>();
        assert_eq!(round(now), Vec::from_iter(0..250));
        assert_eq!(round(now + INTERVAL), Vec::from_iter(250..500));
        assert_eq!(round(now + LAZY_DELAY), Vec::from_iter(500..925));
        assert_eq!(pacing.take_all().len(), 75);
        assert!(pacing.is_empty());
    }

    #[test]
    fn ten_thousand_busy_checkpoints_are_each_written_within_four_rounds() {
        let start = Instant::now();
        let mut pacing = Pacing::new(SHARED_WRITES, start);
        for _ in 0..10_000 {
            pacing.push(start, Urgency::Prompt, start);
        }
        for now in (1..100).map(|round| start + INTERVAL * round) {
            let round = pacing.take_round(now);
            assert!((SHARED_WRITES..=MAX_OVERDUE_WRITES).contains(&round.len()));
            for (changed, _) in round {
                assert!(now - changed < 4 * INTERVAL);
                pacing.push(now, Urgency::Prompt, now);
            }
        }
    }

    #[test]
    fn many_lazy_writes_get_a_larger_part_of_a_round() {
        let now = Instant::now();
        for (max_writes, expected) in [(usize::MAX, 200), (SHARED_WRITES, 125)] {
            let mut pacing = Pacing::new(max_writes, now);
            for n in 0..120_000 {
                pacing.push(n, Urgency::Lazy, now);
            }
            assert_eq!(pacing.take_round(now + LAZY_DELAY).len(), expected);
        }
    }

    #[test]
    fn nodes_stay_watched_unless_there_are_many_writes() {
        let now = Instant::now();
        let mut pacing = Pacing::<()>::new(SHARED_WRITES, now);
        let mut watched = |second, writes| (0..writes).filter(|_| pacing.count_write(now + INTERVAL * second).is_none()).count();
        assert_eq!([(0, 25), (1, 25), (2, 200), (3, 200), (9, 3)].map(|(at, writes)| watched(at, writes)), [25, 25, 25, 0, 3]);
    }
}
