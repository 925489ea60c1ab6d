//! `hqueue skip`

use std::io::Write;

use clap::{ArgGroup, Args};
use hqueue::{Admin, InterruptTarget, Interrupted, MessageId, Placed};
use hqueue_json::{JobSelector, SkippedJobs};
use hqueue_protocol::generated::TSkippedJobs;
use hqueue_protocol::rpc::{SkipJobs, SkipJobsArgs};
use serde_json::json;

use super::message_argument::{IdOrJob, locate};
use super::selector::{SelectorFlags, as_flags, counted};
use crate::confirm::Confirm;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::print_json;
use crate::stderr::{note, say};
use crate::stdout::stdout;
use crate::values;

/// Make dead letters of a blocking message, or of the backlog of a topic or key.
///
/// To stop jobs without keeping dead letters of them, use `cancel`.
///
/// With --partition, it takes the oldest message that has failed, is waiting for a retry or is of an unknown task, and fails if there is
/// none. No other message is affected. `dlq redrive` delivers the dead letters again.
///
/// With --topic or --key, it takes all matching messages that are unfinished now, in every partition. Later ones are delivered as usual,
/// and so are delayed ones, which `delayed cancel` deletes. An empty key selects the messages that have none. For
/// a subscriber with --keyless parallel, that needs --topic as well.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("target").args(["id", "topic", "key"]).multiple(true)))]
pub(crate) struct Skip {
    #[arg(value_parser = values::queue)]
    queue: String,
    #[arg(value_parser = values::subscriber)]
    subscriber: String,
    /// Skip the blocking message of this partition, which `status` names.
    #[arg(long, value_name = "N", value_parser = values::partition, required_unless_present = "target")]
    #[arg(conflicts_with_all = ["topic", "key"])]
    partition: Option<i16>,
    /// Skip only if this is the blocking message.
    ///
    /// That makes the command safe to repeat. By default, a repeat can skip the next failing message too. It takes a job id,
    /// or a message id with --partition.
    #[arg(long, value_name = "ID", conflicts_with_all = ["topic", "key"])]
    id: Option<IdOrJob>,
    #[command(flatten)]
    selector: SelectorFlags,
    /// Also cancel the handlers that are running the messages of --id or --key.
    ///
    /// With this flag, --id may name any unfinished message, and --key needs --ordering key.
    /// A job that finishes first does not become a dead letter.
    #[arg(long, requires = "target", conflicts_with = "topic")]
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
        let selector = self.selector.read();
        match (selector.only_key(), job) {
            (Some(key), _) if self.interrupt => {
                let name = |count: u64| format!("{} {selector}", counted(count.cast_signed(), true, "message"));
                self.interrupt(&admin, InterruptTarget::Key(key), name).await?;
                // The command has succeeded by now, so a count that cannot be read is not an error.
                if let Ok(left) = self.request(&admin, &selector, true).await {
                    self.note_delayed(&selector, &left);
                }
                Ok(())
            }
            _ if !selector.selects_all() => self.skip_selected(&admin, &selector).await,
            (_, Some(job)) => {
                let Placed { partition, id } = locate(&admin, &self.queue, &job).await?;
                if self.interrupt {
                    self.interrupt(&admin, InterruptTarget::Message(partition, id), |_| format!("message {id}")).await
                } else {
                    self.skip_message(&admin, partition, Some(id)).await
                }
            }
            (_, None) => self.skip_message(&admin, self.partition.unwrap_or_default(), None).await,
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
        } else if messages == 0 && self.id.is_none() {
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
            print_json(&json!({"partition": partition, "id": id.to_string(), "job_id": Placed { partition, id }.job_id()}))?;
        } else if self.dry_run {
            writeln!(stdout(), "would dead-letter message {id}")?;
        } else {
            say(format_args!("message {id} is now a dead letter"));
        }
        Ok(())
    }

    async fn skip_selected(&self, admin: &Admin, selector: &JobSelector) -> Result<(), Failure> {
        let Self { queue, subscriber, .. } = self;
        let describe = |jobs: &TSkippedJobs| {
            format!("{} {selector}", counted(jobs.messages.unwrap_or_default(), jobs.exact == Some(true), "message"))
        };
        // Jobs keep running while a topic is counted, so --yes skips it at once. For a key, the count also checks every partition.
        let counts_first = !self.dry_run && (!self.confirm.is_given() || selector.topic.is_none());
        let mut jobs = self.request(admin, selector, self.dry_run || counts_first).await?;
        if counts_first && (jobs.messages != Some(0) || jobs.exact != Some(true)) {
            self.confirm.ask(&format!("dead-letters {} in queue {queue} for subscriber {subscriber}", describe(&jobs)))?;
            jobs = self.request(admin, selector, false).await?;
        }
        let remaining = jobs.remaining.unwrap_or_default();
        if self.connection.is_json() {
            print_json(&SkippedJobs::from(jobs.clone()))?;
        } else if self.dry_run {
            writeln!(stdout(), "would dead-letter {}", describe(&jobs))?;
        } else if jobs.exact != Some(true) {
            say(format_args!("dead-lettering {}; --dry-run counts those that are left", describe(&jobs)));
        } else if remaining == 0 {
            say(format_args!("dead-lettered {}", describe(&jobs)));
        } else {
            say(format_args!("dead-lettering {}, with {remaining} still to be stored", describe(&jobs)));
        }
        self.note_delayed(selector, &jobs);
        Ok(())
    }

    async fn request(&self, admin: &Admin, selector: &JobSelector, dry_run: bool) -> Result<TSkippedJobs, Failure> {
        let queue_name = self.queue.clone().into();
        let subscriber = self.subscriber.clone().into();
        let args = SkipJobsArgs { queue_name, subscriber, selector: selector.into(), dry_run };
        Ok(admin.call::<SkipJobs>(&args).await?)
    }

    /// Delayed messages belong to the queue and not to one subscriber, so a skip leaves them.
    fn note_delayed(&self, selector: &JobSelector, jobs: &TSkippedJobs) {
        let left = match (jobs.delayed.unwrap_or_default(), jobs.delayed_exact == Some(true)) {
            (0, true) => return,
            (0, false) => "any delayed messages".to_owned(),
            (count, is_exact) => counted(count, is_exact, "delayed message"),
        };
        let topic = if selector.only_key().is_some_and(<[u8]>::is_empty) { " --topic TOPIC" } else { "" };
        let command = format!("hqueue delayed cancel {}{topic} {}", self.queue, as_flags(selector));
        note(format_args!("{left} {selector} will still be delivered when due, unless you run `{command}`"));
    }
}
