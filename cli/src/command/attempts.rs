//! `hqueue attempts`

use std::ffi::OsString;
use std::io::{self, Write};

use clap::Args;
use clap::builder::PossibleValuesParser;
use hqueue_protocol::generated::{TAttempt, TAttemptQuery};
use hqueue_protocol::rpc::{ListAttempts, ListAttemptsArgs};
use hqueue_protocol::text::{MAX_ERROR_BYTES, escaped, sanitized};

use super::default_subscriber::or_default;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::cells::bytes;
use crate::output::{ImpliedIdFlag, Table, print_json, write_stack_trace};
use crate::stderr::{say, warn};
use crate::values;

/// List a subscriber's attempts, newest first.
///
/// Each line is one call, with its outcome, HTTP status, duration, endpoint and error, and the job id and topic of its first message. The
/// subscriber's --history option decides how long they are kept.
#[derive(Args, Debug)]
pub(crate) struct Attempts {
    #[arg(value_parser = values::queue)]
    queue: String,
    /// The default is the queue's subscriber tasks or celery, or its only one.
    #[arg(value_parser = values::subscriber)]
    subscriber: Option<String>,
    /// List only attempts with this outcome.
    ///
    /// Can be repeated or comma-separated. By default, all outcomes are listed.
    #[arg(long = "outcome", value_name = "OUTCOME", value_delimiter = ',', ignore_case = true)]
    #[arg(value_parser = PossibleValuesParser::new(["delivered", "failed", "rejected", "busy", "cut_off"]))]
    outcomes: Vec<String>,
    /// List only attempts with this job id or message id, or with the webhook-id that a receiver got.
    #[arg(long, alias = "webhook-id", value_name = "ID")]
    id: Option<String>,
    /// List only attempts that did not succeed and whose first message has this topic.
    ///
    /// With --outcome delivered, list the successful calls that carried it.
    #[arg(long, visible_alias = "task", value_name = "TOPIC")]
    topic: Option<OsString>,
    /// Print the stack traces that the consumers sent, after the list.
    #[arg(long)]
    trace: bool,
    /// List only attempts in this partition, instead of all.
    #[arg(long, value_name = "N", value_parser = values::partition)]
    partition: Option<i16>,
    /// List at most this many of the newest attempts, up to 1000.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = values::number::<i32>(1, 1000, ""))]
    limit: i32,
    /// Continue after the previous page, which printed this cursor to standard error.
    ///
    /// Keep the other flags the same. By default, the list starts with the newest attempt.
    #[arg(long, value_name = "CURSOR", allow_hyphen_values = true)]
    cursor: Option<String>,
    #[command(flatten)]
    _id_flag: ImpliedIdFlag,
    #[command(flatten)]
    connection: Connection,
}

impl Attempts {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let query = TAttemptQuery::new(
            self.outcomes,
            self.partition,
            self.id,
            self.limit,
            self.topic.map(OsString::into_encoded_bytes),
            self.cursor,
        );
        let admin = self.connection.open().await?.admin();
        let subscriber = or_default(&admin, &self.queue, self.subscriber).await?.into();
        let args = ListAttemptsArgs { queue_name: self.queue.into(), subscriber, query };
        let found = admin.call::<ListAttempts>(&args).await?;
        found.warnings.into_iter().flatten().for_each(warn);
        let attempts = found.attempts.unwrap_or_default();
        if self.connection.is_json() {
            attempts.into_iter().try_for_each(|attempt| print_json(&hqueue_json::Attempt::from(attempt)))?;
        } else if attempts.is_empty() {
            say(if found.next_cursor.is_some() { "no attempt was found so far" } else { "no recent attempt was found" });
        } else {
            let titles =
                ["TIME", "JOB_ID", ">MESSAGES", ">ATTEMPT", "OUTCOME", "STATUS", ">DURATION", "ENDPOINT", "TOPIC", "ERROR"];
            let mut table = Table::new(&titles);
            attempts.iter().for_each(|attempt| table.row(row(attempt.clone())));
            table.print_list()?;
            if self.trace {
                attempts.iter().try_for_each(|attempt| write_trace(&mut io::stdout().lock(), attempt))?;
            }
        }
        if let Some(cursor) = found.next_cursor {
            say(format_args!("for older attempts, continue with --cursor {}", escaped(cursor.as_bytes())));
        } else if found.more == Some(true) {
            say(format_args!("only the newest {} are shown: use --limit or a filter to see others", self.limit));
        }
        Ok(())
    }
}

fn write_trace(out: &mut impl Write, attempt: &TAttempt) -> io::Result<()> {
    let Some(trace) = &attempt.trace else { return Ok(()) };
    let job = attempt.job_i_d.as_deref().unwrap_or_default();
    let topic = escaped(attempt.topic.as_deref().unwrap_or_default());
    writeln!(out, "\n{topic} {}, attempt {}:", escaped(job.as_bytes()), attempt.attempt.unwrap_or_default())?;
    write_stack_trace(out, trace)
}

fn row(attempt: TAttempt) -> Vec<String> {
    let text = |text: Option<String>| sanitized(&text.unwrap_or_default(), MAX_ERROR_BYTES);
    vec![
        hqueue_json::rfc3339(attempt.time_ms.unwrap_or_default()),
        text(attempt.job_i_d),
        attempt.messages.unwrap_or_default().to_string(),
        if attempt.redelivery == Some(true) { "manual".to_owned() } else { attempt.attempt.unwrap_or_default().to_string() },
        text(attempt.outcome),
        attempt.status.map_or_else(|| "-".to_owned(), |status| status.to_string()),
        format!("{}ms", attempt.duration_ms.unwrap_or_default()),
        text(attempt.endpoint),
        bytes(attempt.topic),
        text(attempt.error),
    ]
}
