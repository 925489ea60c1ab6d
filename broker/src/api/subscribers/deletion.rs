//! What deleting a subscriber would do to its jobs.

use hqueue_protocol::generated::{TErrorCode, TQueueStatus};
use serde::Serialize;

use crate::refusal::Refusal;
use crate::subscription::is_for_workers;

/// The jobs that the deletion of a subscriber affects.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct DeletionPreview {
    /// The subscriber's backlog.
    pub unfinished: i64,
    /// The stored jobs that are finished (succeeded, skipped or dead), and that a worker would receive again once it has recreated
    /// the subscriber. It is absent unless this is the subscriber of tasks or Celery.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repeated: Option<i64>,
    /// False if the counts are estimates, for example because a partition is offline.
    pub exact: bool,
}

impl DeletionPreview {
    /// Returns `None` if the status does not list this subscriber.
    #[must_use]
    pub fn of(status: &TQueueStatus, subscriber: &str) -> Option<Self> {
        let found = status.subscriptions.iter().flatten().find(|found| found.name.as_deref() == Some(subscriber.as_bytes()))?;
        let unfinished = found.lag_messages.unwrap_or_default();
        let is_lag_exact = found.lag_exact == Some(true);
        if !is_for_workers(subscriber, found.addresses.as_deref().unwrap_or_default()) {
            return Some(Self { unfinished, repeated: None, exact: is_lag_exact });
        }
        // The new subscriber reads every partition from its start, whatever the filter of this one.
        let partitions = status.partitions.as_deref().unwrap_or_default();
        let stored: i64 = partitions.iter().filter_map(|partition| partition.messages).sum();
        let is_online = partitions.iter().all(|partition| partition.state.as_deref() == Some("online"));
        // The backlog includes retries whose messages have expired.
        Some(Self { unfinished, repeated: Some((stored - unfinished).max(0)), exact: is_lag_exact && is_online })
    }

    /// Refuses the deletion unless it is certain that no finished job would run again.
    pub fn check_repeats_nothing(&self, queue: &str, subscriber: &str) -> Result<(), Refusal> {
        let jobs = match (self.repeated, self.exact) {
            (None, _) | (Some(0), true) => return Ok(()),
            (Some(_), false) => "all finished jobs".to_owned(),
            (Some(1), true) => "1 finished job".to_owned(),
            (Some(count), true) => format!("{count} finished jobs"),
        };
        let message = format!(
            "subscriber {subscriber} of queue {queue} is not deleted: the next worker would recreate it, and run {jobs} (succeeded, \
             cancelled or dead) again. To drop unfinished jobs, use `hqueue cancel {queue} --subscriber {subscriber} --task TASK`. To \
             delete it anyway, add --rerun-finished, or rerun_finished=true over HTTP"
        );
        Err(Refusal::new(TErrorCode::WRONG_STATE, message))
    }
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::generated::{TPartitionStatus, TSubscriptionStatus};

    use super::*;

    /// Two partitions of five messages each.
    fn preview(name: &str, addresses: &[&str], lag: i64, state: &str) -> (Option<i64>, bool) {
        let partition = TPartitionStatus { messages: Some(5), state: Some(state.to_owned()), ..TPartitionStatus::default() };
        let subscription = TSubscriptionStatus {
            name: Some(name.into()),
            addresses: Some(addresses.iter().map(ToString::to_string).collect()),
            lag_messages: Some(lag),
            lag_exact: Some(true),
            ..TSubscriptionStatus::default()
        };
        let status = TQueueStatus {
            partitions: Some(vec![partition; 2]),
            subscriptions: Some(vec![subscription]),
            ..TQueueStatus::default()
        };
        assert_eq!(DeletionPreview::of(&status, "absent"), None);
        let preview = DeletionPreview::of(&status, name).unwrap();
        assert_eq!(preview.unfinished, lag);
        (preview.repeated, preview.exact)
    }

    #[test]
    fn only_a_subscriber_that_workers_recreate_repeats_jobs() {
        assert_eq!(preview("tasks", &[], 3, "online"), (Some(7), true));
        assert_eq!(preview("celery", &[], 3, "offline"), (Some(7), false));
        assert_eq!(preview("tasks", &[], 11, "online"), (Some(0), true));
        assert_eq!(preview("tasks", &["host:1"], 3, "online"), (None, true));
        assert_eq!(preview("mailer", &[], 3, "online"), (None, true));
    }

    #[test]
    fn a_deletion_is_refused_unless_no_job_can_be_repeated() {
        let is_allowed =
            |repeated, exact| DeletionPreview { unfinished: 3, repeated, exact }.check_repeats_nothing("q", "s").is_ok();
        assert!(is_allowed(None, false) && is_allowed(Some(0), true));
        assert!(!is_allowed(Some(0), false) && !is_allowed(Some(1), true));
    }
}
