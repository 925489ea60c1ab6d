//! Checks a webhook by posting test messages with the broker's own transport.

use std::io::Write;
use std::time::{Duration, Instant};

use hqueue_broker::WebhookForwarder;
use hqueue_protocol::text::{MAX_ERROR_BYTES, sanitized};
use serde::Serialize;

use super::messages;
use crate::connection::Format;
use crate::failure::Failure;
use crate::output::print_json;
use crate::stdout::stdout;

#[derive(Debug)]
pub(crate) struct WebhookPlan {
    /// The URL without its credentials.
    pub(crate) address: String,
    pub(crate) webhook: WebhookForwarder,
    pub(crate) batch: Option<u32>,
    pub(crate) large: Option<usize>,
    pub(crate) idle: Option<Duration>,
}

#[derive(Serialize)]
struct Report<'a> {
    subscriber: bool,
    address: &'a str,
    trials: &'a [Trial],
}

#[derive(Serialize)]
struct Trial {
    name: &'static str,
    messages: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<u16>,
    ms: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl WebhookPlan {
    pub(crate) async fn run(&self, format: Format) -> Result<(), Failure> {
        let (address, trials) = (&self.address, &self.trials().await);
        let error = trials.first().and_then(|first| first.error.as_ref());
        if format == Format::Json {
            print_json(&Report { subscriber: error.is_none(), address, trials })?;
        } else if error.is_none() {
            let mut out = stdout();
            writeln!(out, "{address} accepts webhooks\n")?;
            for Trial { name, status, ms, error, .. } in trials {
                let result = error.clone().unwrap_or_else(|| format!("answered {}", status.unwrap_or_default()));
                writeln!(out, "{name:<9}{} ({ms:.1} ms)", sanitized(&result, MAX_ERROR_BYTES))?;
            }
        }
        error.map_or(Ok(()), |error| Err(Failure::failed(format!("the test message was not accepted: {error}"))))
    }

    /// The optional trials run only if the first message is accepted.
    async fn trials(&self) -> Vec<Trial> {
        let planned = [
            ("message", None, messages::small(1)),
            ("batch", None, self.batch.and_then(messages::small)),
            ("large", None, self.large.and_then(messages::large)),
            ("idle", self.idle, self.idle.and_then(|_| messages::small(1))),
        ];
        let mut trials = Vec::<Trial>::new();
        for (name, pause, slice) in planned {
            let Some(slice) = slice.filter(|_| trials.first().is_none_or(|first| first.error.is_none())) else { continue };
            tokio::time::sleep(pause.unwrap_or_default()).await;
            let (messages, began) = (slice.count, Instant::now());
            let (status, error) = self.webhook.check(slice).await;
            trials.push(Trial { name, messages, status, ms: began.elapsed().as_micros() as f64 / 1000.0, error });
        }
        trials
    }
}
