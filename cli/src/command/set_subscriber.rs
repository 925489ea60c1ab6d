//! `hqueue set_subscriber`

use std::io::Write;

use clap::Args;
use hqueue::{SkippedMessages, SubscriberChanges};
use hqueue_metadata::{OptionError, OptionSpec};
use hqueue_protocol::generated::TSkippedMessages;

use super::endpoints::{Endpoints, HEADERS_OPTION};
use super::filter::FilterFlags;
use super::subscription_options::Options;
use crate::confirm::done;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::print_json;
use crate::stderr::warn;
use crate::stdout::stdout;
use crate::values;

/// Change a subscriber's address, topics or options, keeping its backlog.
///
/// Options that are not given keep their values, and all are validated before anything changes. Calls in flight finish with the
/// old options. Checkpoints and attempt counts are kept. The defaults shown below are those of add_subscriber.
/// --address, --match, --secret-file and --header-file each replace the whole list. --topic and --topic-prefix together replace all
/// topics and prefixes. A new filter applies to the unfinished messages. If it skips some of them, the command says how many, and
/// how to get them back.
#[derive(Args, Debug)]
pub(crate) struct SetSubscriber {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    #[command(flatten)]
    endpoints: Endpoints,
    /// Remove the addresses, so that the subscriber can pull or register.
    ///
    /// Its backlog and its signing secrets are kept.
    #[arg(long, conflicts_with = "addresses", hide_short_help = true)]
    no_address: bool,
    /// Stop signing webhook requests.
    ///
    /// A receiver that verifies signatures will refuse them.
    #[arg(long, conflicts_with = "secret_file", hide_short_help = true)]
    no_secret: bool,
    /// Stop sending the headers of --header-file.
    ///
    /// They are deleted from the subscriber.
    #[arg(long, conflicts_with = "header_file", hide_short_help = true)]
    no_header: bool,
    #[command(flatten)]
    filter: FilterFlags,
    /// Remove the topics and topic prefixes, so that every topic is delivered.
    ///
    /// To get messages that were already skipped, use `seek`.
    #[arg(long, conflicts_with_all = ["topics", "topic_prefixes"])]
    all_topics: bool,
    /// Remove the conditions of --match.
    ///
    /// Messages are then delivered whatever their headers are.
    #[arg(long, conflicts_with = "matches", hide_short_help = true)]
    no_match: bool,
    /// Hand this option back to the consumer's code, such as max-attempts.
    ///
    /// It gets its value in the code of the consumer that started last, or its default, and follows later deployments. Until then,
    /// a value from this command or from add_subscriber outranks the code's. Can be repeated or comma-separated.
    #[arg(long, value_name = "OPTION", value_delimiter = ',', value_parser = option_name, hide_short_help = true)]
    reset: Vec<String>,
    /// Print how many unfinished messages would be skipped, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    connection: Connection,
}

impl SetSubscriber {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (topics, filter) = self.filter.read()?;
        let mut changes = SubscriberChanges::default();
        changes.addresses = replacement(self.endpoints.addresses()?, self.no_address);
        changes.secrets = replacement(self.endpoints.secrets()?, self.no_secret);
        changes.topic_prefixes = replacement(filter.topic_prefixes.into_iter().map(Into::into).collect(), false);
        changes.topics = replacement(topics, self.all_topics || changes.topic_prefixes.is_some());
        changes.match_headers = (self.no_match || !filter.headers.is_empty()).then_some(filter.headers);
        changes.options = self.options.0;
        if let Some(name) = self.reset.iter().find(|name| changes.options.contains_key(*name)) {
            return Err(Failure::usage(format!("--{name} and --reset {name} exclude each other")));
        }
        changes.reset_options = self.reset;
        changes.options.extend(self.endpoints.headers()?);
        changes.options.extend(self.no_header.then(|| (HEADERS_OPTION.to_owned(), String::new())));
        if changes == SubscriberChanges::default() {
            return Err(Failure::usage("nothing to change: give at least one option, such as --batch-messages 10"));
        }
        let admin = self.connection.open().await?.admin();
        if self.dry_run {
            let skipped = admin.plan_change_subscriber(&self.queue, &self.subscriber, &changes).await?;
            return print_preview(skipped, &self.connection);
        }
        let skipped = admin.change_subscriber(&self.queue, &self.subscriber, &changes).await?;
        done(format_args!("changed subscriber {} of queue {}", self.subscriber, self.queue));
        if let Some(warning) = skipped.warning {
            warn(warning);
        }
        Ok(())
    }
}

fn option_name(text: &str) -> Result<String, OptionError> {
    OptionSpec::named(text).map(|option| option.name.to_owned())
}

fn print_preview(skipped: SkippedMessages, connection: &Connection) -> Result<(), Failure> {
    let SkippedMessages { messages, is_exact, warning, .. } = skipped;
    if connection.is_json() {
        return print_json(&hqueue_json::SkippedMessages::from(TSkippedMessages::new(messages, is_exact, warning)));
    }
    let bound = if is_exact { "" } else { "at least " };
    let noun = if messages == 1 { "message" } else { "messages" };
    Ok(writeln!(stdout(), "would skip {bound}{messages} unfinished {noun}")?)
}

fn replacement<T>(given: Vec<T>, clear: bool) -> Option<Vec<T>> {
    (clear || !given.is_empty()).then_some(given)
}
