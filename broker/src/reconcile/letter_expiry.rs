//! Logs dead letters that are about to expire, and those that have.

use std::collections::HashMap;
use std::sync::Arc;

use uuid::Uuid;

use crate::catalog::Queue;

/// The warning comes with a fifth of the TTL left, but at least two watchdog intervals before the expiry.
const MIN_NOTICE_SECONDS: i64 = 60;

/// Remembers what has been logged for each dead-letter queue and subscriber.
#[derive(Debug, Default)]
pub(super) struct LetterExpiry {
    logged: HashMap<(Uuid, String), Logged>,
}

#[derive(Debug, Default)]
struct Logged {
    expiring: bool,
    expired: u64,
}

impl LetterExpiry {
    pub(super) async fn check(&mut self, queues: &[Arc<Queue>]) {
        let mut before = std::mem::take(&mut self.logged);
        for letters in queues {
            let (Some(index), Some(queue), true) = (&letters.letters, letters.name.dead_letter_of(), letters.owns(0)) else {
                continue;
            };
            if let Err(error) = index.forget_expired(&letters.store).await {
                tracing::warn!(%queue, "expired dead letters could not be removed from the index: {error}");
            }
            let record = letters.record().0;
            for summary in index.summaries() {
                let key = (record.uid, summary.subscriber);
                let subscriber = &key.1;
                let logged = before.remove(&key).unwrap_or_default();
                if summary.expired > logged.expired {
                    tracing::warn!(
                        %queue, subscriber, count = summary.expired - logged.expired, event = "dead_letters_expired",
                        "dead letters expired"
                    );
                }
                let age = summary.oldest.map(|oldest| letters.store.now().earliest_ms.saturating_sub(oldest.timestamp) / 1000);
                let seconds_left = age.and_then(|age| expires_soon(age, record.ttl_seconds));
                if seconds_left.is_some() && !logged.expiring {
                    tracing::warn!(
                        %queue, subscriber, seconds_left, event = "dead_letters_expiring",
                        "dead letters are about to expire: redrive or drop them"
                    );
                }
                self.logged.insert(key, Logged { expiring: seconds_left.is_some(), expired: summary.expired });
            }
        }
    }
}

/// The seconds left, if it is time to warn.
fn expires_soon(age_seconds: i64, ttl_seconds: i64) -> Option<i64> {
    Some(ttl_seconds.saturating_sub(age_seconds).max(0)).filter(|left| *left <= (ttl_seconds / 5).max(MIN_NOTICE_SECONDS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_comes_at_eighty_percent_or_a_minute_ahead() {
        assert_eq!([799, 800].map(|age| expires_soon(age, 1000)), [None, Some(200)]);
        assert_eq!([39, 40].map(|age| expires_soon(age, 100)), [None, Some(60)]);
        assert_eq!(expires_soon(-5, i64::MAX), None);
    }
}
