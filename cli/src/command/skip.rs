//! `hqueue skip`

use std::ffi::OsString;
use std::io::Write;

use clap::{ArgGroup, Args};
use hqueue::{Admin, InterruptTarget, Interrupted, MessageId, Placed};
use serde_json::json;

use super::message_argument::{IdOrJob, locate};
use crate::confirm::Confirm;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{escaped, print_json};
use crate::stderr::say;
use crate::stdout::stdout;
use crate::values;

/// Dead-letter the message that blocks a partition, a running job, or the whole backlog of a key.
///
/// With --partition, it takes the oldest message that has failed, is waiting for a retry or is of an unknown task, and fails if there is
/// none. No other message is skipped or replayed. `dlq redrive` delivers skipped messages again.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("target").args(["id", "key"]).multiple(true)))]
pub(crate) struct Skip {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    /// Skip the blocking message of this partition, which `status` names.
    #[arg(long, value_name = "N", value_parser = values::partition, required_unless_present = "target")]
    partition: Option<i16>,
    /// Skip only if this is the blocking message.
    ///
    /// That makes the command safe to repeat. By default, a repeat can skip the next failing message too. It takes a job id,
    /// or a message id with --partition.
    #[arg(long, value_name = "ID")]
    id: Option<IdOrJob>,
    /// Skip all unfinished messages that this key has now, in every partition.
    ///
    /// The subscriber must have --ordering key. Later messages of the key are delivered as usual. An empty key selects the messages
    /// that have none.
    #[arg(long, value_name = "KEY", conflicts_with_all = ["partition", "id"])]
    key: Option<OsString>,
    /// Also cancel the handlers that are running the messages of --id or --key.
    ///
    /// With this flag, --id may name any unfinished message. A job that finishes first does not become a dead letter.
    #[arg(long, requires = "target")]
    interrupt: bool,
    /// Print what would be skipped, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl Skip {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        if self.dry_run && self.id.is_some() && !self.interrupt {
            return Err(Failure::Usage("--dry-run cannot be used with --id, except with --interrupt".to_owned()));
        }
        let job = self.id.as_ref().map(|id| id.in_partition(self.partition)).transpose()?;
        let admin = self.connection.open().await?.admin();
        match (self.key.as_ref().map(|key| key.as_encoded_bytes()), job) {
            (Some(key), _) if self.interrupt => {
                self.interrupt(&admin, InterruptTarget::Key(key), |count| of_key(count, key)).await
            }
            (Some(key), _) => self.skip_key(&admin, key).await,
            (None, Some(job)) => {
                let Placed { partition, id } = locate(&admin, &self.queue, &job).await?;
                if self.interrupt {
                    self.interrupt(&admin, InterruptTarget::Message(partition, id), |_| format!("message {id}")).await
                } else {
                    self.skip_message(&admin, partition, Some(id)).await
                }
            }
            (None, None) => self.skip_message(&admin, self.partition.unwrap_or_default(), None).await,
        }
    }

    /// `name` describes that many messages of the target.
    async fn interrupt(&self, admin: &Admin, target: InterruptTarget<'_>, name: impl Fn(u64) -> String) -> Result<(), Failure> {
        let Self { queue, subscriber, .. } = self;
        let describe = |result: Interrupted| format!("{} ({} running)", name(result.messages), result.running);
        let mut result = admin.plan_interrupt(queue, subscriber, target).await?;
        if !self.dry_run && result.messages > 0 {
            self.confirm
                .ask(&format!("stops and dead-letters {} in queue {queue} for subscriber {subscriber}", describe(result)))?;
            result = admin.interrupt(queue, subscriber, target).await?;
        }
        let Interrupted { messages, running, remaining, .. } = result;
        if self.connection.is_json() {
            print_json(&json!({"messages": messages, "running": running, "remaining": remaining}))?;
        } else if messages == 0 && self.key.is_some() {
            say("nothing to interrupt: the key has no unfinished messages");
        } else if messages == 0 {
            say(format_args!("nothing to interrupt: {} has finished, and `explain` shows how", name(1)));
        } else if self.dry_run {
            writeln!(stdout(), "would dead-letter {}", describe(result))?;
        } else if remaining == 0 {
            say(format_args!("dead-lettered {}", describe(result)));
        } else {
            say(format_args!("dead-lettering {}, with {remaining} still to be stored", describe(result)));
        }
        Ok(())
    }

    async fn skip_message(&self, admin: &Admin, partition: i16, id: Option<MessageId>) -> Result<(), Failure> {
        let Self { queue, subscriber, .. } = self;
        // Only the message that was confirmed is skipped, however long the prompt is open.
        let id = match id {
            Some(id) => id,
            None => admin.plan_skip(queue, subscriber, partition).await?,
        };
        if !self.dry_run {
            let what = format!("message {id} in partition {partition} of queue {queue}");
            self.confirm.ask(&format!("dead-letters {what} for subscriber {subscriber}"))?;
            admin.skip_message(queue, subscriber, partition, Some(id)).await?;
        }
        if self.connection.is_json() {
            print_json(&json!({"partition": partition, "id": id.to_string()}))?;
        } else if self.dry_run {
            writeln!(stdout(), "would dead-letter message {id}")?;
        } else {
            say(format_args!("message {id} is now a dead letter"));
        }
        Ok(())
    }

    async fn skip_key(&self, admin: &Admin, key: &[u8]) -> Result<(), Failure> {
        let Self { queue, subscriber, .. } = self;
        let mut messages = admin.plan_skip_key(queue, subscriber, key).await?;
        let mut remaining = messages;
        if !self.dry_run && messages > 0 {
            self.confirm.ask(&format!("dead-letters {} in queue {queue} for subscriber {subscriber}", of_key(messages, key)))?;
            let skipped = admin.skip_key(queue, subscriber, key).await?;
            messages = skipped.messages;
            remaining = skipped.remaining;
        }
        if self.connection.is_json() {
            print_json(&json!({"messages": messages, "remaining": remaining}))?;
        } else if self.dry_run {
            writeln!(stdout(), "would dead-letter {}", of_key(messages, key))?;
        } else if remaining == 0 {
            say(format_args!("dead-lettered {}", of_key(messages, key)));
        } else {
            say(format_args!("dead-lettering {}, with {remaining} still to be stored", of_key(messages, key)));
        }
        Ok(())
    }
}

fn of_key(messages: u64, key: &[u8]) -> String {
    let noun = if messages == 1 { "message" } else { "messages" };
    if key.is_empty() { format!("{messages} {noun} without a key") } else { format!("{messages} {noun} of key {}", escaped(key)) }
}
