//! A push that a worker holds. It can outlast the stream on which it was sent.

use std::time::Duration;

use futures_util::FutureExt;
use hqueue_protocol::generated::TPushFailure;
use hqueue_protocol::id::MessageId;

use super::frames::PushResult;
use super::link::{Lost, PushHandle};
use crate::subscription::outcome::Outcome;
use crate::time::aligned;

/// A push that a worker has not answered after this long becomes a [`Job`].
const JOB_AFTER: Duration = Duration::from_millis(250);
/// Or up to this much earlier, which is still after a worker has given back the rest of a slow push at 200 ms.
const JOB_AFTER_STEP: Duration = Duration::from_millis(25);

/// What a result says about the messages of a push.
#[derive(Debug, PartialEq, Eq)]
pub enum Report {
    /// The worker continues with the `kept` messages after the consumed ones, and gives back the rest.
    Kept { consumed: u32, kept: u32 },
    /// `acknowledged` messages were consumed before a failure.
    Ended { outcome: Outcome, acknowledged: u32, trace: Option<Box<str>> },
    /// The last of the consumed messages has failed, but is finished all the same. The worker gives back the rest.
    AcknowledgedFailure { consumed: u32, error: Box<str>, trace: Option<Box<str>> },
    /// The worker has read the [cancellation](Job::recall), so it starts none of the messages any more.
    Recalled,
}

impl Report {
    pub(super) fn of(result: PushResult, sent: u32) -> Self {
        let PushResult { consumed, failure, reason, retry_after_ms, kept, trace, .. } = result;
        let ended = |outcome| Self::Ended { outcome, acknowledged: 0, trace: None };
        let is_failure_acknowledged = kept == Some(0) && TPushFailure(failure) == TPushFailure::FAILED && !reason.is_empty();
        let consumed = match u32::try_from(consumed) {
            Ok(consumed) if is_failure_acknowledged && (1..=sent).contains(&consumed) => {
                return Self::AcknowledgedFailure { consumed, error: reason.into(), trace };
            }
            Ok(count) if count == sent => return ended(Outcome::Consumed(sent)),
            Ok(count) if count < sent => count,
            _ => return ended(Outcome::Failed(format!("the subscriber reported {consumed} of {sent} messages as consumed"))),
        };
        let reason = Some(reason).filter(|reason| !reason.is_empty());
        let outcome = match (kept, TPushFailure(failure), retry_after_ms) {
            (Some(0), ..) if consumed > 0 => return ended(Outcome::Consumed(consumed)),
            (Some(0), ..) => Outcome::GivenBack,
            (Some(kept), ..) => match u32::try_from(kept) {
                Ok(kept) if kept <= sent - consumed => return Self::Kept { consumed, kept },
                _ => Outcome::Failed(format!("the subscriber kept {kept} of {} messages", sent - consumed)),
            },
            (None, TPushFailure::BUSY, Some(ms)) => {
                Outcome::Deferred { reason, after: Duration::from_millis(ms.max(0).unsigned_abs()) }
            }
            (None, TPushFailure::BUSY, None) => Outcome::Busy { reason, wait: None },
            (None, TPushFailure::REJECTED, _) => Outcome::rejected(reason.as_deref()),
            (None, ..) => Outcome::failed(reason),
        };
        let trace = if matches!(outcome, Outcome::Failed(_) | Outcome::Rejected(_)) { trace } else { None };
        Self::Ended { outcome, acknowledged: consumed, trace }
    }
}

/// Dropping a job that has not ended cancels it.
#[derive(Debug)]
pub struct Job {
    pub handle: PushHandle,
    /// A report that was read before the job was passed on.
    unread: Option<Report>,
    /// Set once it has been recalled.
    receipt: Option<PushHandle>,
}

impl Job {
    pub const fn new(handle: PushHandle, unread: Option<Report>) -> Self {
        Self { handle, unread, receipt: None }
    }

    /// Tells the worker to stop. Its reports go on until it has confirmed that, because it may have finished the job already.
    pub fn recall(&mut self, queue: &str) {
        self.receipt.get_or_insert_with(|| self.handle.recall(queue.into()));
    }

    pub const fn is_recalled(&self) -> bool {
        self.receipt.is_some()
    }

    /// How long a push that is sent now has to be waited for until it becomes a job.
    pub fn begins_in() -> Duration {
        aligned(JOB_AFTER, JOB_AFTER_STEP)
    }

    /// Waits for the next report on a push that now has this many messages, and notes how far it has succeeded. This is cancel safe.
    pub async fn report(&mut self, messages: u32, succeeded_to: &mut Option<MessageId>) -> Result<Report, Lost> {
        if let Some(report) = self.unread.take() {
            return Ok(report);
        }
        let result = match &mut self.receipt {
            None => self.handle.result().await?,
            Some(receipt) => tokio::select! {
                biased;
                result = self.handle.result() => result?,
                answer = receipt.result() => {
                    answer?;
                    // Both may have arrived since the push was polled.
                    let Some(result) = self.handle.result().now_or_never() else { return Ok(Report::Recalled) };
                    self.unread = Some(Report::Recalled);
                    result?
                }
            },
        };
        *succeeded_to = result.succeeded_to;
        Ok(Report::of(result, messages))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ended(outcome: Outcome, acknowledged: u32) -> Report {
        Report::Ended { outcome, acknowledged, trace: None }
    }

    #[test]
    fn a_result_acknowledges_exactly_what_it_says() {
        let of = |consumed, failure| Report::of(PushResult { consumed, failure, reason: "why".into(), ..Default::default() }, 10);
        assert_eq!(of(10, 0), ended(Outcome::Consumed(10), 0));
        assert_eq!(of(0, 0), ended(Outcome::Failed("why".into()), 0));
        assert_eq!(of(3, 99), ended(Outcome::Failed("why".into()), 3));
        assert_eq!(of(3, 2), ended(Outcome::Busy { reason: Some("why".into()), wait: None }, 3));
        assert_eq!(of(9, 3), ended(Outcome::Rejected("rejected: why".into()), 9));
        for odd in [-1, 11] {
            assert!(matches!(of(odd, 0), Report::Ended { outcome: Outcome::Failed(_), acknowledged: 0, .. }));
        }
    }

    #[test]
    fn a_failure_is_acknowledged_only_if_nothing_is_kept() {
        let of = |consumed, kept| {
            Report::of(PushResult { consumed, kept, failure: 1, reason: "why".into(), ..Default::default() }, 10)
        };
        assert_eq!(of(3, Some(0)), Report::AcknowledgedFailure { consumed: 3, error: "why".into(), trace: None });
        assert_eq!(of(10, Some(0)), Report::AcknowledgedFailure { consumed: 10, error: "why".into(), trace: None });
        assert_eq!(of(0, Some(0)), ended(Outcome::GivenBack, 0));
        assert_eq!(of(10, None), ended(Outcome::Consumed(10), 0));
    }

    #[test]
    fn a_worker_can_keep_only_what_it_has() {
        let of = |consumed, kept| Report::of(PushResult { consumed, kept: Some(kept), ..Default::default() }, 10);
        assert_eq!(of(0, 0), ended(Outcome::GivenBack, 0));
        assert_eq!(of(3, 0), ended(Outcome::Consumed(3), 0));
        assert_eq!(of(3, 7), Report::Kept { consumed: 3, kept: 7 });
        for odd in [-1, 8] {
            assert!(matches!(of(3, odd), Report::Ended { outcome: Outcome::Failed(_), acknowledged: 3, .. }));
        }
    }
}
