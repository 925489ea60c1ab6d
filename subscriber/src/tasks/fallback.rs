//! Imitates tasks on a broker before 0.1.4, which sends any job to any worker and knows no policies.

use std::time::{Duration, SystemTime};

use super::Job;
use crate::{ConsumeError, Delivery, Message};

/// A job of an unknown task waits for as long as it is old. A new job thus soon reaches a newer worker, and an old backlog does not spin.
const MIN_DEFERRAL: Duration = Duration::from_secs(1);
const MAX_DEFERRAL: Duration = Duration::from_secs(30);

pub(super) fn defer_unknown(message: &Message) -> ConsumeError {
    let reason = format!("unknown task {}", String::from_utf8_lossy(&message.topic));
    ConsumeError::retry_after(reason, deferral(message.id.timestamp, SystemTime::now()))
}

/// Turns the failure of the last attempt into a rejection, unless the broker counts the attempts itself.
pub(super) async fn limit_attempts(
    job: &Job,
    max_attempts: Option<u32>,
    run: impl Future<Output = Result<(), ConsumeError>>,
) -> Result<(), ConsumeError> {
    let is_old_broker = || Delivery::current().is_none_or(|delivery| delivery.is_last_attempt.is_none());
    let Some(attempts) = max_attempts.filter(|_| is_old_broker()) else { return run.await };
    // An attempt that timed out or crashed its worker had no failure to turn into a rejection.
    if job.attempt() > attempts {
        return Err(ConsumeError::Rejected(format!("task {} has used up its attempts ({attempts})", job.task())));
    }
    match run.await {
        Err(ConsumeError::Failed(reason)) if job.attempt() == attempts => Err(ConsumeError::Rejected(reason)),
        other => other,
    }
}

fn deferral(stored_ms: i64, now: SystemTime) -> Duration {
    let now = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    now.saturating_sub(Duration::from_millis(stored_ms.unsigned_abs())).clamp(MIN_DEFERRAL, MAX_DEFERRAL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_task_is_deferred_by_its_age_within_bounds() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(100);
        assert_eq!([200_000, 100_000, 93_000, 0].map(|stored_ms| deferral(stored_ms, now).as_secs()), [1, 1, 7, 30]);
    }
}
