//! `hqueue scan`

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use hqueue::{HQueue, KEY_HEADER, MessageId, Position};
use indicatif::ProgressBar;

use super::filter::FilterFlags;
use super::message_argument::PositionOrJob;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{IdFlag, damage, write_message};
use crate::progress;
use crate::stderr::warn;
use crate::values::{self, UNLIMITED};

/// Asked for at once.
const BATCH: usize = 1000;

/// Print stored messages, partition by partition.
///
/// If some are damaged on a broker's disk, the others are printed and the exit code is 1.
#[derive(Args, Debug)]
pub(crate) struct Scan {
    #[arg(value_parser = values::queue)]
    queue: String,
    /// Read only these partitions, instead of all.
    ///
    /// Can be repeated or comma-separated.
    #[arg(long = "partition", value_name = "N", value_delimiter = ',', value_parser = values::partition)]
    partitions: Vec<i16>,
    #[command(flatten)]
    filter: FilterFlags,
    /// Select only messages with this key.
    #[arg(long, value_name = "K")]
    key: Option<OsString>,
    /// Select only messages that contain this text.
    ///
    /// It may be in the value, or in the name or value of a header. Letter case matters. The broker has to read every message in
    /// the range, so narrow a large queue with --start.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    contains: Option<String>,
    /// Start at this position, such as -10m or an id.
    ///
    /// A message at exactly this position is included. A job id also selects its partition. --from means the same.
    #[arg(long, alias = "from", value_name = "POSITION", default_value = "earliest", allow_hyphen_values = true)]
    start: PositionOrJob,
    /// Stop before this position.
    ///
    /// By default, the scan ends after the newest message.
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    stop: Option<PositionOrJob>,
    /// Print at most this many messages, instead of all.
    ///
    /// Partitions are read one after the other, so these need not be the queue's oldest messages.
    #[arg(long, value_name = "N", value_parser = values::number::<usize>(0, UNLIMITED, ""))]
    limit: Option<usize>,
    #[command(flatten)]
    id_flag: IdFlag,
    #[command(flatten)]
    connection: Connection,
}

impl Scan {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (topics, mut filter) = self.filter.read()?;
        self.key.iter().try_for_each(|key| filter.require_header(KEY_HEADER, key.as_encoded_bytes())).map_err(Failure::usage)?;
        filter.contains.clone_from(&self.contains);
        let hqueue = self.connection.open().await?;
        let queue = hqueue.queue(&self.queue)?;
        let scans = self.scans(&hqueue, &topics).await?;
        let mut scanner = queue.combined_partition_scanner(scans).filter(filter);
        let mut out = BufWriter::with_capacity(64 * 1024, io::stdout().lock());
        let bar = if io::stdout().is_terminal() {
            // What is printed shows that it goes on.
            ProgressBar::hidden()
        } else {
            progress::messages(self.limit.map(|limit| limit as u64), "messages")
        };
        let mut left = self.limit.unwrap_or(usize::MAX);
        while left > 0 {
            let messages = scanner.next_batch(left.min(BATCH)).await?;
            if messages.is_empty() {
                break;
            }
            for message in &messages {
                write_message(&mut out, self.id_flag.style(self.connection.format), message)?;
            }
            left -= messages.len();
            bar.inc(messages.len() as u64);
        }
        let is_empty = bar.position() == 0 && left > 0;
        bar.finish_and_clear();
        if is_empty && !topics.is_empty() {
            warn("no message matches; a topic must match exactly, including its letter case");
        }
        out.flush()?;
        let damage = damage(scanner.damaged());
        scanner.close().await;
        damage.map_or(Ok(()), |damage| Err(Failure::failed(format!("the scan is incomplete: {damage}"))))
    }

    /// What to read of each partition.
    async fn scans(&self, hqueue: &HQueue, topics: &[Bytes]) -> Result<BTreeMap<i16, hqueue::Scan>, Failure> {
        let mut partitions = self.partitions.clone();
        let start = self.start.resolve(&hqueue.admin(), &self.queue, &mut partitions).await?;
        let stop = match &self.stop {
            Some(stop) => Some(stop.resolve(&hqueue.admin(), &self.queue, &mut partitions).await?),
            None => None,
        };
        // `latest` is where each partition ends at this moment.
        let last = if start == Position::Latest || stop == Some(Position::Latest) {
            let status = hqueue.admin().queue_status(&self.queue).await?;
            status.partitions.into_iter().filter_map(|p| Some((p.partition, p.last_id?))).collect()
        } else {
            BTreeMap::new()
        };
        let now = now_ms();
        if stop.is_some_and(|stop| hqueue_protocol::values::is_reversed(start, stop, now)) {
            warn("--stop is before --start, so the range is empty");
        }
        if partitions.is_empty() {
            let count = hqueue.queue(&self.queue)?.partitions().await?;
            partitions.extend(0..i16::try_from(count).unwrap_or(i16::MAX));
        }
        let scan = |partition: i16| {
            let id = |position: Position| position.resolve(now, last.get(&partition).copied());
            let start = (start != Position::Earliest).then(|| id(start));
            hqueue::Scan { start, stop: stop.map(id), topics: topics.to_vec() }
        };
        Ok(partitions.into_iter().map(|partition| (partition, scan(partition))).collect())
    }
}

fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(MessageId::MAX.timestamp)
}
