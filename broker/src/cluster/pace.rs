//! How soon something that failed is tried again, and how loudly that is said.

use std::fmt::Display;
use std::time::Duration;

use hqueue_coordination::CoordinationError;
use hqueue_metadata::MetadataError;
use hqueue_protocol::backoff::Backoff;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// Backs off while tries fail; says an error once, again when it changes, and when it is over.
#[derive(Debug)]
pub struct Pace {
    what: &'static str,
    failures: u32,
    said: Option<String>,
}

impl Pace {
    #[must_use]
    pub const fn new(what: &'static str) -> Self {
        Self { what, failures: 0, said: None }
    }

    /// When to try again after this outcome; `None`: it succeeded.
    pub fn after<E: Display>(&mut self, outcome: &Result<(), E>) -> Option<Duration> {
        match outcome {
            Ok(()) => {
                if self.said.take().is_some() {
                    tracing::info!("{}: recovered", self.what);
                }
                self.failures = 0;
                None
            }
            Err(error) => {
                let text = error.to_string();
                if self.said.as_ref() != Some(&text) {
                    tracing::warn!("{}: {text}; retrying", self.what);
                    self.said = Some(text);
                }
                self.failures = self.failures.saturating_add(1);
                Some(BACKOFF.jittered(self.failures, fastrand::f64()))
            }
        }
    }
}

/// Repeats an idempotent startup step for as long as the metadata store is unreachable.
pub async fn retry_startup<T, E, F>(step: impl Fn() -> F) -> Result<T, CoordinationError>
where
    E: Into<MetadataError>,
    F: Future<Output = Result<T, E>>,
{
    let mut pace = Pace::new("waiting for the metadata store");
    loop {
        let result = step().await.map_err(|error| CoordinationError::from(error.into()));
        let Err(error @ CoordinationError::Away(_)) = result else { return result };
        tokio::time::sleep(pace.after(&Err(error)).unwrap_or(BACKOFF.max)).await;
    }
}
