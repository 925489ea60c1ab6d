//! `hqueue import`

use std::fmt::Display;
use std::io::{self, IsTerminal, Read};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use hqueue::{ErrorCode, KEY_HEADER, MessageId, NewMessage, Queue, Target, partition_of_key};
use hqueue_protocol::limits::MAX_REQUEST_BYTES;
use indicatif::ProgressBar;

use super::positions::{Positions, START_OVER};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::input::{Mode, read_lines};
use crate::output::{escaped, print_json};
use crate::session::Session;
use crate::stderr::{say, warn};
use crate::{progress, values};

/// JSON takes six bytes for a control character.
const MAX_LINE_BYTES: usize = 6 * MAX_REQUEST_BYTES;
/// Input bytes per put.
const BATCH_BYTES: usize = 1 << 20;
/// A partial batch is stored when the input pauses for this long.
const LINGER: Duration = Duration::from_millis(50);

/// Store the messages that `scan` or `dlq list` printed with `--format json`.
///
/// Each line is one message. Its partition, order, topic, headers and value are kept; it gets a new id, and its TTL starts again. The
/// import stops at the first line that cannot be stored, after storing every line before it.
#[derive(Args, Debug)]
pub(crate) struct Import {
    #[arg(value_parser = values::queue)]
    queue: String,
    /// The file to read, or - for standard input.
    file: PathBuf,
    /// Start at this line, to resume an import that stopped.
    ///
    /// Lines that are imported twice are stored twice.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = values::number::<u64>(1, values::UNLIMITED, ""))]
    from_line: u64,
    /// Afterwards, move each subscriber to the message that it had reached in the old queue.
    ///
    /// The file is the old queue's `list_subscribers --format json`. The subscribers must exist and be paused. By default, they
    /// receive all imported messages as new ones. Messages that were finished after a waiting one are delivered again, which
    /// `hqueue migrate` avoids.
    #[arg(long, value_name = "FILE", conflicts_with = "from_line")]
    positions: Option<PathBuf>,
    #[command(flatten)]
    connection: Connection,
}

impl Import {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (source, bar) = self.open()?;
        let positions = self.positions.as_deref().map(Positions::read).transpose()?;
        let client = self.connection.open().await?;
        let (queue, admin) = (client.queue(&self.queue)?, client.admin());
        if let Some(positions) = &positions {
            positions.check(&admin, &self.queue).await?;
            warn(
                "--positions keeps only checkpoints: messages that were finished after a waiting one are delivered again, and \
                 attempts and due times are lost. To move a standalone broker to PostgreSQL, use `hqueue migrate`",
            );
        }
        let mut importer =
            Importer { partitions: queue.partitions().await?, queue, batch: Batch::default(), stored: 0, positions };
        let result = importer.read(bar.wrap_read(source), self.from_line).await;
        bar.finish_and_clear();
        result?;
        if importer.stored == 0 {
            warn("the input has no messages");
        }
        if let Some(positions) = &importer.positions {
            positions.apply(&admin, &importer.queue, &self.queue).await?;
        }
        if self.connection.is_json() {
            return print_json(&serde_json::json!({"stored": importer.stored}));
        }
        say(importer.summary());
        Ok(())
    }

    fn open(&self) -> Result<(Box<dyn Read + Send>, ProgressBar), Failure> {
        if self.file.as_os_str() == "-" {
            if Session::current().is_some_and(|session| session.reads_commands()) {
                return Err(Failure::usage("standard input holds the shell's commands; name a file"));
            }
            return Ok((
                Box::new(io::stdin()),
                if io::stdin().is_terminal() { ProgressBar::hidden() } else { progress::bytes(None) },
            ));
        }
        let failed = |error: io::Error| Failure::failed(format!("{}: {error}", self.file.display()));
        let file = crate::paths::open(&self.file).map_err(failed)?;
        match file.metadata().map_err(failed)? {
            metadata if metadata.is_dir() => Err(failed(io::ErrorKind::IsADirectory.into())),
            metadata => Ok((Box::new(file), progress::bytes(metadata.is_file().then_some(metadata.len())))),
        }
    }
}

/// Consecutive lines for one partition.
#[derive(Default)]
struct Batch {
    partition: Option<i16>,
    messages: Vec<NewMessage>,
    line_numbers: Vec<u64>,
    /// Empty without `--positions`.
    former_ids: Vec<MessageId>,
    bytes: usize,
}

/// Keeps one put in flight, so that the stored messages are always a prefix of the input.
struct Importer {
    queue: Queue,
    partitions: u16,
    batch: Batch,
    stored: usize,
    positions: Option<Positions>,
}

impl Importer {
    async fn read(&mut self, source: impl Read + Send + 'static, from_line: u64) -> Result<(), Failure> {
        let (mut chunks, _reader) = read_lines(source, Mode::Text, MAX_LINE_BYTES);
        let mut number = 0;
        loop {
            let chunk = tokio::select! {
                biased;
                chunk = chunks.recv() => chunk,
                () = tokio::time::sleep(LINGER), if self.batch.bytes > 0 => {
                    self.flush().await?;
                    continue;
                }
            };
            let lines = match chunk {
                Some(Ok(lines)) => lines,
                Some(Err(error)) => return self.reject(number + 1, error).await,
                None => return self.flush().await,
            };
            for line in lines {
                number += 1;
                if number >= from_line && !line.trim_ascii().is_empty() {
                    self.add(number, &line).await?;
                }
            }
        }
    }

    async fn add(&mut self, number: u64, line: &[u8]) -> Result<(), Failure> {
        let former_id = self.positions.as_ref().map(|_| Positions::former_id(line)).transpose();
        let ((partition, message), former_id) = match (self.parse(line), former_id) {
            (Ok(parsed), Ok(former_id)) => (parsed, former_id),
            (Err(reason), _) | (_, Err(reason)) => return self.reject(number, escaped(reason.as_bytes())).await,
        };
        if partition != self.batch.partition || self.batch.bytes + line.len() > BATCH_BYTES {
            self.flush().await?;
        }
        self.batch.partition = partition;
        self.batch.messages.push(message);
        self.batch.line_numbers.push(number);
        self.batch.former_ids.extend(former_id);
        self.batch.bytes += line.len();
        Ok(())
    }

    fn parse(&self, line: &[u8]) -> Result<(Option<i16>, NewMessage), String> {
        let line = std::str::from_utf8(line).map_err(|_| "not UTF-8: save the file as UTF-8, or decompress it")?;
        if !line.trim().starts_with('{') || line.trim() == "{" {
            return Err("expected one JSON object per line, as printed by scan --format json or jq -c".to_owned());
        }
        let json = serde_json::from_str::<hqueue_json::NewMessage>(line).map_err(|error| {
            // Tracking the field is slow, so only a bad line is parsed this way.
            let tracked = serde_path_to_error::deserialize(&mut serde_json::Deserializer::from_str(line));
            let text = tracked.map_or_else(|error| error.to_string(), |_: hqueue_json::NewMessage| error.to_string());
            text.replace(" at line 1 column ", " at column ")
        })?;
        let decoded = json.decode().map_err(|error| error.to_string())?;
        let by_key = decoded.headers.get(KEY_HEADER).map(|key| partition_of_key(key, self.partitions));
        let mut message = NewMessage::new(decoded.topic.into_owned(), decoded.value.into_owned());
        message.headers.extend(decoded.headers.into_iter().map(|(name, value)| (name.into_owned(), value.into_owned().into())));
        Ok((decoded.partition.or(by_key), message))
    }

    async fn flush(&mut self) -> Result<(), Failure> {
        let Batch { partition, messages, line_numbers, former_ids, .. } = std::mem::take(&mut self.batch);
        let (mut done, mut size) = (0, messages.len());
        while let (Some(&line), Some(part)) = (line_numbers.get(done), messages.get(done..messages.len().min(done + size))) {
            match self.queue.put_all(partition.map_or(Target::Any, Target::Partition), part).await {
                Ok(placed) => {
                    if let Some(positions) = &mut self.positions {
                        positions.stored(placed.partition, former_ids.get(done..).unwrap_or_default(), &placed.ids);
                    }
                    (done, self.stored) = (done + part.len(), self.stored + part.len());
                }
                // Only the broker knows the size limits. Bisect to find the line that exceeds one.
                Err(error) if part.len() > 1 && matches!(error.code(), Some(ErrorCode::TooLarge | ErrorCode::NoSpace)) => {
                    size = part.len() / 2
                }
                Err(error) if error.may_have_been_carried_out() => {
                    let unknown = format!("{error}; up to {} more messages from this line on may have been stored", part.len());
                    return Err(self.failure(line, unknown));
                }
                Err(error) => return Err(self.failure(line, error)),
            }
        }
        Ok(())
    }

    /// Stores the lines before a bad one, then fails.
    async fn reject(&mut self, line: u64, reason: impl Display) -> Result<(), Failure> {
        self.flush().await?;
        Err(self.failure(line, reason))
    }

    fn failure(&self, line: u64, reason: impl Display) -> Failure {
        let advice = if self.positions.is_some() { START_OVER.to_owned() } else { format!("to resume, add --from-line {line}") };
        Failure::failed(format!("line {line}: {reason}\n{}; {advice}", self.summary()))
    }

    fn summary(&self) -> String {
        format!("{} message{} stored", self.stored, if self.stored == 1 { "" } else { "s" })
    }
}
