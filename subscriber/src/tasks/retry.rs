//! Repeats a call while the broker is unreachable or restarting.

use std::time::Duration;

use hqueue_protocol::backoff::Backoff;
use hqueue_protocol::log_gate::LogGate;
use tokio::time::{Instant, sleep, timeout};

use crate::background::LOG_INTERVAL;
use crate::{Error, ErrorCode};

/// A broker that is back is noticed within a second.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// Even the last try gets the 3 s that connecting may take, and time for the call.
const MIN_TRY: Duration = Duration::from_secs(5);

/// The tries of one call that a caller is waiting for.
#[derive(Debug)]
pub(super) struct Retry {
    began: Instant,
    limit: Duration,
    /// The error of the first try that may have taken effect.
    pub(super) uncertain: Option<Error>,
}

impl Retry {
    pub(super) fn new(limit: Duration) -> Self {
        Self { began: Instant::now(), limit, uncertain: None }
    }

    /// Once a try may have taken effect, others follow only within `repeatable_for()` of its start.
    pub(super) async fn run<T, F: Future<Output = Result<T, Error>>>(
        &mut self,
        repeatable_for: impl Fn() -> Duration,
        call: impl Fn() -> F,
    ) -> Result<T, Error> {
        self.uncertain = None;
        let mut failures = 0;
        loop {
            let started = self.began.elapsed();
            let safe_until = started.saturating_add(repeatable_for());
            let within = self.limit.saturating_sub(started).max(MIN_TRY);
            let error = match timeout(within, call()).await {
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(error)) => error,
                Err(_) => Error::Unknown(format!("no reply from the broker within {within:.0?} (timeout)")),
            };
            if error.may_have_been_carried_out() && self.uncertain.is_none() {
                self.uncertain = Some(error.clone());
                self.limit = self.limit.min(safe_until);
            }
            failures += 1;
            let pause = BACKOFF.jittered(failures, fastrand::f64());
            // A full queue is no outage, and the caller should hear of it at once.
            let is_outage = error.is_retryable() && error.code() != Some(ErrorCode::NoSpace);
            if !is_outage || self.began.elapsed() + pause >= self.limit {
                // The last error must not suggest that nothing was stored if an earlier try may have been.
                return Err(self.uncertain.take().unwrap_or(error));
            }
            sleep(pause).await;
        }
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
    use std::cell::Cell;

    use super::*;

    /// Fails with each error in turn, and then succeeds.
    async fn run(repeatable_for: Duration, errors: &[Error]) -> Result<(), Error> {
        let tries = Cell::new(0);
        let call = || std::future::ready(errors.get(tries.replace(tries.get() + 1)).cloned().map_or(Ok(()), Err));
        Retry::new(Duration::MAX).run(|| repeatable_for, call).await
    }

    #[tokio::test]
    async fn a_try_that_may_have_taken_effect_is_repeated_only_while_that_is_safe() {
        let lost = Error::Unknown("lost".to_owned());
        let errors = [Error::Unreachable("down".to_owned()), lost.clone()];
        assert_eq!(run(Duration::MAX, &errors).await, Ok(()));
        assert_eq!(run(Duration::ZERO, &errors).await, Err(lost));
    }

    #[tokio::test]
    async fn a_later_error_does_not_hide_an_unknown_outcome() {
        let lost = Error::Unknown("lost".to_owned());
        let full = Error::Refused { code: ErrorCode::NoSpace, message: "full".to_owned() };
        assert_eq!(run(Duration::MAX, &[lost.clone(), full]).await, Err(lost));
    }
}
