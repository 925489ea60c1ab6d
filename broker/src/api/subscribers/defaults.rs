//! The options of a subscriber for which nobody has chosen any.

use hqueue_metadata::{GiveUpAfter, Keyless, Ordering, SubscriptionConfig};

use crate::subscription::{TASK_SUBSCRIBER, is_for_workers};

/// The longest `max-run-time`. Celery has its own time limits, and would not stop a task that the broker has given up.
const CELERY_RUN_TIME_MS: u64 = 7 * 86_400_000;

/// `tasks` and `celery` have the defaults of their workers, whoever adds them.
pub fn default_options(is_dead_letter_queue: bool, name: &str, addresses: &[String]) -> SubscriptionConfig {
    let general = SubscriptionConfig::for_new_subscription();
    if !is_for_workers(name, addresses) {
        return general;
    }
    SubscriptionConfig {
        ordering: Ordering::Key,
        keyless: Some(Keyless::Parallel),
        // A dead-letter queue has nowhere to put a message that is given up.
        give_up_after: (!is_dead_letter_queue).then_some(GiveUpAfter::Ttl),
        max_run_time_ms: (name != TASK_SUBSCRIBER).then_some(CELERY_RUN_TIME_MS),
        ..general
    }
}
