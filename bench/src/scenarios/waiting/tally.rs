//! The handler. It defers every job to one common time, accepts new messages at once, and checks what arrives.

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use crate::driver::Latencies;
use crate::messages::Stamp;

/// A stamp has the kind of its message in place of a partition, and its lane or serial number in place of a producer.
pub(super) const JOB: u16 = 0;
pub(super) const NEW: u16 = 1;
/// Waits are sent, and kept across a restart, in whole milliseconds.
const TOLERANCE_NS: u64 = 5_000_000;

#[derive(Clone, Copy, Default)]
struct Lane {
    due_ns: u64,
    next: u64,
}

#[derive(Default)]
pub(super) struct Tally {
    lanes: Vec<Lane>,
    due_ns: u64,
    /// The lanes that have been deferred to `due_ns`.
    pub(super) deferred: u32,
    /// Jobs that came back before their time.
    pub(super) early: u32,
    pub(super) finished: u64,
    pub(super) first_finished_ns: Option<u64>,
    pub(super) last_finished_ns: u64,
    /// The time from the scheduled put to the handler, for each new message.
    delays_ns: HashMap<u32, u64>,
    /// Messages that came again after they had been accepted.
    pub(super) repeated: u32,
    pub(super) fault: Option<String>,
}

impl Tally {
    pub(super) fn new(lanes: u32) -> Self {
        Self { lanes: vec![Lane::default(); lanes as usize], ..Self::default() }
    }

    pub(super) const fn defer_to(&mut self, due_ns: u64) {
        self.due_ns = due_ns;
        self.deferred = 0;
    }

    /// Returns the wait to ask for, unless the message is accepted.
    pub(super) fn handle(&mut self, stamp: Option<Stamp>, now_ns: u64) -> Option<Duration> {
        match stamp {
            Some(stamp) if stamp.partition == JOB => return self.handle_job(stamp, now_ns),
            Some(stamp) if self.delays_ns.contains_key(&stamp.producer) => self.repeated += 1,
            Some(stamp) => _ = self.delays_ns.insert(stamp.producer, now_ns.saturating_sub(stamp.sent_ns)),
            None => self.fault = Some("a value has no stamp".to_owned()),
        }
        None
    }

    fn handle_job(&mut self, stamp: Stamp, now_ns: u64) -> Option<Duration> {
        let Some(lane) = self.lanes.get_mut(stamp.producer as usize).filter(|lane| stamp.number <= lane.next) else {
            self.fault = Some(format!("message {} of key {} came out of order", stamp.number, stamp.producer));
            return None;
        };
        self.early += u32::from(now_ns + TOLERANCE_NS < lane.due_ns);
        if stamp.number < lane.next {
            self.repeated += 1;
        } else if now_ns + TOLERANCE_NS < self.due_ns {
            self.deferred += u32::from(std::mem::replace(&mut lane.due_ns, self.due_ns) != self.due_ns);
            return Some(Duration::from_nanos(self.due_ns - now_ns));
        } else {
            lane.next += 1;
            self.finished += 1;
            self.first_finished_ns.get_or_insert(now_ns);
            self.last_finished_ns = now_ns;
        }
        None
    }

    /// The delays of these new messages, once all of them have arrived.
    pub(super) fn delays(&self, numbers: Range<u32>) -> Option<Latencies> {
        let mut delays = Latencies::default();
        for number in numbers {
            delays.note(*self.delays_ns.get(&number)?);
        }
        Some(delays)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_NS: u64 = 1_000_000_000;

    #[test]
    fn early_repeated_and_overtaking_messages_are_noticed() {
        let job = |number| Some(Stamp { producer: 0, partition: JOB, number, sent_ns: 0 });
        let mut tally = Tally::new(1);
        tally.defer_to(10 * SECOND_NS);
        assert_eq!(tally.handle(job(0), SECOND_NS), Some(Duration::from_secs(9)));
        assert_eq!(tally.handle(job(0), 2 * SECOND_NS), Some(Duration::from_secs(8)));
        assert_eq!((tally.deferred, tally.early), (1, 1));
        assert_eq!([job(0), job(0)].map(|job| tally.handle(job, 10 * SECOND_NS)), [None, None]);
        assert_eq!((tally.finished, tally.repeated, tally.fault.is_some()), (1, 1, false));
        tally.handle(job(2), 10 * SECOND_NS);
        assert!(tally.fault.is_some());
    }
}
