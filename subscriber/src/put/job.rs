//! A job is a message with its own deadline, which its caller can withdraw.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::stored::PublishOptions;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::{NewMessage, Published};
use crate::error::{Error, ErrorCode};

/// Even the last try gets the 3 s that connecting may take, and time for the call.
pub(crate) const MIN_TRY: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) message: NewMessage,
    /// Set if it is a request of its own, which a batch cannot carry.
    pub(crate) options: Option<Box<PublishOptions>>,
    /// The key that selects its partition. An invented one does not.
    pub(crate) key: Option<Bytes>,
    pub(crate) ticket: Ticket,
    pub(crate) tries: Tries,
}

#[derive(Debug, Default)]
pub(crate) struct Tries {
    /// The job's position in the order of arrival.
    pub(crate) serial: u64,
    pub(crate) partition: Option<i16>,
    pub(crate) failures: u32,
    pub(crate) retry_at: Option<Instant>,
    /// Set once the job may be stored. It then keeps its partition.
    pub(crate) repeatable_until: Option<Instant>,
    /// How often its call has gone unanswered.
    pub(crate) silences: u32,
    /// The partition count has been read again after a refusal.
    pub(crate) is_recounted: bool,
}

#[derive(Debug)]
struct State {
    began: Instant,
    retry_for: Duration,
    last_try: Instant,
    /// The result of each job's latest try, and whether another is under way.
    jobs: Vec<(Option<Result<Published, Error>>, bool)>,
    unsettled: usize,
    is_withdrawn: bool,
}

impl State {
    fn time_left(&self, now: Instant) -> Duration {
        if self.is_withdrawn { Duration::ZERO } else { self.retry_for.saturating_sub(now - self.began) }
    }
}

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    settled: Notify,
}

/// The caller's end of one or more jobs. Dropping it withdraws them.
#[derive(Debug)]
pub(crate) struct Waiter(Arc<Shared>);

impl Waiter {
    pub(crate) fn new(count: usize, retry_for: Duration) -> Self {
        let began = Instant::now();
        let state =
            State { began, retry_for, last_try: began, jobs: vec![(None, false); count], unsettled: count, is_withdrawn: false };
        Self(Arc::new(Shared { state: Mutex::new(state), settled: Notify::new() }))
    }

    pub(crate) fn ticket(&self, index: usize) -> Ticket {
        Ticket(Arc::clone(&self.0), index)
    }

    /// Waits until every job is settled or the time is up.
    pub(crate) async fn outcomes(self) -> Vec<Result<Published, Error>> {
        while let Some(wait) = self.next_wait() {
            let _ = timeout(wait, self.0.settled.notified()).await;
        }
        let mut state = self.0.state.lock();
        let began = state.began;
        let outcome = |job| match job {
            (_, true) => Err(Error::Unknown(format!("no reply from the broker within {:.0?} (timeout)", began.elapsed()))),
            (None, _) => Err(Error::NotSent(format!("not sent within {:.0?} (timeout)", began.elapsed()))),
            (Some(result), _) => result,
        };
        state.jobs.drain(..).map(outcome).collect()
    }

    fn next_wait(&self) -> Option<Duration> {
        let now = Instant::now();
        let mut state = self.0.state.lock();
        let wait = state.time_left(now).max(state.last_try + MIN_TRY - now);
        state.is_withdrawn = wait.is_zero() || state.unsettled == 0;
        (!state.is_withdrawn).then_some(wait)
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.0.state.lock().is_withdrawn = true;
    }
}

/// The sender's end of one job.
#[derive(Debug)]
pub(crate) struct Ticket(Arc<Shared>, usize);

impl Ticket {
    pub(crate) fn is_withdrawn(&self) -> bool {
        self.0.state.lock().is_withdrawn
    }

    /// The time that is left for retries.
    pub(crate) fn time_left(&self, now: Instant) -> Duration {
        self.0.state.lock().time_left(now)
    }

    /// Gives the caller's other jobs their full retry time again.
    pub(crate) fn renew(&self, now: Instant) {
        self.0.state.lock().began = now;
    }

    /// Ends the retries of the caller's other jobs.
    pub(crate) fn stop_retries(&self) {
        self.0.state.lock().retry_for = Duration::ZERO;
    }

    /// Returns false if the job is withdrawn. Otherwise a caller who gives up from now on is told that it may be stored.
    pub(crate) fn begin_try(&self, now: Instant) -> bool {
        let mut state = self.0.state.lock();
        state.last_try = now;
        !state.is_withdrawn && state.jobs.get_mut(self.1).map(|(_, is_tried)| *is_tried = true).is_some()
    }

    /// Once the job may be stored, every error says so. Only a refusal of its content adds to the first one.
    pub(crate) fn end_try(&self, result: Result<Published, Error>) {
        if let Some((latest, is_tried)) = self.0.state.lock().jobs.get_mut(self.1) {
            *is_tried = false;
            let is_in_doubt = matches!(latest, Some(Err(error)) if error.may_have_been_carried_out());
            match result {
                Err(error) if is_in_doubt => {
                    if matches!(error.code(), Some(ErrorCode::Invalid | ErrorCode::TooLarge)) {
                        *latest = Some(Err(error.with_earlier_effect()));
                    }
                }
                result => *latest = Some(result),
            }
        }
    }
}

/// Makes the result of the latest try final.
impl Drop for Ticket {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.unsettled -= 1;
        if state.unsettled == 0 {
            self.0.settled.notify_one();
        }
    }
}
