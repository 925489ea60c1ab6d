//! Shortens a list of subscribers, so that a page which polls thousands of them gets only those that it shows.

use std::cmp::Reverse;

use hqueue_json::SubscriberTotals;
use hqueue_protocol::generated::TSubscriptionStatus;

/// Keeps at most `limit` rows, and returns the totals of all. A list that is cut begins with the subscribers that are not active, and
/// otherwise with the largest lag.
pub(super) fn shorten<T>(rows: &mut Vec<T>, limit: usize, status: impl Fn(&T) -> &TSubscriptionStatus) -> SubscriberTotals {
    let totals = SubscriberTotals::of(rows.iter().map(&status));
    if rows.len() > limit {
        rows.sort_by_key(|row| (status(row).state.as_deref() == Some("active"), Reverse(status(row).lag_messages)));
        rows.truncate(limit);
    }
    totals
}

/// Whether each word of `filter` is the subscriber's state, or part of `name`. Case is ignored.
pub(super) fn matches(filter: &str, name: &str, status: &TSubscriptionStatus) -> bool {
    let name = name.to_lowercase();
    filter.to_lowercase().split_whitespace().all(|word| name.contains(word) || status.state.as_deref() == Some(word))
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
        let totals = shorten(&mut rows, 2, |row| row);
        assert_eq!(rows, [subscriber("retrying", 5), subscriber("active", 70)]);
        assert_eq!(serde_json::json!(totals), serde_json::json!({"subscribers": 3, "lag_messages": 76, "lag_seconds": 0.0}));
    }

    #[test]
    fn every_word_has_to_match() {
        let found = ["", "ACME paused", "acme active", "pause"].map(|filter| matches(filter, "Acme-1", &subscriber("paused", 0)));
        assert_eq!(found, [true, true, false, false]);
    }
}
