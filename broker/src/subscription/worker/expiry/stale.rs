//! Reports the jobs that a task's `expires` or `missed` skips after they have failed.
//!
//! Nobody knew at the time that their failure was the last, so the worker has only logged a warning, and they leave no dead letter.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use hqueue_delivery::Stale;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::text::escaped;

use crate::subscription::report::{LOSS_SHOWN_MS, Reporter};
use crate::subscription::transport::SkippedJob;
use crate::subscription::worker::context::WorkerContext;
use crate::time::Moment;

/// The jobs that one turn has skipped. They are reported when it is dropped, so that the failures are searched only once.
pub struct StaleJobs<'a> {
    context: &'a WorkerContext,
    partition: i16,
    /// The worker whose policy has skipped them.
    endpoint: &'a str,
    /// The first id of each range and its cause, by its last id.
    ranges: BTreeMap<MessageId, (MessageId, Stale)>,
}

impl<'a> StaleJobs<'a> {
    pub const fn new(context: &'a WorkerContext, partition: i16, endpoint: &'a str) -> Self {
        Self { context, partition, endpoint, ranges: BTreeMap::new() }
    }

    pub fn add(&mut self, skipped: Vec<(RangeInclusive<MessageId>, Stale)>) {
        self.ranges.extend(skipped.into_iter().map(|(ids, why)| (*ids.end(), (*ids.start(), why))));
    }

    fn cause(&self, id: MessageId) -> Option<Stale> {
        let (_, (first, why)) = self.ranges.range(id..).next()?;
        (*first <= id).then_some(*why)
    }

    fn report(&self) {
        let endpoint = self.context.group().endpoints().into_iter().find(|endpoint| *endpoint.address == *self.endpoint);
        let link = endpoint.as_ref().and_then(|endpoint| endpoint.worker.as_ref());
        for (id, attempt) in self.context.reporter.calls.last_failed_runs(self.partition, |id| self.cause(id).is_some()) {
            let topic = attempt.topic.unwrap_or_default();
            let cause = if self.cause(id) == Some(Stale::Expired) {
                self.show_expiry(&topic);
                "it expired before its retry"
            } else {
                "a later occurrence replaced its retry"
            };
            if let Some(link) = link {
                let reason = format!("{cause}: {}", attempt.error.unwrap_or_default());
                link.announce_skipped(SkippedJob {
                    partition: self.partition,
                    id,
                    topic,
                    attempt: attempt.number,
                    reason,
                    trace: attempt.trace,
                });
            }
        }
    }

    /// A schedule needs no such warning, because its next occurrence either does the work or shows as failing.
    fn show_expiry(&self, topic: &str) {
        let Reporter { queue, name, expiry_notice, .. } = &*self.context.reporter;
        let now = Moment::now();
        let topic = escaped(topic.as_bytes());
        let text = format!(
            "a job of task {topic} failed until its `expires`, and was skipped at {now}; `attempts {queue} {name}` lists the errors"
        );
        expiry_notice.set(Some((text, Moment(now.0 + LOSS_SHOWN_MS))));
    }
}

impl Drop for StaleJobs<'_> {
    fn drop(&mut self) {
        if !self.ranges.is_empty() {
            self.report();
        }
    }
}
