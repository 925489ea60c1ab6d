//! Repeats a call while the broker is unreachable or restarting.

use std::time::Duration;

use hqueue_protocol::backoff::Backoff;
use hqueue_protocol::client::FIRST_PATIENCE;
use hqueue_protocol::log_gate::LogGate;
use tokio::time::{Instant, sleep, timeout};

use crate::background::LOG_INTERVAL;
use crate::put::MIN_TRY;
use crate::{Error, ErrorCode};

/// A broker that is back is noticed within a second.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// The tries of a call that is safe to repeat, and that a caller is waiting for.
#[derive(Debug)]
pub(super) struct Retry {
    began: Instant,
    limit: Duration,
    repeats_uncertain: bool,
    /// The error of the first try that may have taken effect.
    pub(super) uncertain: Option<Error>,
}

impl Retry {
    pub(super) fn new(limit: Duration) -> Self {
        Self { began: Instant::now(), limit, repeats_uncertain: true, uncertain: None }
    }

    /// For a call that must not take effect twice.
    pub(super) fn until_uncertain(limit: Duration) -> Self {
        Self { repeats_uncertain: false, ..Self::new(limit) }
    }

    pub(super) async fn run<T, F: Future<Output = Result<T, Error>>>(&mut self, call: impl Fn(Attempt) -> F) -> Result<T, Error> {
        let mut patience = FIRST_PATIENCE;
        let mut failures = 0_u32;
        loop {
            let began = Instant::now();
            let left = self.limit.saturating_sub(began - self.began);
            // Giving up on a reply is useful only if there is time left for another try.
            let may_give_up = self.repeats_uncertain && patience * 3 / 2 < left;
            let attempt = Attempt { began, within: left.max(MIN_TRY), patience: may_give_up.then_some(patience) };
            let error = match call(attempt).await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            if error.may_have_been_carried_out() {
                self.uncertain.get_or_insert_with(|| error.clone());
            }
            if began.elapsed() >= patience {
                patience *= 2;
            }
            failures = failures.saturating_add(1);
            let pause = BACKOFF.jittered(failures, fastrand::f64());
            let is_unsafe = self.uncertain.is_some() && !self.repeats_uncertain;
            if is_unsafe || !is_outage(&error) || self.began.elapsed() + pause >= self.limit {
                // The last error must not suggest that nothing has changed if an earlier try may have taken effect.
                return Err(self.uncertain.take().unwrap_or(error));
            }
            sleep(pause).await;
        }
    }
}

/// A full queue is no outage, and the caller should hear of it at once.
pub(super) fn is_outage(error: &Error) -> bool {
    error.is_retryable() && error.code() != Some(ErrorCode::NoSpace)
}

/// The time limits of one try.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    began: Instant,
    within: Duration,
    pub(super) patience: Option<Duration>,
}

impl Attempt {
    /// Runs a step that cannot cancel a job.
    pub(super) async fn prepare<T>(self, step: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        self.call(step).await.map_err(Error::without_effect)
    }

    pub(super) async fn call<T>(self, call: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let late = |_| Error::Unknown(format!("no reply from the broker within {:.0?} (timeout)", self.within));
        timeout(self.within.saturating_sub(self.began.elapsed()), call).await.map_err(late)?
    }
}

/// The tries of a worker, which waits for as long as it takes.
#[derive(Debug)]
pub(super) struct Wait<'a> {
    queue: &'a str,
    failures: u32,
    lines: LogGate,
}

impl<'a> Wait<'a> {
    pub(super) const fn new(queue: &'a str) -> Self {
        Self { queue, failures: 0, lines: LogGate::new(LOG_INTERVAL) }
    }

    /// Pauses before the next try, or returns an error that is permanent.
    pub(super) async fn after(&mut self, error: Error) -> Result<(), Error> {
        if !error.is_retryable() {
            return Err(error);
        }
        if self.lines.pass().is_some() {
            tracing::warn!(queue = self.queue, reason = error.to_string(), "waiting for the broker");
        }
        self.failures = self.failures.saturating_add(1);
        sleep(BACKOFF.jittered(self.failures, fastrand::f64())).await;
        Ok(())
    }

    pub(super) async fn run<T, F: Future<Output = Result<T, Error>>>(mut self, call: impl Fn() -> F) -> Result<T, Error> {
        loop {
            match call().await {
                Ok(value) => return Ok(value),
                Err(error) => self.after(error).await?,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_later_error_does_not_hide_an_unknown_outcome() {
        let lost = Error::Unknown("lost".to_owned());
        let full = Error::Refused { code: ErrorCode::NoSpace, message: "full".to_owned() };
        let errors = std::cell::RefCell::new(vec![lost.clone(), full]);
        let fail = |_| async { Err::<(), _>(errors.borrow_mut().remove(0)) };
        assert_eq!(Retry::new(Duration::MAX).run(fail).await, Err(lost));
    }
}
