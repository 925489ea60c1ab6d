//! Messages that a subscriber could not consume.

use bytes::Bytes;
use hqueue_protocol::id::MessageId;

use crate::error::{Error, ErrorCode};
use crate::message::Message;
use crate::queue::Queue;
use crate::scan::{PartitionScanner, Scan};

const TRACE_HEADER: &str = "hq-stack-trace";
/// The headers that the broker adds to a dead letter.
const FAILURE_HEADERS: [&str; 6] = ["hq-partition", "hq-id", "hq-topic", "hq-attempts", "hq-error", TRACE_HEADER];

/// A message that a subscriber could not consume, with details of the failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// The original message, with its partition and id in the source queue.
    pub message: Message,
    /// The number of delivery attempts.
    pub attempts: u32,
    /// The error of the last attempt.
    pub last_error: String,
    /// The stack trace of the last attempt, if its consumer sent one.
    pub trace: Option<String>,
    /// When it became a dead letter, in milliseconds since 1970 UTC.
    pub since_ms: i64,
}

impl DeadLetter {
    /// Parses a message of a dead-letter queue. Returns `None` if it is not a dead letter.
    #[must_use]
    pub fn from_message(message: &Message) -> Option<Self> {
        let header = |name: &str| message.headers.iter().find(|(n, _)| n == name).map(|(_, value)| value.clone());
        let text = |name: &str| header(name).and_then(|value| String::from_utf8(value.to_vec()).ok());
        let lossy_text = |name: &str| header(name).map(|value| String::from_utf8_lossy(&value).into_owned());
        let original = Message {
            partition: text("hq-partition")?.parse().ok()?,
            id: text("hq-id")?.parse().ok()?,
            topic: header("hq-topic").unwrap_or_default(),
            value: message.value.clone(),
            headers: message.headers.iter().filter(|(name, _)| !FAILURE_HEADERS.contains(&name.as_str())).cloned().collect(),
        };
        Some(Self {
            message: original,
            attempts: text("hq-attempts").and_then(|n| n.parse().ok()).unwrap_or_default(),
            last_error: lossy_text("hq-error").unwrap_or_default(),
            trace: lossy_text(TRACE_HEADER),
            since_ms: message.id.timestamp,
        })
    }
}

/// Reads the dead letters of one subscriber, oldest first.
#[derive(Debug)]
pub struct DeadLetters {
    scanner: Option<PartitionScanner>,
}

impl Queue {
    /// The dead letters of one subscriber of this queue, oldest first.
    pub async fn dead_letters(&self, subscriber: &str) -> Result<DeadLetters, Error> {
        let letters = self.hqueue.queue(&format!("{}.dlq", self.name()))?;
        DeadLetters::open(self, &letters, subscriber).await
    }
}

impl DeadLetters {
    pub(crate) async fn open(queue: &Queue, letters: &Queue, subscriber: &str) -> Result<Self, Error> {
        let scan = Scan { topics: vec![Bytes::copy_from_slice(subscriber.as_bytes())], ..Scan::default() };
        let scanner = match letters.partitions().await {
            Ok(_) => Some(letters.partition_scanner(0, scan)),
            // None has ever been made, if the queue itself is there.
            Err(Error::Refused { code: ErrorCode::NotFound, .. }) => {
                queue.partitions().await?;
                None
            }
            Err(error) => return Err(error),
        };
        Ok(Self { scanner })
    }

    /// How many damaged entries of the dead-letter queue were skipped so far. They may belong to any subscriber.
    #[must_use]
    pub fn damaged(&self) -> u64 {
        self.scanner.as_ref().map_or(0, PartitionScanner::damaged)
    }

    /// Returns the next dead letters, up to the given number. Empty at the end.
    pub async fn next_batch(&mut self, most: usize) -> Result<Vec<DeadLetter>, Error> {
        let Some(scanner) = &mut self.scanner else { return Ok(Vec::new()) };
        loop {
            let messages = scanner.next_batch(most).await?;
            if messages.is_empty() {
                return Ok(Vec::new());
            }
            let letters: Vec<_> = messages.iter().filter_map(DeadLetter::from_message).collect();
            if !letters.is_empty() {
                return Ok(letters);
            }
        }
    }
}

/// The original partition and id, which identify a dead letter to redrive or drop.
impl From<&DeadLetter> for (i16, MessageId) {
    fn from(letter: &DeadLetter) -> Self {
        (letter.message.partition, letter.message.id)
    }
}
