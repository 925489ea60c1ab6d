//! `hqueue check`

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::PossibleValuesParser;
use hqueue::tls::{Roots, TlsConnector};
use hqueue_broker::{SubscriptionConfig, WebhookForwarder};
use hqueue_metadata::{SigningSecret, WebhookUrl};
use hqueue_protocol::dial::{DialOptions, split_tls};

use super::endpoints::{headers_in, is_url, secrets_in};
use crate::check::{Plan, WebhookPlan, print_stranger, print_subscriber};
use crate::connection::Format;
use crate::credentials::TlsFiles;
use crate::failure::Failure;
use crate::values;

/// Test whether an endpoint works as a subscriber.
///
/// Calls the endpoint as a broker would; no broker is needed. Reports its Thrift transport and protocol, the latency of an empty
/// call, whether it serves two connections at once, and suitable options for add_subscriber. Unless --batch or --large is given,
/// only empty calls are sent, which a subscriber answers with 0. An endpoint that misses the one-second probe timeout is retried
/// with a longer one. Other kinds of server are identified where possible. The exit code is 0 if the endpoint is a subscriber,
/// even if optional tests fail, and 1 otherwise.
///
/// A webhook has no empty call, so it gets one test message with the topic hq-check. The exit code is 0 if it accepts that message.
#[derive(Args, Debug)]
pub(crate) struct Check {
    /// A Thrift server's HOST:PORT, or a webhook's URL. With tls:// or https://, --tls-ca, --tls-cert and --tls-key apply.
    #[arg(value_name = "HOST:PORT|URL", value_parser = address)]
    address: String,
    /// Also send N small test messages in one call.
    ///
    /// The consumer processes them like any other message. They are in partition 0, and have the topic and the header hq-check.
    #[arg(long, value_name = "N", value_parser = values::number::<u32>(1, 100_000, "of messages"))]
    batch: Option<u32>,
    /// Also send a call of this size, to test the server's size limit.
    ///
    /// It consists of test messages of at most 1 MiB, which the consumer processes like any other.
    #[arg(long, value_name = "SIZE", value_parser = values::bytes::<usize>(1024, 16_000_000))]
    large: Option<usize>,
    /// Also leave a connection idle for this long, and then call again.
    ///
    /// This shows whether the server closes idle connections.
    #[arg(long, value_name = "D", value_parser = values::length(Duration::from_secs(1), Duration::from_secs(3600)))]
    idle: Option<Duration>,
    /// Wait this long for each reply.
    ///
    /// A call that takes longer fails its test.
    #[arg(long, value_name = "D", default_value = "30s", value_parser = values::length(Duration::from_millis(100), Duration::from_secs(3600)))]
    #[arg(hide_short_help = true)]
    call_timeout: Duration,
    /// Sign webhook requests with the secrets in this file.
    ///
    /// The file has one secret (whsec_...) per line, and "-" reads standard input. Without a secret, requests are unsigned, so
    /// the receiver cannot verify who sent them.
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Add the headers in this file to every webhook request.
    ///
    /// The file has one "Name: value" per line, and "-" reads standard input. Use it for a receiver that needs a token.
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    header_file: Option<PathBuf>,
    /// Choose the body of a webhook request.
    ///
    /// With raw, the default, it is the value of one message. With json, it is a batch of messages.
    #[arg(long, value_name = "F", value_parser = PossibleValuesParser::new(["raw", "json"]), hide_short_help = true)]
    webhook_format: Option<String>,
    /// Print text for people, or JSON for programs.
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    tls: TlsFiles,
}

impl Check {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        if is_url(&self.address) {
            return self.webhook_plan().await?.run(self.format).await;
        }
        if self.secret_file.is_some() || self.header_file.is_some() || self.webhook_format.is_some() {
            return Err(Failure::usage("--secret-file, --header-file and --webhook-format need an http:// or https:// URL"));
        }
        let dial = self.dial(&self.address)?;
        let Self { address, batch, large, idle, call_timeout, format, .. } = self;
        let plan = Plan { address, dial, call_timeout, batch, large, idle };
        match plan.run().await {
            Ok(found) => print_subscriber(format, &found),
            Err(stranger) => print_stranger(format, &plan.address, &stranger),
        }
    }

    async fn webhook_plan(&self) -> Result<WebhookPlan, Failure> {
        let url = WebhookUrl::parse(&self.address).map_err(Failure::usage)?;
        let secrets = secrets_in(self.secret_file.as_deref())?;
        let secrets = secrets.into_iter().map(SigningSecret::try_from).collect::<Result<_, _>>().map_err(Failure::failed)?;
        let headers = headers_in(self.header_file.as_deref())?.unwrap_or_default();
        let mut options = SubscriptionConfig { call_timeout: self.call_timeout, ..SubscriptionConfig::default() };
        self.webhook_format.iter().try_for_each(|format| options.set("webhook-format", format)).map_err(Failure::usage)?;
        let (address, dial) = (url.to_string(), self.dial(&url.dial_address())?);
        let webhook = WebhookForwarder::for_check(url, secrets, &headers, dial, &options).map_err(Failure::failed)?;
        Ok(WebhookPlan { address, webhook, batch: self.batch, large: self.large, idle: self.idle })
    }

    fn dial(&self, address: &str) -> Result<DialOptions, Failure> {
        let mut dial = DialOptions::default();
        if split_tls(address).0 {
            let roots = self.tls.ca()?.map_or_else(Roots::system, |ca| ca.with_system());
            dial.tls = Some(TlsConnector::new(roots, self.tls.identity()?.as_ref()).map_err(Failure::failed)?);
        }
        Ok(dial)
    }
}

/// A URL is validated later, because clap's errors would repeat its credentials.
fn address(text: &str) -> Result<String, String> {
    if is_url(text) {
        return Ok(hqueue_protocol::text::trim(text).to_owned());
    }
    values::endpoint(text).map_err(|expected| format!("{expected}, or an http:// or https:// URL"))
}
