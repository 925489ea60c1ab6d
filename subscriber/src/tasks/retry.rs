//! Repeats a call while the broker is unreachable or restarting.

use std::time::Duration;

use hqueue_protocol::backoff::Backoff;
use hqueue_protocol::client::{FIRST_PATIENCE, RpcClient};
use hqueue_protocol::log_gate::LogGate;
use tokio::time::{Instant, sleep, timeout};

use crate::background::LOG_INTERVAL;
use crate::{Error, ErrorCode, Queue};

/// A broker that is back is noticed within a second.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// Even the last try gets the 3 s that connecting may take, and time for the call.
const MIN_TRY: Duration = Duration::from_secs(5);

/// The tries of one call that a caller is waiting for.
#[derive(Clone, Debug)]
pub(super) struct Retry {
    began: Instant,
    limit: Duration,
    failures: u32,
    patience: Duration,
    /// When the latest try started, and until when it can be repeated. Like `limit`, both count from `began`.
    started: Duration,
    safe_until: Duration,
    /// The error of the first try that may have taken effect.
    pub(super) uncertain: Option<Error>,
}

impl Retry {
    pub(super) fn new(limit: Duration) -> Self {
        Self {
            began: Instant::now(),
            limit,
            failures: 0,
            patience: FIRST_PATIENCE,
            started: Duration::ZERO,
            safe_until: limit,
            uncertain: None,
        }
    }

    /// Repeats a call that is always safe to repeat.
    pub(super) async fn run<T, F: Future<Output = Result<T, Error>>>(&mut self, call: impl Fn(Attempt) -> F) -> Result<T, Error> {
        loop {
            match call(self.begin(Duration::MAX)).await {
                Ok(value) => return Ok(value),
                Err(error) => self.after(error).await?,
            }
        }
    }

    /// Starts a try. If it may have taken effect, others follow only within `repeatable_for` of now.
    pub(super) fn begin(&mut self, repeatable_for: Duration) -> Attempt {
        self.started = self.began.elapsed();
        self.safe_until = self.started.saturating_add(repeatable_for);
        let left = self.limit.saturating_sub(self.started);
        // Giving up on a reply is useful only if there is time left for another try.
        let patience = Some(self.patience).filter(|patience| *patience * 3 / 2 < left.min(repeatable_for));
        Attempt { began: Instant::now(), within: left.max(MIN_TRY), patience }
    }

    /// Pauses before the next try, or returns the error for the caller.
    pub(super) async fn after(&mut self, error: Error) -> Result<(), Error> {
        self.note(&error);
        if is_outage(&error) && self.pause().await {
            return Ok(());
        }
        // The last error must not suggest that nothing was stored if an earlier try may have been.
        Err(self.uncertain.take().unwrap_or(error))
    }

    pub(super) fn note(&mut self, error: &Error) {
        if error.may_have_been_carried_out() && self.uncertain.is_none() {
            self.uncertain = Some(error.clone());
            self.limit = self.limit.min(self.safe_until);
        }
    }

    /// Returns whether there is time for another try.
    pub(super) async fn pause(&mut self) -> bool {
        if self.began.elapsed() >= self.started + self.patience {
            self.patience *= 2;
        }
        self.failures = self.failures.saturating_add(1);
        let pause = BACKOFF.jittered(self.failures, fastrand::f64());
        let has_time = self.began.elapsed() + pause < self.limit;
        if has_time {
            sleep(pause).await;
        }
        has_time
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
    patience: Option<Duration>,
}

impl Attempt {
    /// Runs a step that cannot store or cancel a job.
    pub(super) async fn prepare<T>(self, step: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        self.call(step).await.map_err(Error::without_effect)
    }

    /// Connects before the call, so that running out of time here leaves no doubt about the job.
    pub(super) async fn connect(self, queue: &Queue) -> Result<RpcClient, Error> {
        let client = queue.hqueue.client().with_patience(self.patience);
        self.prepare(async { Ok(client.local_address().await?) }).await?;
        Ok(client)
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

    /// Fails with each error in turn, and then succeeds.
    async fn run(repeatable_for: Duration, errors: &[Error]) -> Result<(), Error> {
        let mut retry = Retry::new(Duration::MAX);
        for error in errors {
            retry.begin(repeatable_for);
            retry.after(error.clone()).await?;
        }
        Ok(())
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
