//! Idempotent, delayed and named puts.

use std::io::{self, BufWriter, Write};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use clap::Args;
use hqueue::{NewMessage, Placed, PublishOptions, Published, Queue, Target};
use hqueue_protocol::limits::{MAX_IDEMPOTENCY_KEY_BYTES, MAX_REQUEST_BYTES};
use hqueue_protocol::values::due_time;
use serde_json::json;
use tokio::time::{Instant, timeout_at};

use super::lines::LineCheck;
use super::naming::NamingFlags;
use super::unique::make_unique;
use super::{Source, read_whole};
use crate::confirm::done;
use crate::connection::Format;
use crate::failure::Failure;
use crate::input::{Mode, read_lines};
use crate::output::Style;
use crate::stderr::{say, warn};

/// Delayed lines without an idempotency key are sent at this size, or after `LINGER`. Tiny messages grow sevenfold when stored.
const BATCH_BYTES: usize = 512 << 10;
const LINGER: Duration = Duration::from_millis(200);
/// The encoded size of an empty message.
const MESSAGE_OVERHEAD: usize = 15;

#[derive(Args, Debug)]
pub(super) struct PublishFlags {
    /// Identify this put, so that it is safe to repeat.
    ///
    /// A repeat within the queue's --dedup-window stores nothing and prints the first result. All values form one put of up to 16
    /// MiB. Without a key, a repeated command stores its messages again.
    #[arg(long, value_name = "K", value_parser = idempotency_key, hide_short_help = true)]
    idempotency_key: Option<String>,
    /// Deliver the messages after this long, such as 30m, instead of at once.
    ///
    /// The limit is a year. The command prints a handle instead of ids, which `cancel` and `delayed cancel` take.
    #[arg(long, value_name = "DURATION", value_parser = hqueue_protocol::duration::parse)]
    pub(super) delay: Option<Duration>,
    /// Deliver the messages at this time, such as 2027-01-31T09:00:00Z.
    ///
    /// The broker's clock decides. Otherwise it works like --delay.
    #[arg(long, value_name = "TIME", value_parser = time, conflicts_with = "delay", hide_short_help = true)]
    deliver_at: Option<SystemTime>,
    /// Skip a job if an equal one has started after it was stored, and succeeded.
    ///
    /// Equal jobs have the same topic, key, value and headers, and never run at the same time. Each put is stored and gets an id. It
    /// needs a subscriber with --ordering key, such as tasks.
    #[arg(long, conflicts_with_all = ["partition", "name"])]
    pub(super) unique: bool,
    #[command(flatten)]
    pub(super) naming: NamingFlags,
}

impl PublishFlags {
    /// `None` for a plain put.
    pub(super) fn publisher(&self, queue: &Queue, target: &Target, blank: &NewMessage, style: Style) -> Option<Publisher> {
        if self.idempotency_key.as_ref().is_some_and(|key| key.trim() != key) {
            warn("the whitespace around the idempotency key is part of it");
        }
        if self.deliver_at.is_some_and(|time| time < SystemTime::now()) && !self.naming.is_schedule() {
            warn("--deliver-at is in the past, so the messages are due at once");
        }
        let options = self.idempotency_key.clone().into_iter().fold(PublishOptions::new(), PublishOptions::idempotency_key);
        let options = match (self.delay, self.deliver_at) {
            (Some(delay), _) => options.delay(delay),
            (_, Some(time)) => options.deliver_at(time),
            _ => options,
        };
        let options = self.naming.add_to(options);
        (options != PublishOptions::new()).then(|| Publisher {
            queue: queue.clone(),
            target: target.clone(),
            blank: blank.clone(),
            options,
            is_single: self.idempotency_key.is_some() || self.naming.is_named(),
            is_named: self.naming.is_named(),
            unique_target: self.unique.then(|| target.clone()),
            keeps_partition: false,
            is_json: style.format == Format::Json,
            has_job_ids: style.has_job_ids,
            batch: Vec::new(),
            bytes: 0,
            stored: 0,
        })
    }
}

fn idempotency_key(text: &str) -> Result<String, String> {
    let is_valid = (1..=MAX_IDEMPOTENCY_KEY_BYTES).contains(&text.len());
    is_valid.then(|| text.to_owned()).ok_or_else(|| format!("expected 1 to {MAX_IDEMPOTENCY_KEY_BYTES} bytes"))
}

fn time(text: &str) -> Result<SystemTime, String> {
    let hint = if hqueue_protocol::duration::parse(text.trim_start_matches(['+', '-'])).is_ok() {
        "; use --delay for a duration"
    } else {
        ""
    };
    let ms = due_time(text).map_err(|expected| expected + hint)?;
    Ok(SystemTime::UNIX_EPOCH + Duration::from_millis(ms.max(0).unsigned_abs()))
}

pub(super) struct Publisher {
    queue: Queue,
    target: Target,
    blank: NewMessage,
    options: PublishOptions,
    /// All messages go in one request.
    is_single: bool,
    is_named: bool,
    /// With --unique, the target that was asked for. `target` is then that of the messages in `batch`.
    unique_target: Option<Target>,
    /// Later requests go to the partition of the first.
    keeps_partition: bool,
    is_json: bool,
    has_job_ids: bool,
    batch: Vec<NewMessage>,
    bytes: usize,
    stored: usize,
}

impl Publisher {
    pub(super) async fn run(mut self, source: Source, whole: bool, mode: Mode) -> Result<(), Failure> {
        self.keeps_partition = self.target == Target::Any && self.unique_target.is_none() && matches!(source, Source::Given(_));
        let result = self.feed(source, whole, mode).await;
        if result.is_err() && self.stored > 0 {
            say(format_args!("hqueue: the first {} messages were put", self.stored));
        }
        result
    }

    async fn feed(&mut self, source: Source, whole: bool, mode: Mode) -> Result<(), Failure> {
        match source {
            Source::Given(values) => self.add(values).await?,
            Source::Reader(reader, _) if whole => self.add(vec![read_whole(reader).await?]).await?,
            Source::Reader(reader, _) => {
                let (mut lines, _reading) = read_lines(reader, mode, MAX_REQUEST_BYTES);
                let mut checks = LineCheck::new(mode);
                let mut send_at: Option<Instant> = None;
                loop {
                    let can_send = !self.is_single && !self.batch.is_empty();
                    send_at = can_send.then(|| send_at.unwrap_or_else(|| Instant::now() + LINGER));
                    match if let Some(deadline) = send_at {
                        timeout_at(deadline, lines.recv()).await
                    } else {
                        Ok(lines.recv().await)
                    } {
                        Ok(Some(values)) => {
                            self.add(values.inspect(|lines| checks.check(lines)).map_err(Failure::failed)?).await?
                        }
                        Ok(None) => break,
                        Err(_) => self.send().await?,
                    }
                }
                checks.finish();
            }
        }
        if self.is_named && self.batch.is_empty() {
            return Err(Failure::failed("the input is empty, so nothing was put under the name"));
        }
        self.send().await
    }

    async fn add(&mut self, values: Vec<Bytes>) -> Result<(), Failure> {
        let headers: usize = self.blank.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        let key = if let Target::Key(key) = &self.target { key.len() } else { 0 };
        for value in values {
            let bytes = MESSAGE_OVERHEAD + self.blank.topic.len() + headers + key + value.len();
            if !self.is_single && self.bytes + bytes > BATCH_BYTES {
                self.send().await?;
            }
            let mut message = NewMessage { value, ..self.blank.clone() };
            if let Some(asked) = &self.unique_target {
                let target;
                (target, message) = make_unique(asked, message);
                self.change_target(target).await?;
            }
            self.bytes += bytes;
            if self.is_single && self.bytes > MAX_REQUEST_BYTES {
                let flag = if self.is_named { "--name" } else { "--idempotency-key" };
                return Err(Failure::failed(format!(
                    "{flag} covers one put of at most {MAX_REQUEST_BYTES} bytes; split the input. Nothing was put"
                )));
            }
            self.batch.push(message);
        }
        Ok(())
    }

    async fn change_target(&mut self, target: Target) -> Result<(), Failure> {
        if target != self.target && !self.batch.is_empty() {
            if self.is_single {
                return Err(Failure::usage(
                    "with --unique and --idempotency-key, different values need a --key. Nothing was put",
                ));
            }
            self.send().await?;
        }
        self.target = target;
        Ok(())
    }

    async fn send(&mut self) -> Result<(), Failure> {
        if !self.batch.is_empty() {
            let published = self.queue.publish(self.target.clone(), &self.batch, &self.options).await?;
            if self.keeps_partition {
                self.target = Target::Partition(published.partition);
            }
            // As with a plain put, the input is stored even if nobody reads the output.
            let _ = self.print(published);
            self.stored += self.batch.len();
            self.batch.clear();
            self.bytes = 0;
        }
        Ok(())
    }

    fn print(&self, Published { partition, ids, duplicate, handle, deliver_at_ms, replaced, .. }: Published) -> io::Result<()> {
        if duplicate && !self.is_json {
            say(if self.is_named {
                "note: a put with this name is pending; nothing was stored"
            } else {
                "note: duplicate of an earlier put; nothing was stored"
            });
        }
        let mut out = BufWriter::new(io::stdout());
        let (messages, due) = (self.batch.len(), deliver_at_ms.map(hqueue_json::rfc3339));
        let stored = ids.iter().map(|&id| (id.to_string(), Placed { partition, id }.job_id()));
        for (name, job_id) in stored.chain(handle.map(|handle| (handle.clone(), handle))) {
            let line = match &due {
                _ if !self.is_json && self.has_job_ids => job_id,
                _ if !self.is_json => format!("{partition} {name}"),
                None => json!({"partition": partition, "id": name, "job_id": job_id, "duplicate": duplicate}).to_string(),
                Some(due) => {
                    let mut result = json!({
                        "partition": partition, "handle": name, "job_id": job_id, "deliver_at": due, "messages": messages,
                        "duplicate": duplicate
                    });
                    if let Some(fields) = result.as_object_mut().filter(|_| self.is_named) {
                        fields.insert("replaced".to_owned(), replaced.into());
                    }
                    result.to_string()
                }
            };
            writeln!(out, "{line}")?;
        }
        out.flush()?;
        if let Some(due) = due.filter(|_| self.is_named && !self.is_json) {
            done(format_args!("{}due at {due}", if replaced { "replaced the pending put; " } else { "" }));
        }
        Ok(())
    }
}
