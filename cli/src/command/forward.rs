//! `subscribe --forward-to`: a listener that posts each message to a webhook.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::PossibleValuesParser;
use hqueue::{BatchError, BatchListener, ConsumeError, Delivery, HQueue, Message, MessageListener};
use hqueue_broker::{SubscriptionConfig, WebhookForwarder};
use hqueue_metadata::{SigningSecret, WebhookUrl};
use hqueue_protocol::generated::{TMessage, TMessageID};
use hqueue_protocol::log_gate::LogGate;

use super::endpoints::secrets_in;
use crate::failure::Failure;
use crate::stderr::warn;

/// An outage fails every partition alike, so the same reason is repeated only after this long.
pub(super) const WARNING_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Args)]
pub(super) struct Forward {
    /// Post each message to this webhook, and print those that it accepts.
    ///
    /// The requests are like a broker's, so you can develop a receiver that the broker cannot reach. It implies --attach.
    #[arg(long, value_name = "URL", conflicts_with_all = ["listen", "listen_cert"])]
    forward_to: Option<String>,
    /// Sign webhook requests with the secrets in this file.
    ///
    /// The file has one secret (whsec_...) per line, and "-" reads standard input. Without a secret, requests are unsigned, so
    /// the receiver cannot verify who sent them.
    #[arg(long, value_name = "FILE", requires = "forward_to", hide_short_help = true)]
    secret_file: Option<PathBuf>,
    /// Choose the body of a webhook request.
    ///
    /// With raw, the default, it is the value of one message. With json, it is a batch of messages.
    #[arg(long, value_name = "F", value_parser = PossibleValuesParser::new(["raw", "json"]), requires = "forward_to")]
    #[arg(hide_short_help = true)]
    webhook_format: Option<String>,
}

impl Forward {
    /// The URL is validated here, because clap's errors would repeat its credentials.
    pub(super) fn url(&self) -> Result<Option<WebhookUrl>, Failure> {
        self.forward_to.as_deref().map(WebhookUrl::parse).transpose().map_err(Failure::usage)
    }

    pub(super) fn is_batched(&self) -> bool {
        self.webhook_format.as_deref() == Some("json")
    }

    pub(super) async fn open(
        &self,
        url: WebhookUrl,
        hqueue: &HQueue,
        queue: &str,
        name: &str,
    ) -> Result<WebhookForwarder, Failure> {
        let secrets = secrets_in(self.secret_file.as_deref())?;
        let secrets = secrets.into_iter().map(SigningSecret::try_from).collect::<Result<_, _>>().map_err(Failure::failed)?;
        let mut options = SubscriptionConfig::default();
        self.webhook_format.iter().try_for_each(|format| options.set("webhook-format", format)).map_err(Failure::usage)?;
        let existing = hqueue.admin().subscriber_status(queue, name).await?;
        let stored = existing.and_then(|status| status.options).unwrap_or_default();
        for name in ["call-timeout", "retry-max"] {
            stored.get(name).map_or(Ok(()), |value| options.set(name, value)).map_err(Failure::failed)?;
        }
        let created_ms = hqueue.admin().describe_queue(queue).await?.created_ms;
        Ok(WebhookForwarder::new(url, secrets, &options, queue, created_ms, name))
    }
}

impl std::fmt::Debug for Forward {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut fields = f.debug_struct("Forward");
        fields.field("url", &self.url()).field("secret_file", &self.secret_file).field("format", &self.webhook_format).finish()
    }
}

pub(super) struct Forwarding<P> {
    pub(super) webhook: WebhookForwarder,
    pub(super) printer: P,
    pub(super) warnings: LogGate,
}

impl<P: MessageListener> BatchListener for Forwarding<P> {
    async fn consume_batch(&self, messages: &[Message]) -> Result<(), BatchError> {
        self.post(messages).await.map_err(|(accepted, error)| error.at(accepted))
    }
}

/// With one request per message, the SDK can give back the messages that wait behind a slow one.
impl<P: MessageListener> MessageListener for Forwarding<P> {
    type Error = ConsumeError;

    async fn consume(&self, message: &Message) -> Result<(), ConsumeError> {
        self.post(std::slice::from_ref(message)).await.map_err(|(_, error)| error)
    }
}

impl<P: MessageListener> Forwarding<P> {
    /// An error comes with the number of messages that were accepted before it.
    async fn post(&self, messages: &[Message]) -> Result<(), (usize, ConsumeError)> {
        let attempt = Delivery::current().map_or(1, |delivery| delivery.attempt());
        let result = self.webhook.forward(&messages.iter().map(to_wire).collect::<Vec<_>>(), attempt).await;
        for message in messages.iter().take(result.as_ref().err().map_or(usize::MAX, |failure| failure.accepted)) {
            // The webhook has it, so it is consumed. The printer reports its own failure.
            let _ = self.printer.consume(message).await.is_ok();
        }
        let Err(failure) = result else { return Ok(()) };
        let id = messages.get(failure.accepted).map(|message| message.id.to_string()).unwrap_or_default();
        if self.warnings.pass_reason(&failure.reason).is_some() {
            warn(format!("message {id} was not accepted: {}", failure.reason));
        }
        let error = match (failure.reason, failure.retry_after) {
            (reason, Some(delay)) => ConsumeError::retry_after(reason, delay),
            (reason, _) if failure.is_rejected => ConsumeError::Rejected(reason),
            (reason, _) if failure.is_attempt => ConsumeError::Failed(reason),
            // Restarting a development server must not cost dead letters.
            (reason, _) => ConsumeError::Unavailable(reason),
        };
        Err((failure.accepted, error))
    }
}

fn to_wire(message: &Message) -> TMessage {
    let headers = message.headers.iter().map(|(name, value)| (name.clone(), value.to_vec())).collect();
    let id = TMessageID::new(message.id.timestamp, message.id.sequence);
    TMessage::new(id, message.partition, message.topic.to_vec(), message.value.to_vec(), Some(headers))
}
