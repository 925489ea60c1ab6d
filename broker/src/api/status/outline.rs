//! Chooses the subscribers that a short list of a large queue shows, from the digests of all brokers.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use hqueue_json::SubscriberTotals;

use super::digests;
use super::merge::state_rank;
use super::probe::StoreProbe;
use crate::catalog::Queue;
use crate::peer::calls::Outline;
use crate::time::Moment;
use crate::wire::to_i64;

const ACTIVE: &str = "active";

#[derive(Debug)]
pub struct Choice {
    pub names: BTreeSet<String>,
    /// The totals of the matching subscribers that were not chosen.
    pub rest: SubscriberTotals,
}

/// This broker's subscribers, except for the quiet ones.
pub async fn of_queue(queue: &Queue, probe: &StoreProbe) -> Vec<(String, Outline)> {
    let mut outlines = Vec::new();
    let now = Moment::now();
    for (subscription, digest) in digests::of_all(queue, probe).await {
        if !digest.is_quiet() {
            let outline = Outline {
                state: digest.state.clone(),
                lag: digest.lag(),
                age_ms: digest.age_ms(now),
                is_partial: digest.is_partial,
            };
            outlines.push((subscription.reporter().name.clone(), outline));
        }
    }
    outlines
}

/// Prefers those that are not active, and then the largest lag. `matches` is given a name and a state.
pub fn choose(queue: &Queue, reports: Vec<Vec<(String, Outline)>>, limit: usize, matches: impl Fn(&str, &str) -> bool) -> Choice {
    let merged = merge(reports);
    let quiet = Outline::default();
    let subscriptions = queue.subscriptions();
    let names = subscriptions.iter().map(|subscription| &subscription.reporter().name);
    let mut rows: Vec<_> = names.map(|name| (name, merged.get(name).unwrap_or(&quiet))).collect();
    rows.retain(|(name, outline)| matches(name, state(outline)));
    rows.sort_by_key(|(_, outline)| (outline.state.is_none(), Reverse(outline.lag)));
    let mut rest = SubscriberTotals::default();
    for (_, outline) in rows.iter().skip(limit) {
        rest.include(&SubscriberTotals::of_one(to_i64(outline.lag), Duration::from_millis(outline.age_ms).as_secs_f64()));
        if outline.is_partial {
            rest.mark_partial();
        }
    }
    Choice { names: rows.into_iter().take(limit).map(|(name, _)| name.clone()).collect(), rest }
}

fn merge(reports: Vec<Vec<(String, Outline)>>) -> HashMap<String, Outline> {
    let mut merged = HashMap::<String, Outline>::new();
    for (name, outline) in reports.into_iter().flatten() {
        let total = merged.entry(name).or_default();
        total.lag = total.lag.saturating_add(outline.lag);
        total.is_partial |= outline.is_partial;
        total.age_ms = total.age_ms.max(outline.age_ms);
        if state_rank(Some(state(&outline))) < state_rank(Some(state(total))) {
            total.state = outline.state;
        }
    }
    merged
}

fn state(outline: &Outline) -> &str {
    outline.state.as_deref().unwrap_or(ACTIVE)
}
