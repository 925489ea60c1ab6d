//! Reads one partition.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hqueue_protocol::client::{ClientError, PendingCall, RpcClient};
use hqueue_protocol::filter::Filter;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc::{
    MessageScannerClose, MessageScannerCloseArgs, MessageScannerGetList, MessageScannerGetListArgs, MessageScannerOpen,
    MessageScannerOpenArgs, MessageScannerReport, MessageScannerReportArgs, Method,
};
use hqueue_protocol::wire::binary::Binary;
use hqueue_protocol::wire::{Encoding, Kind, Protocol};
use tokio::time::{Instant, sleep};

use super::Scan;
use super::origin::Origin;
use crate::damage;
use crate::error::{Error, ErrorCode};
use crate::message::Message;

/// Messages asked for at once, unless the caller wants fewer. The broker gives 8 MiB at most.
const BATCH: usize = 1000;
const RESUME_FOR: Duration = Duration::from_secs(30);
const RESUME_INTERVAL: Duration = Duration::from_millis(250);

/// Reads a partition in order, up to the newest message. After reaching the end, it can be called again for newer messages.
///
/// The broker discards a scanner after 60 s without use, or when it restarts. The scanner then reopens itself after the last
/// message. Once it has begun, it waits up to 30 s for a broker that is down.
#[derive(Debug)]
pub struct PartitionScanner {
    client: RpcClient,
    queue: String,
    partition: i16,
    scan: Scan,
    filter: Filter,
    /// The broker's number for it, while it is open.
    open: Option<i32>,
    /// Came and was not returned yet.
    buffer: VecDeque<Message>,
    /// The request for what comes behind `buffer`, on its way while the caller works.
    ahead: Option<Request>,
    /// The last message that came.
    last: Option<MessageId>,
    damaged: u64,
    /// The part of `damaged` that the open scanner has reported.
    reported: u64,
    pub(super) origin: Origin,
    /// Whether an attempt to open it has been made.
    was_opened: bool,
}

/// A call for messages, and the pipelined call that asks what it skipped.
#[derive(Debug)]
struct Request {
    messages: PendingCall,
    report: PendingCall,
}

impl PartitionScanner {
    pub(crate) fn new(client: RpcClient, queue: &str, partition: i16, scan: Scan) -> Self {
        let queue = queue.to_owned();
        Self {
            client,
            queue,
            partition,
            scan,
            filter: Filter::default(),
            open: None,
            buffer: VecDeque::new(),
            ahead: None,
            last: None,
            damaged: 0,
            reported: 0,
            origin: Origin::default(),
            was_opened: false,
        }
    }

    /// Adds topic prefixes and other conditions to the scan's topics. Call it before the first read.
    #[must_use]
    pub fn filter(mut self, filter: Filter) -> Self {
        self.filter = filter;
        self
    }

    /// The next message; `None` at the end.
    ///
    /// All scanner methods are cancel-safe: messages requested by a dropped future are requested again.
    pub async fn next(&mut self) -> Result<Option<Message>, Error> {
        if self.buffer.is_empty() {
            self.fill(BATCH).await?;
        }
        Ok(self.buffer.pop_front())
    }

    /// Returns up to `max` messages. Empty at the end, or if `max` is 0.
    pub async fn next_batch(&mut self, max: usize) -> Result<Vec<Message>, Error> {
        if self.buffer.is_empty() && max > 0 {
            self.fill(max.min(BATCH)).await?;
        }
        Ok(self.buffer.drain(..max.min(self.buffer.len())).collect())
    }

    /// How many messages were skipped so far because they are damaged on the broker's disk. Their topics are unknown, so the count
    /// ignores the topic filter. Each skip is also logged as a warning.
    #[must_use]
    pub const fn damaged(&self) -> u64 {
        self.damaged
    }

    /// Closes the scanner on the broker, where it would otherwise expire after 60 s.
    pub async fn close(mut self) {
        let Some(id) = self.open.take() else { return };
        if let Err(error) = self.client.call::<MessageScannerClose>(&MessageScannerCloseArgs { id }).await {
            tracing::debug!(queue = self.queue, partition = self.partition, %error, "a scanner could not be closed");
        }
    }

    async fn fill(&mut self, count: usize) -> Result<(), Error> {
        let messages = match self.fetch(count).await {
            Err(error) if (self.open.is_some() && is_gone(&error)) || (self.origin.has_begun && is_outage(&error)) => {
                self.resume(count).await?
            }
            other => other?,
        };
        self.origin.has_begun = true;
        // Whoever reads a second whole batch will read a third.
        let goes_on = self.last.is_some() && count == BATCH && !messages.is_empty();
        self.last = messages.last().map(|m| m.id).or(self.last);
        self.buffer.extend(messages);
        if goes_on {
            self.read_ahead().await;
        }
        Ok(())
    }

    /// Reopens the scanner. A partition that is offline is waited for only after an outage, because its broker may be starting.
    async fn resume(&mut self, count: usize) -> Result<Vec<Message>, Error> {
        let (deadline, mut was_down) = (Instant::now() + RESUME_FOR, false);
        loop {
            self.open = None;
            match self.fetch(count).await {
                Err(error) if (is_outage(&error) || (was_down && error.is_retryable())) && Instant::now() < deadline => {
                    was_down = true
                }
                fetched => return fetched,
            }
            sleep(RESUME_INTERVAL).await;
        }
    }

    fn fetch(&mut self, count: usize) -> BoxFuture<'_, Result<Vec<Message>, Error>> {
        Box::pin(async move {
            let call = match self.ahead.take() {
                Some(call) => call,
                None => self.request(count).await?,
            };
            // Of a request whose reply was not seen nobody knows how far it has moved the broker's scanner.
            let open = self.open.take();
            let messages = call.messages.reply().await.map_err(Error::from).and_then(|body| read_messages(&body));
            if messages.is_ok() {
                let reported =
                    read_damaged(call.report.reply().await).inspect_err(|error| self.open = open.filter(|_| is_gone(error)))?;
                let skipped = reported.saturating_sub(std::mem::replace(&mut self.reported, reported));
                damage::log(&self.queue, self.partition, skipped);
                self.damaged += skipped;
            }
            self.open = open;
            messages
        })
    }

    async fn request(&mut self, count: usize) -> Result<Request, Error> {
        let id = match self.open {
            Some(id) => id,
            None => {
                let start = self.last.map_or(self.scan.start, |last| Some(last.successor()));
                let args = MessageScannerOpenArgs {
                    queue_name: self.queue.clone().into_bytes(),
                    partition: self.partition,
                    scan: self.scan.on_the_wire(start, &self.filter),
                };
                self.reported = 0;
                let is_resumed = std::mem::replace(&mut self.was_opened, true);
                let id = self.client.call::<MessageScannerOpen>(&args).await?;
                if is_resumed || !self.origin.has_begun {
                    self.origin.check(&self.client, &self.queue).await?;
                }
                *self.open.insert(id)
            }
        };
        let args = MessageScannerGetListArgs { id, nb_messages: i32::try_from(count).unwrap_or(i32::MAX) };
        let args = MessageScannerGetList::encode_args(Protocol::Binary, &args);
        let report = MessageScannerReport::encode_args(Protocol::Binary, &MessageScannerReportArgs { id });
        let messages = self.client.start(MessageScannerGetList::NAME, args.into()).await?;
        // The broker's scanner moves on, so it has to be reopened if this future fails or is dropped.
        self.open = None;
        let report = self.client.start(MessageScannerReport::NAME, report.into()).await?;
        self.open = Some(id);
        Ok(Request { messages, report })
    }

    /// An error here is met again when the messages are needed.
    async fn read_ahead(&mut self) {
        if self.open.is_some() {
            self.ahead = self.request(BATCH).await.ok();
        }
    }
}

const fn is_outage(error: &Error) -> bool {
    error.is_retryable() && error.code().is_none()
}

/// The broker has no such scanner any more, or it cannot be known how far it has come.
fn is_gone(error: &Error) -> bool {
    match error {
        Error::Refused { code, .. } => *code == ErrorCode::NotFound,
        Error::Unknown(_) | Error::NotSent(_) => true,
        _ => false,
    }
}

/// Reads the result of `messageScannerGetList` without copying values.
fn read_messages(body: &Bytes) -> Result<Vec<Message>, Error> {
    let bad = |reason: String| Error::bad_reply(MessageScannerGetList::NAME, reason);
    let mut at = 0;
    match Binary::field(body, &mut at, 0) {
        Ok(Some(field)) if (field.id, field.kind) == (0, Kind::List) => {
            Message::read_list(body, &mut at).map_err(|e| bad(e.to_string()))
        }
        _ => match MessageScannerGetList::decode_result(Protocol::Binary, body).map_err(|e| bad(e.to_string()))? {
            Err(refusal) => Err(ClientError::from(refusal).into()),
            Ok(_) => Err(bad("the result is not the first field".to_owned())),
        },
    }
}

fn read_damaged(reply: Result<Bytes, ClientError>) -> Result<u64, Error> {
    let result = MessageScannerReport::decode_result(Protocol::Binary, &reply?);
    let report = result.map_err(|error| Error::bad_reply(MessageScannerReport::NAME, error))?.map_err(ClientError::from)?;
    Ok(report.damaged.unwrap_or_default().unsigned_abs())
}
