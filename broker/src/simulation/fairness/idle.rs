//! Finds the times at which a slot was free while a job was ready.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use super::workload::{Key, Workload};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Arrival,
    Start,
    End,
}

/// A slot and a key count as busy for this long after a job, while its result and the next push are on the network.
const HANDOVER: Duration = Duration::from_millis(20);

/// The longest such period of a finished run.
pub(super) fn longest_idle_period(run: &Workload) -> Range<Duration> {
    let mut waiting = BTreeMap::<Key, usize>::new();
    let mut running = BTreeMap::<Key, usize>::new();
    let mut ready = BTreeSet::new();
    let mut busy = 0;
    let mut idle_since = None;
    let mut periods = Vec::new();
    for (now, event, key) in events(run) {
        let waiting = waiting.entry(key).or_default();
        let running = running.entry(key).or_default();
        match event {
            Event::Arrival => *waiting += 1,
            Event::Start => {
                *waiting -= 1;
                *running += 1;
                busy += 1;
            }
            Event::End => {
                *running -= 1;
                busy -= 1;
            }
        }
        if *waiting > 0 && *running < run.limit(key) {
            ready.insert(key);
        } else {
            ready.remove(&key);
        }
        if busy < run.slots() && !ready.is_empty() {
            idle_since.get_or_insert(now);
        } else {
            periods.extend(idle_since.take().map(|since| since..now));
        }
    }
    periods.extend(idle_since.map(|since| since..run.end));
    periods.into_iter().max_by_key(|period| period.end - period.start).unwrap_or_default()
}

fn events(run: &Workload) -> Vec<(Duration, Event, Key)> {
    let mut events = Vec::new();
    for job in &run.jobs {
        events.push((job.arrival, Event::Arrival, job.key));
        if let Some(start) = job.start {
            events.push((start, Event::Start, job.key));
            events.push((start + job.length + HANDOVER, Event::End, job.key));
        }
    }
    events.retain(|(time, ..)| *time <= run.end);
    events.sort_unstable();
    events
}
