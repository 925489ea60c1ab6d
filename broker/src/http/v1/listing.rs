//! Shortens a list of subscribers, so that a page which polls thousands of them gets only those that it shows.

use std::cmp::Reverse;

use hqueue_json::SubscriberTotals;
use hqueue_protocol::generated::{TQueueStatus, TSubscriptionStatus};
use hqueue_protocol::rpc;
use hqueue_security::Action::Monitor;

use super::extract::{Client, Result};

/// The status of a large queue with at most `limit` subscribers, and the totals of the others that match. Returns `None` if the whole
/// status has to be read instead.
pub(super) async fn partial_status(
    client: &Client,
    queue: &str,
    limit: Option<u32>,
    search: &Search,
) -> Result<Option<(TQueueStatus, SubscriberTotals)>> {
    let Some(limit) = limit else { return Ok(None) };
    let service = client.backend.api.status();
    let context = client.caller.authorize_read(<rpc::QueueStatus as rpc::Method>::NAME, Monitor, Some(queue))?;
    let Some(choice) = service.choose(context, queue, limit as usize, |name, state| search.matches(name, state)).await else {
        return Ok(None);
    };
    let args = rpc::QueueStatusArgs { queue_name: queue.into() };
    let status = client.caller.run(args, |context, args| service.partial(context, args, choice.names)).await?;
    Ok(Some((status, choice.rest)))
}

/// Keeps at most `limit` rows, and returns the totals of all, with the `rest` that was left out before. A list that is cut begins with
/// the subscribers that are not active, and otherwise with the largest lag.
pub(super) fn shorten<T>(
    rows: &mut Vec<T>,
    rest: &SubscriberTotals,
    limit: usize,
    status: impl Fn(&T) -> &TSubscriptionStatus,
) -> SubscriberTotals {
    let mut totals = SubscriberTotals::of(rows.iter().map(&status));
    totals.include(rest);
    if rows.len() > limit || !rest.is_empty() {
        rows.sort_by_key(|row| (status(row).state.as_deref() == Some("active"), Reverse(status(row).lag_messages)));
        rows.truncate(limit);
    }
    totals
}

/// Words, each of which must be a subscriber's state, or part of its name. Case is ignored.
#[derive(Default)]
pub(super) struct Search(Vec<String>);

impl Search {
    /// `prefix` is shown before every name, so the words in it match all subscribers.
    pub(super) fn new(filter: &str, prefix: &str) -> Self {
        let prefix = prefix.to_lowercase();
        Self(filter.split_whitespace().map(str::to_lowercase).filter(|word| !prefix.contains(word)).collect())
    }

    pub(super) fn matches(&self, name: &str, state: &str) -> bool {
        self.0.iter().all(|word| word == state || name.to_lowercase().contains(word))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscriber(state: &str, lag: i64) -> TSubscriptionStatus {
        TSubscriptionStatus { state: Some(state.to_owned()), lag_messages: Some(lag), ..Default::default() }
    }

    #[test]
    fn a_short_list_keeps_those_in_trouble_and_totals_all() {
        let mut rows = vec![subscriber("active", 1), subscriber("active", 70), subscriber("retrying", 5)];
        let totals = shorten(&mut rows, &SubscriberTotals::default(), 2, |row| row);
        assert_eq!(rows, [subscriber("retrying", 5), subscriber("active", 70)]);
        assert_eq!(serde_json::json!(totals), serde_json::json!({"subscribers": 3, "lag_messages": 76, "lag_seconds": 0.0}));
    }

    #[test]
    fn every_word_has_to_match() {
        let found = ["", "ACME paused", "acme active", "pause"].map(|filter| Search::new(filter, "").matches("Acme-1", "paused"));
        assert_eq!(found, [true, true, false, false]);
    }
}
