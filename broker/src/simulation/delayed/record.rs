//! What the application was told about its delayed puts, and the guarantees that the stored messages must satisfy.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use hqueue_protocol::generated::{TDelayedPut, TMessage};
use hqueue_protocol::stored::DUE_HEADER;

pub(super) const EVERY_MS: i64 = 1000;
/// How late a release may be on a healthy cluster.
const LATE_MS: i64 = 1000;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Violation {
    Double(String),
    Missed(String),
    Early(String),
}

#[derive(Debug, Default)]
pub(super) struct Record {
    /// How often each value of a single put may be released.
    copies: BTreeMap<String, RangeInclusive<usize>>,
    /// For each schedule, the next occurrences that its declarations have returned.
    pub(super) declared: BTreeMap<String, BTreeSet<i64>>,
}

impl Record {
    pub(super) fn expect(&mut self, value: String, copies: RangeInclusive<usize>) {
        self.copies.insert(value, copies);
    }

    pub(super) fn has_shown_something(&self) -> bool {
        !self.declared.is_empty() && [0..=0, 1..=1].iter().all(|copies| self.copies.values().any(|other| other == copies))
    }

    /// `stored` was read after `now_ms`, when the cluster was healthy and all single puts were due.
    pub(super) fn check(&self, stored: &[TMessage], pending: &[TDelayedPut], now_ms: i64) -> Result<(), Violation> {
        let with_value = |value: &str| -> Vec<_> {
            stored.iter().filter(|message| message.value.as_deref() == Some(value.as_bytes())).collect()
        };
        for (value, allowed) in &self.copies {
            match with_value(value).len() {
                copies if copies > *allowed.end() => return Err(Violation::Double(format!("{value} is stored {copies} times"))),
                copies if copies < *allowed.start() => return Err(Violation::Missed(format!("{value} was never released"))),
                _ => {}
            }
        }
        for (key, promised) in &self.declared {
            check_occurrences(key, &with_value(key), promised, now_ms)?;
            match pending.iter().filter(|put| put.key.as_deref() == Some(key.as_bytes())).count() {
                0 => return Err(Violation::Missed(format!("{key} is no longer pending"))),
                1 => {}
                copies => return Err(Violation::Double(format!("{key} is pending {copies} times"))),
            }
        }
        Ok(())
    }
}

/// An occurrence may be left out only if it had passed when the one before it was released.
fn check_occurrences(key: &str, messages: &[&TMessage], promised: &BTreeSet<i64>, now_ms: i64) -> Result<(), Violation> {
    let mut released = BTreeMap::new();
    for message in messages {
        let due = std::str::from_utf8(&message.headers.as_ref().unwrap()[DUE_HEADER]).unwrap();
        let due_ms = due.parse::<jiff::Timestamp>().unwrap().as_millisecond();
        let released_ms = message.id.as_ref().unwrap().timestamp.unwrap();
        if released_ms < due_ms {
            return Err(Violation::Early(format!("{key} at {due}")));
        }
        let is_off_beat = released.keys().next().is_some_and(|first_ms| (due_ms - first_ms) % EVERY_MS != 0);
        if released.insert(due_ms, released_ms).is_some() || is_off_beat {
            return Err(Violation::Double(format!("{key} at {due}")));
        }
    }
    if let Some(due_ms) = promised.iter().find(|due_ms| !released.contains_key(due_ms)) {
        return Err(Violation::Missed(format!("{key} at {due_ms}, which a declaration has returned")));
    }
    let next_times = released.keys().skip(1).copied().chain([now_ms - LATE_MS]);
    match released.values().zip(next_times).find(|(released_ms, next_ms)| *next_ms > *released_ms + EVERY_MS) {
        Some((released_ms, _)) => Err(Violation::Missed(format!("{key} after {released_ms}"))),
        None => Ok(()),
    }
}
