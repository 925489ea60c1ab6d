//! The bounded list of keys in a subscription's status. If more keys wait than fit in memory, it is chosen from those that do.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use hqueue_protocol::generated::TKeyStatus;

use crate::subscription::{Held, KeyStanding, Status};
use crate::wire::to_i64;

// The limits are separate, so that neither kind of key can displace the other.
const MAX_HELD: usize = 20;
const MAX_FLOWING: usize = 10;
/// A key that is held back in several partitions gets the last of these reasons that applies.
const REASONS: [Held; 3] = [Held::Rate, Held::Deferred, Held::Failing];

/// The keys in this broker's partitions.
pub fn of_subscription(status: &Status<'_>) -> Vec<TKeyStatus> {
    merge(status.keys().flat_map(|keys| largest(keys.iter().map(to_wire).collect())))
}

/// Adds up the entries of each key, and keeps the largest backlogs.
pub fn merge(entries: impl IntoIterator<Item = TKeyStatus>) -> Vec<TKeyStatus> {
    let mut by_key = BTreeMap::new();
    for mut entry in entries {
        if let Some(earlier) = by_key.remove(&entry.key) {
            entry = combine(earlier, entry);
        }
        by_key.insert(entry.key.clone(), entry);
    }
    largest(by_key.into_values().collect())
}

fn largest(mut keys: Vec<TKeyStatus>) -> Vec<TKeyStatus> {
    keys.sort_by_key(|key| Reverse(key.backlog));
    let mut held = 0;
    let mut flowing = 0;
    keys.retain(|key| {
        let (count, limit) = if key.held.is_some() { (&mut held, MAX_HELD) } else { (&mut flowing, MAX_FLOWING) };
        *count += 1;
        *count <= limit
    });
    keys
}

fn combine(a: TKeyStatus, b: TKeyStatus) -> TKeyStatus {
    let backlog = a.backlog.into_iter().chain(b.backlog).reduce(i64::saturating_add);
    let backlog_exact = a.backlog_exact.min(b.backlog_exact);
    let severity =
        |key: &TKeyStatus| (key.held.as_deref().map(|held| REASONS.iter().position(|reason| name(*reason) == held)), key.wait_ms);
    TKeyStatus { backlog, backlog_exact, ..std::cmp::max_by_key(a, b, severity) }
}

fn to_wire(standing: &KeyStanding) -> TKeyStatus {
    TKeyStatus {
        key: Some(standing.key.to_vec()),
        backlog: Some(to_i64(standing.backlog)),
        backlog_exact: Some(standing.is_exact),
        held: standing.held.map(|held| name(held).to_owned()),
        wait_ms: standing.wait.map(|wait| to_i64(wait.as_millis())),
    }
}

const fn name(held: Held) -> &'static str {
    match held {
        Held::Failing => "failing",
        Held::Deferred => "deferred",
        Held::Rate => "rate",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str, backlog: u64, held: Option<Held>) -> TKeyStatus {
        to_wire(&KeyStanding { key: name.to_owned().into(), backlog, is_exact: held.is_none(), held, wait: None })
    }

    #[test]
    fn a_key_in_several_partitions_is_listed_once_with_its_worst_reason() {
        let entries = [key("a", 5, None), key("b", 1, Some(Held::Failing)), key("b", 2, Some(Held::Rate)), key("b", 3, None)];
        assert_eq!(merge(entries), [key("b", 6, Some(Held::Failing)), key("a", 5, None)]);
    }

    #[test]
    fn large_backlogs_do_not_displace_held_keys() {
        let merged = merge((0..100).map(|n| key(&n.to_string(), n, (n < 50).then_some(Held::Deferred))));
        assert!(merged.iter().map(|key| key.backlog.unwrap()).eq((30..50).chain(90..100).rev()));
    }
}
