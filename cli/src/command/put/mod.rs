//! `hqueue put`

mod arguments;
mod lines;
mod naming;
mod publish;
mod unique;

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufWriter, IsTerminal, Read, Write};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use hqueue::{Error, KEY_HEADER, NewMessage, PendingPut, Placed, Producer, ProducerOptions, Queue, Target};
use hqueue_protocol::limits::MAX_REQUEST_BYTES;
use hqueue_protocol::text::is_keyword;
use indicatif::ProgressBar;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use self::lines::{LineCheck, check_values};
use self::publish::PublishFlags;
use self::unique::make_unique;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::input::{Mode, read_lines};
use crate::output::{IdFlag, Style, write_placed};
use crate::progress;
use crate::session::Session;
use crate::stderr::warn;
use crate::values;

/// Messages that were handed over and whose line was not printed yet.
const WAITING: usize = 20_000;
/// Retries that last this long are reported.
const RETRY_NOTICE: Duration = Duration::from_secs(2);

/// Put messages, and print the partition and id of each in input order.
///
/// Values come from the arguments, or from the lines of a file (--file) or of standard input (-). Lines may end with LF, CRLF or
/// CR. Byte order marks are removed, and UTF-16 with a byte order mark is converted to UTF-8. An empty line is an empty value.
/// Values given as arguments go to one partition. Put those that start with a dash after --.
#[derive(Args, Debug)]
pub(crate) struct Put {
    #[arg(value_parser = values::queue)]
    queue: String,
    /// Give the messages this topic, of 1 to 255 bytes.
    ///
    /// Subscribers and scans can filter by it. A topic does not have to be created first.
    #[arg(long, visible_alias = "task", value_name = "T", value_parser = values::topic())]
    topic: OsString,
    /// Put into this partition, numbered from 0.
    ///
    /// Messages are ordered only within a partition. Without this flag or a key, the partition is random.
    #[arg(long, value_name = "N", value_parser = values::partition)]
    partition: Option<i16>,
    /// Choose the partition by this key, such as a customer id.
    ///
    /// Messages with the same key stay in order. Consumers find the key in the header hq-key. By default, messages have no key.
    #[arg(long, value_name = "K", conflicts_with = "partition")]
    key: Option<OsString>,
    /// Add a header to every message, as K=V or 'K: V'.
    ///
    /// Consumers receive it, and can filter by it with --match. Can be repeated.
    #[arg(long = "header", value_name = "K=V", value_parser = arguments::header)]
    headers: Vec<(String, String)>,
    /// Put each line of this file, or of standard input if F is -.
    #[arg(long, value_name = "F", conflicts_with_all = ["values", "literal"])]
    file: Option<PathBuf>,
    /// Put the whole input as one message, byte for byte.
    ///
    /// By default, each line is a message.
    #[arg(long)]
    whole: bool,
    /// Split the input at LF only, and keep all other bytes.
    ///
    /// By default, CR also ends a line, and byte order marks are removed.
    #[arg(long, hide_short_help = true)]
    raw: bool,
    #[command(flatten)]
    publish: PublishFlags,
    /// Retry for this long, up to 5m, while a broker restarts.
    ///
    /// Retries neither duplicate nor reorder messages. When the time is up, the command fails, and its last messages may or may
    /// not be stored. The default is 1m with - or --file, and otherwise 0s.
    #[arg(long, value_name = "DURATION", value_parser = values::length(Duration::ZERO, Producer::MAX_RETRY_FOR))]
    #[arg(conflicts_with_all = ["idempotency_key", "delay", "deliver_at"], hide_short_help = true)]
    retry_for: Option<Duration>,
    /// A message value, or - to read lines from standard input.
    #[arg(value_name = "VALUE")]
    values: Vec<OsString>,
    /// Values that may start with a dash.
    #[arg(last = true, value_name = "VALUE")]
    literal: Vec<OsString>,
    #[command(flatten)]
    id_flag: IdFlag,
    #[command(flatten)]
    connection: Connection,
}

/// Where values come from.
enum Source {
    Given(Vec<Bytes>),
    Reader(Box<dyn Read + Send>, ProgressBar),
}

impl Put {
    pub(crate) async fn run(mut self) -> Result<(), Failure> {
        arguments::check_split_duration("--delay", self.publish.delay, &self.values)?;
        arguments::check_split_duration("--every", self.publish.naming.every, &self.values)?;
        arguments::check_split_duration("--retry-for", self.retry_for, &self.values)?;
        let source = self.source()?;
        let blank = self.blank()?;
        let queue = self.connection.open().await?.queue(&self.queue)?;
        let mut target = self.target(&blank);
        let mode = if self.raw { Mode::Raw } else { Mode::Text };
        let style = self.id_flag.style(self.connection.format);
        if let Some(publisher) = self.publish.publisher(&queue, &target, &blank, style) {
            return publisher.run(source, self.whole, mode).await;
        }
        let is_unique = self.publish.unique;
        let default = if matches!(source, Source::Given(_)) { Duration::ZERO } else { Producer::DEFAULT_RETRY_FOR };
        let retry_for = self.retry_for.unwrap_or(default);
        if let Source::Given(values) = &source
            && values.len() > 1
            && !is_unique
        {
            if retry_for.is_zero() {
                return put_together(&queue, target, &blank, values, style).await;
            }
            if target == Target::Any {
                target = Target::Partition(pick_partition(&queue).await?);
            }
        }
        let producer = queue.producer(ProducerOptions { retry_for, ..ProducerOptions::default() })?.stop_on_failure();
        let (sender, receiver) = mpsc::channel(WAITING);
        let bar = match &source {
            Source::Reader(_, bar) => bar.clone(),
            Source::Given(_) => ProgressBar::hidden(),
        };
        let failed = CancellationToken::new();
        let feeder = Feeder { producer: &producer, target, blank, is_unique, sender, failed: failed.clone() };
        let printer = Printer { producer: producer.clone(), style, bar: bar.clone(), failed };
        let (fed, printed) = tokio::join!(feeder.feed(source, self.whole, mode), printer.print(receiver));
        bar.finish_and_clear();
        printed.and(fed)?;
        Ok(producer.close().await?)
    }

    fn target(&mut self, blank: &NewMessage) -> Target {
        let header = blank.headers.iter().find(|(name, _)| name == KEY_HEADER).map(|(_, key)| key.clone());
        let flag = self.key.take().map(|key| Bytes::from(key.into_vec()));
        if flag.is_some() && header.is_some() && flag != header {
            warn(format_args!("--key replaces the header {KEY_HEADER}"));
        }
        let key = flag.or(header.filter(|key| !key.is_empty()));
        match &key {
            Some(key) if key.is_empty() => warn("the key is empty, so all such puts go to one partition"),
            Some(key) if key.trim_ascii() != key => warn("the whitespace around the key is part of it"),
            _ => {}
        }
        self.partition.map(Target::Partition).or(key.map(Target::Key)).unwrap_or(Target::Any)
    }

    /// A message without its value.
    fn blank(&mut self) -> Result<NewMessage, Failure> {
        values::check_literal(&self.topic, "a message has exactly one topic");
        let mut blank = NewMessage::new(std::mem::take(&mut self.topic).into_vec(), Bytes::new());
        for (name, value) in self.headers.drain(..) {
            if blank.headers.iter().any(|(known, _)| *known == name) {
                return Err(Failure::Usage(format!("--header {name} is given twice")));
            }
            if name.trim() != name {
                warn(format_args!("the whitespace in {name:?} is part of the header name"));
            } else if arguments::is_split_late(&name, &value) {
                warn("a header's name ends at its first =; to end it at the colon, write a space after the colon");
            } else if name != KEY_HEADER && is_keyword(&name, KEY_HEADER) {
                warn(format_args!("the header {name} is not the key; write {KEY_HEADER}, or use --key"));
            }
            blank = blank.header(name, value);
        }
        Ok(blank)
    }

    fn source(&mut self) -> Result<Source, Failure> {
        if let Some(path) = self.file.as_deref().filter(|path| *path != Path::new("-")) {
            let (file, bytes) = open(path)?;
            return Ok(Source::Reader(Box::new(file), progress::bytes(Some(bytes))));
        }
        if self.file.is_some() || (self.values == ["-"] && self.literal.is_empty()) {
            if Session::current().is_some_and(|session| session.reads_commands()) {
                return Err(Failure::Usage(
                    "standard input holds the shell's commands; use --file F to put the lines of a file".to_owned(),
                ));
            }
            let bar = if io::stdin().is_terminal() { ProgressBar::hidden() } else { progress::bytes(None) };
            return Ok(Source::Reader(Box::new(io::stdin()), bar));
        }
        if self.whole {
            return Err(Failure::Usage("--whole requires --file or -".to_owned()));
        }
        if self.raw {
            warn("--raw has no effect without --file or -");
        }
        if self.values.iter().any(|value| value == "-") {
            return Err(Failure::Usage(
                "- (standard input) cannot be combined with other values; put a literal dash after --".to_owned(),
            ));
        }
        let values: Vec<Bytes> =
            self.values.drain(..).chain(self.literal.drain(..)).map(|value| value.into_vec().into()).collect();
        if values.is_empty() {
            return Err(Failure::Usage("there is nothing to put: give a VALUE, --file F, or - for standard input".to_owned()));
        }
        check_values(&values);
        Ok(Source::Given(values))
    }
}

/// Puts the values in one request, which the log store keeps or rejects as a whole.
async fn put_together(queue: &Queue, target: Target, blank: &NewMessage, values: &[Bytes], style: Style) -> Result<(), Failure> {
    let messages: Vec<_> = values.iter().map(|value| NewMessage { value: value.clone(), ..blank.clone() }).collect();
    let (placed, mut out) = (queue.put_all(target, &messages).await?, BufWriter::new(io::stdout()));
    for id in placed.ids {
        write_placed(&mut out, style, Placed { partition: placed.partition, id })?;
    }
    Ok(out.flush()?)
}

/// An empty put stores nothing, and returns a partition whose owner is up. If there is none, the producer waits for the first.
async fn pick_partition(queue: &Queue) -> Result<i16, Error> {
    match queue.put_all(Target::Any, &[]).await {
        Err(error) if error.is_retryable() => Ok(0),
        result => result.map(|placed| placed.partition),
    }
}

fn open(path: &Path) -> Result<(File, u64), Failure> {
    let failed = |error: io::Error| Failure::failed(format!("{}: {error}", path.display()));
    let file = crate::paths::open(path).map_err(failed)?;
    let metadata = file.metadata().map_err(failed)?;
    if metadata.is_dir() {
        return Err(Failure::failed(format!("{} is a directory", path.display())));
    }
    Ok((file, metadata.len()))
}

/// Hands values over to the producer, in order.
struct Feeder<'a> {
    producer: &'a Producer,
    target: Target,
    blank: NewMessage,
    is_unique: bool,
    sender: mpsc::Sender<PendingPut>,
    /// Something could not be put: no more of it.
    failed: CancellationToken,
}

impl Feeder<'_> {
    async fn feed(self, source: Source, whole: bool, mode: Mode) -> Result<(), Failure> {
        match source {
            Source::Given(values) => {
                for value in values {
                    self.put(value).await?;
                }
            }
            Source::Reader(reader, _) if whole => self.put(read_whole(reader).await?).await?,
            Source::Reader(reader, bar) => {
                let (mut lines, reading) = read_lines(bar.wrap_read(reader), mode, MAX_REQUEST_BYTES);
                let mut checks = LineCheck::new(mode);
                while let Some(Some(some)) = self.failed.run_until_cancelled(lines.recv()).await {
                    for line in some.inspect(|lines| checks.check(lines)).map_err(Failure::failed)? {
                        self.put(line).await?;
                    }
                }
                checks.finish();
                // It ends with its channel, or waits for a line that nobody wants any more.
                reading.abort();
            }
        }
        Ok(())
    }

    async fn put(&self, value: Bytes) -> Result<(), Failure> {
        let message = NewMessage { value, ..self.blank.clone() };
        let (target, message) = if self.is_unique { make_unique(&self.target, message) } else { (self.target.clone(), message) };
        let pending = self.producer.enqueue(target, message).await?;
        // The printer takes everything until this end is gone.
        let _ = self.sender.send(pending).await;
        Ok(())
    }
}

async fn read_whole(reader: Box<dyn Read + Send>) -> Result<Bytes, Failure> {
    let read = tokio::task::spawn_blocking(move || {
        let mut all = Vec::new();
        reader.take(MAX_REQUEST_BYTES as u64 + 1).read_to_end(&mut all).map(|_| all)
    });
    let all = read.await.map_err(Failure::failed)?.map_err(Failure::failed)?;
    if all.len() > MAX_REQUEST_BYTES {
        return Err(Failure::failed(format!("a message of more than {MAX_REQUEST_BYTES} bytes is too large")));
    }
    Ok(all.into())
}

/// Prints where messages went, in order.
struct Printer {
    producer: Producer,
    style: Style,
    bar: ProgressBar,
    failed: CancellationToken,
}

impl Printer {
    async fn print(self, mut receiver: mpsc::Receiver<PendingPut>) -> Result<(), Failure> {
        let mut out = Some(BufWriter::with_capacity(64 * 1024, io::stdout()));
        let mut first_error: Option<(usize, Error)> = None;
        let (mut number, mut lost, mut is_uncertain) = (0, 0, false);
        while let Some(pending) = self.receive(&mut receiver, &mut out).await {
            number += 1;
            let result = if pending.is_settled() {
                pending.placed().await
            } else {
                self.flush(&mut out);
                self.wait(pending).await
            };
            match result {
                Ok(placed) => {
                    let written = out.as_mut().map_or(Ok(()), |out| write_placed(out, self.style, placed));
                    if written.is_err() {
                        out = None;
                    }
                }
                Err(error) => {
                    self.failed.cancel();
                    is_uncertain |= error.may_have_been_carried_out();
                    first_error.get_or_insert((number, error));
                    lost += 1;
                }
            }
        }
        self.flush(&mut out);
        match first_error {
            None => Ok(()),
            Some((_, error)) if number == 1 => Err(error.into()),
            Some((first, error)) => {
                let unknown = if is_uncertain { "may not have been put" } else { "were not put" };
                Err(Failure::failed(format!("message {first}: {error}\n{lost} of the first {number} messages {unknown}")))
            }
        }
    }

    async fn wait(&self, pending: PendingPut) -> Result<Placed, Error> {
        let mut placed = std::pin::pin!(pending.placed());
        loop {
            if let Ok(result) = tokio::time::timeout(RETRY_NOTICE, &mut placed).await {
                return result;
            }
            if let Some(error) = self.producer.retrying() {
                self.bar.suspend(|| warn(format_args!("retrying: {error}")));
                return placed.await;
            }
        }
    }

    /// The next one. What is buffered is printed before it is waited for.
    async fn receive(
        &self,
        receiver: &mut mpsc::Receiver<PendingPut>,
        out: &mut Option<BufWriter<io::Stdout>>,
    ) -> Option<PendingPut> {
        if let Ok(pending) = receiver.try_recv() {
            return Some(pending);
        }
        self.flush(out);
        receiver.recv().await
    }

    /// When nobody reads any more, the messages are put all the same.
    fn flush(&self, out: &mut Option<BufWriter<io::Stdout>>) {
        let Some(writer) = out.as_mut().filter(|writer| !writer.buffer().is_empty()) else { return };
        if self.bar.suspend(|| writer.flush()).is_err() {
            *out = None;
        }
    }
}
