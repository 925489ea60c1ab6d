//! The handler that every side runs. It checks each key's order and records when each message started.

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use parking_lot::Mutex;

use super::case::{Case, QUIET_KEYS};
use crate::driver::{Clock, Latencies};
use crate::messages::{Ledger, Stamp};

pub(super) struct Handler {
    pub(super) clock: Clock,
    pub(super) ledger: Ledger,
    pub(super) starts: Mutex<Starts>,
    message_ns: u64,
}

impl Handler {
    pub(super) fn new(case: Case) -> Self {
        let ledger = Ledger::new(1, usize::from(QUIET_KEYS + case.flooded_keys));
        Self { clock: Clock::start(), ledger, starts: Mutex::default(), message_ns: case.handler_ns() }
    }

    /// Blocks the thread once for the whole batch, because the time of one message is too short to sleep accurately.
    pub(super) fn handle(&self, batch: &[Option<Stamp>]) {
        let end_ns = self.record(batch, self.clock.now_ns());
        std::thread::sleep(Duration::from_nanos(end_ns.saturating_sub(self.clock.now_ns())));
    }

    /// A message starts when those before it in the batch have had their time. Returns when the batch ends.
    fn record(&self, batch: &[Option<Stamp>], mut at_ns: u64) -> u64 {
        let mut starts = self.starts.lock();
        for stamp in batch {
            match *stamp {
                Some(stamp) if self.ledger.note(stamp) => starts.add(stamp, at_ns),
                Some(_repeated) => {}
                None => self.ledger.fault("a value has no stamp".to_owned()),
            }
            at_ns += self.message_ns;
        }
        at_ns
    }
}

/// The times at which messages first started, in nanoseconds.
#[derive(Default)]
pub(super) struct Starts {
    /// A quiet message is identified by its scheduled time.
    pub(super) quiet: HashMap<u64, u64>,
    pub(super) flood: Vec<u64>,
}

impl Starts {
    fn add(&mut self, stamp: Stamp, at_ns: u64) {
        if stamp.partition < QUIET_KEYS {
            self.quiet.insert(stamp.sent_ns, at_ns);
        } else {
            self.flood.push(at_ns);
        }
    }

    pub(super) fn count_in(&self, period: &Range<u64>) -> usize {
        self.quiet.values().chain(&self.flood).filter(|at| period.contains(at)).count()
    }

    /// The delays of the quiet messages with these scheduled times, and how many are still waiting. Those count with their age.
    pub(super) fn delays(&self, scheduled: impl Iterator<Item = u64>, now_ns: u64) -> (Latencies, u32) {
        let (mut delays, mut waiting) = (Latencies::default(), 0);
        for sent_ns in scheduled {
            let start = self.quiet.get(&sent_ns).copied().filter(|at| *at <= now_ns);
            waiting += u32::from(start.is_none());
            delays.note(start.unwrap_or(now_ns).saturating_sub(sent_ns));
        }
        (delays, waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::super::case::CASES;
    use super::*;

    #[test]
    fn a_quiet_message_waits_within_its_batch_and_a_missing_one_counts_with_its_age() {
        let handler = Handler::new(CASES[0]);
        let first_of = |key| Some(Stamp { producer: 0, partition: key, number: 0, sent_ns: 0 });
        assert_eq!(handler.record(&[first_of(QUIET_KEYS), first_of(QUIET_KEYS), first_of(0)], 10_000), 160_000);
        let starts = handler.starts.lock();
        assert_eq!((starts.count_in(&(0..100_000)), handler.ledger.repeated()), (1, 1));
        let (mut delays, waiting) = starts.delays([0, 100_000].into_iter(), 900_000);
        assert_eq!((delays.percentile_us(0.0), delays.percentile_us(100.0), waiting), (Some(110.0), Some(800.0), 1));
    }
}
