//! The options of a subscription, as flags of the commands that set them.

use std::collections::BTreeMap;

use clap::Args;
use clap::builder::PossibleValuesParser;
use hqueue_broker::{OptionError, SubscriptionConfig};

/// They go to the broker by their names.
#[derive(Args, Debug)]
pub(crate) struct Options {
    /// Backoff before the first retry; it doubles with each failure [default: 1s]
    #[arg(long, value_name = "D", value_parser = option("retry-min"))]
    retry_min: Option<String>,
    /// Maximum backoff between retries [default: 60s]
    #[arg(long, value_name = "D", value_parser = option("retry-max"))]
    retry_max: Option<String>,
    /// Timeout of one call [default: 30s]
    #[arg(long, value_name = "D", value_parser = option("call-timeout"))]
    call_timeout: Option<String>,
    /// Thrift transport of the endpoint [default: auto]
    #[arg(long, value_name = "T", value_parser = PossibleValuesParser::new(["auto", "buffered", "framed"]))]
    transport: Option<String>,
    /// Thrift protocol of the endpoint [default: auto]
    #[arg(long, value_name = "P", value_parser = PossibleValuesParser::new(["auto", "binary", "compact"]))]
    protocol: Option<String>,
    /// Maximum messages per call; slow handlers get fewer [default: 1000]
    #[arg(long, value_name = "N", value_parser = option("batch-messages"))]
    batch_messages: Option<String>,
    /// Maximum bytes per call, unless a single message is larger [default: 1048576]
    #[arg(long, value_name = "N", value_parser = option("batch-bytes"))]
    batch_bytes: Option<String>,
    /// Failed attempts after which a message is poison [default: 16]
    #[arg(long, value_name = "N", value_parser = option("max-attempts"))]
    max_attempts: Option<String>,
    /// What to do with a poison message [default: dead-letter]
    #[arg(long, value_name = "WHAT", value_parser = PossibleValuesParser::new(["dead-letter", "block"]))]
    on_poison: Option<String>,
    /// Stop dead-lettering after this many dead letters without a successful call [default: 10]
    #[arg(long, value_name = "N", value_parser = option("max-dead-in-a-row"))]
    max_dead_in_a_row: Option<String>,
    /// Maximum messages in flight, over all endpoints; 0 is unlimited [default: 0]
    #[arg(long, value_name = "N", value_parser = option("window-messages"))]
    window_messages: Option<String>,
    /// Maximum bytes in flight, over all endpoints [default: 33554432]
    #[arg(long, value_name = "N", value_parser = option("window-bytes"))]
    window_bytes: Option<String>,
    /// How long a new message waits to be batched with others [default: 0s]
    #[arg(long, value_name = "D", value_parser = option("linger"))]
    linger: Option<String>,
    /// Maximum messages per second; 0 is unlimited [default: 0]
    #[arg(long, value_name = "N", value_parser = option("rate-messages"))]
    rate_messages: Option<String>,
    /// Maximum bytes per second; 0 is unlimited [default: 0]
    #[arg(long, value_name = "N", value_parser = option("rate-bytes"))]
    rate_bytes: Option<String>,
    /// Which messages are delivered in order; key uses the hq-key header [default: partition]
    #[arg(long, value_name = "WHAT", value_parser = PossibleValuesParser::new(["partition", "key", "none"]))]
    ordering: Option<String>,
    /// Calls in flight per partition, with --ordering none [default: 4]
    #[arg(long, value_name = "N", value_parser = option("calls"))]
    calls: Option<String>,
    /// How many messages delivery may run ahead of the checkpoint, with --ordering key or none [default: 1000000]
    #[arg(long, value_name = "N", value_parser = option("max-span"))]
    max_span: Option<String>,
    /// Connections, and so concurrent calls, per endpoint; auto adds them while throughput improves [default: auto]
    #[arg(long, value_name = "N", value_parser = option("connections"))]
    connections: Option<String>,
    /// The body of a webhook request: one message's value, or a JSON batch [default: raw]
    #[arg(long, value_name = "F", value_parser = PossibleValuesParser::new(["raw", "json"]))]
    webhook_format: Option<String>,
}

impl Options {
    /// Those that were given, by name.
    pub(super) fn given(self) -> BTreeMap<String, String> {
        let all = [
            ("retry-min", self.retry_min),
            ("retry-max", self.retry_max),
            ("call-timeout", self.call_timeout),
            ("transport", self.transport),
            ("protocol", self.protocol),
            ("batch-messages", self.batch_messages),
            ("batch-bytes", self.batch_bytes),
            ("max-attempts", self.max_attempts),
            ("on-poison", self.on_poison),
            ("max-dead-in-a-row", self.max_dead_in_a_row),
            ("window-messages", self.window_messages),
            ("window-bytes", self.window_bytes),
            ("linger", self.linger),
            ("rate-messages", self.rate_messages),
            ("rate-bytes", self.rate_bytes),
            ("ordering", self.ordering),
            ("calls", self.calls),
            ("max-span", self.max_span),
            ("connections", self.connections),
            ("webhook-format", self.webhook_format),
        ];
        all.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
    }
}

/// The same limits as the broker's, which looks again: it may be of another version.
fn option(name: &'static str) -> impl Fn(&str) -> Result<String, String> + Clone + Send + Sync {
    move |text| match SubscriptionConfig::default().set(name, text) {
        Ok(()) => Ok(text.to_owned()),
        Err(OptionError::BadValue { wanted, .. }) => Err(format!("expected {wanted}")),
        Err(error) => Err(error.to_string()),
    }
}
