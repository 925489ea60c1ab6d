//! Calls of `consumeMessages`, one at a time.

use std::fmt;
use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use super::error::{CallError, Mismatch};
use super::memory::{DIALECTS, EndpointMemory};
use super::options::EndpointOptions;
use super::payload::Payload;
use super::reply::{self, Answer};
use crate::dial::{Lease, split_tls};
use crate::serial::{Broken, Connection, IdleEnd, ReplySize};
use crate::stored::{StoredSlice, consume_call};
use crate::tls::WriteProgress;
use crate::wire::{Dialect, Protocol, Transport, WireError};

/// A connection that was idle for so long and ends without a byte of a reply was closed for being idle, as far as anybody can tell.
const IDLE_CLOSE: Duration = Duration::from_millis(500);
/// A reset may be due to the size of calls that have at least so many bytes.
const LARGE_CALL: usize = 64 << 10;
/// An exception's text is the only long thing in a reply.
const REPLIES: ReplySize = ReplySize { usual: 512, max: 64 << 10 };
const REQUIRES_TLS: &str = "the peer requires TLS, not plaintext: use tls://host:port";

/// Calls one endpoint over one connection, one call at a time. Between calls nothing runs: no task, no timer.
#[derive(Debug)]
pub struct EndpointCaller {
    options: EndpointOptions,
    memory: Arc<EndpointMemory>,
    idle: Option<Connection>,
    sequence: i32,
    connections: u64,
    last_call_was_empty: bool,
    mismatch: Option<Mismatch>,
    progress: WriteProgress,
}

impl EndpointCaller {
    /// Connects with the first call. The memory is shared by all callers of one endpoint.
    #[must_use]
    pub fn new(options: EndpointOptions, memory: Arc<EndpointMemory>) -> Self {
        let progress = WriteProgress::default();
        Self { options, memory, idle: None, sequence: 0, connections: 0, last_call_was_empty: false, mismatch: None, progress }
    }

    /// Counts the bytes that its connections have written. It can be read during a call.
    #[must_use]
    pub fn write_progress(&self) -> WriteProgress {
        self.progress.clone()
    }

    /// How many connections were made so far.
    #[must_use]
    pub const fn connections(&self) -> u64 {
        self.connections
    }

    /// The cause of the last call's error, if it was one of these.
    #[must_use]
    pub const fn mismatch(&self) -> Option<Mismatch> {
        self.mismatch
    }

    /// Whether the next call can reuse a connection. Closes one that has ended or expired.
    pub fn is_connected(&mut self) -> bool {
        self.idle = self.usable().filter(|connection| !connection.lease.is_expired());
        self.idle.is_some()
    }

    /// Waits until the connection of the last call cannot be used again, because the endpoint closed it or sent what nobody asked for, and
    /// closes it: the next call makes another. `None` at once if there is none. Cancel-safe.
    pub async fn idle_ends(&mut self) -> Option<IdleEnd> {
        let end = self.idle.as_mut()?.ends().await;
        self.idle = None;
        Some(end)
    }

    /// Calls `consumeMessages` with the messages of `batch`, all of them of one partition; without any it asks whether the endpoint
    /// is there. Connects if there is no connection. A connection that was idle for 500 ms or more and ends before the first
    /// byte of a reply is replaced and the call sent again, once. Where such a connection had no answer in time, idle ones are replaced
    /// before they are used from then on.
    ///
    /// The time of a call: `connect_timeout` and `call_timeout`, both twice if the connection has to be replaced; where the dialect has
    /// to be found out, `connect_timeout` and `detect_timeout` for each that is tried before. What is returned is not checked against
    /// the number of messages.
    ///
    /// A connection whose [lease](crate::dial::Lease) has expired is replaced first, and the new one is probed with an empty call.
    ///
    /// Not cancel-safe: a call that was dropped half-way leaves a connection that must be closed, and is.
    pub async fn consume(&mut self, batch: &[StoredSlice]) -> Result<i32, CallError> {
        self.call(Payload::Borrowed(batch)).await
    }

    /// Like [`consume`](Self::consume), but does not keep the messages in memory while it waits for the reply. Sets `written` once
    /// the request is sent. The owner may then free the batch; a call that would have to be sent again fails as [`CallError::Closed`].
    pub async fn consume_shared(&mut self, batch: &Weak<Vec<StoredSlice>>, written: &AtomicBool) -> Result<i32, CallError> {
        self.call(Payload::Shared { slices: batch, written }).await
    }

    async fn call(&mut self, batch: Payload<'_>) -> Result<i32, CallError> {
        (self.last_call_was_empty, self.mismatch) = (batch.is_empty(), None);
        let expired = self.idle.take_if(|connection| connection.lease.is_expired()).map(|connection| connection.dialect);
        if let Some(dialect) = expired.filter(|_| !batch.is_empty()) {
            self.reconnect(dialect).await?;
        }
        let Some(connection) = self.usable() else { return self.call_anew(batch).await };
        let was_idle = connection.idle_for() >= IDLE_CLOSE;
        let dialect = connection.dialect;
        let called = self.call_over(connection, batch).await;
        if was_idle && matches!(called, Err(CallError::Timeout { .. })) {
            self.memory.left_idle();
        }
        match called? {
            Err(Broken::Ended { error, replied: false, .. }) if was_idle => {
                tracing::debug!(address = self.options.address, "replacing a closed idle connection");
                self.call_anew(batch).await.map_err(|again| lost(again, error.as_ref()))
            }
            called => self.conclude(dialect, called),
        }
    }

    /// The text of `error`, which the last call returned, with a hint if an explicit transport or protocol, or TLS, is a likely cause.
    ///
    /// The other dialects are not tried to confirm it, because some servers exit when they receive one.
    #[must_use]
    pub fn describe(&self, error: &CallError) -> String {
        let is_suspect = match error {
            CallError::Closed { .. } | CallError::Reset { .. } | CallError::BadReply { .. } => {
                self.last_call_was_empty || !self.memory.has_answered()
            }
            CallError::Undetected { silent: false, .. } => true,
            CallError::Timeout { .. } | CallError::Undetected { .. } => !self.memory.has_answered(),
            _ => false,
        };
        let flags = self.options.dialect_flags();
        // Many TLS servers close a plaintext connection without an alert.
        if error.is_undetected() && flags.is_empty() && !self.memory.has_answered() && !split_tls(&self.options.address).0 {
            return format!("{error}; if the server requires TLS, use tls://{}", self.options.address);
        }
        if !is_suspect || flags.is_empty() {
            return error.to_string();
        }
        let (flags, address) = (flags.join(" or "), &self.options.address);
        format!("{error}; {flags} may not match the server: `hqueue check {address}` shows what it uses")
    }

    /// Replaces an expired connection. A server with a fixed pool may have given the freed slot to someone else, so no messages are
    /// sent until the new connection has answered. Every failure is therefore a failure to connect.
    fn reconnect(&mut self, dialect: Dialect) -> BoxFuture<'_, Result<(), CallError>> {
        Box::pin(async move {
            let mut connection = self.connect(dialect, None).await?;
            let sequence = self.next_sequence();
            let probe = self.encode(dialect, sequence, &[])?;
            let within = if self.memory.hosts() > 1 { self.options.connect_timeout } else { self.options.call_timeout };
            let reason = match timeout(within, consume(&mut connection, probe, sequence, None)).await {
                Ok(Ok(_)) => {
                    self.idle = Some(connection);
                    return Ok(());
                }
                Ok(Err(Broken::Ended { error, .. })) => ended(error.as_ref()),
                Ok(Err(Broken::BadReply(reason) | Broken::Rejected(reason))) => reason,
                Ok(Err(Broken::RequiresTls)) => REQUIRES_TLS.to_owned(),
                Err(_) => format!("no answer within {within:?} (timeout)"),
            };
            connection.lease.report_failure();
            self.memory.doubt(dialect);
            Err(CallError::Connect {
                address: self.options.address.clone(),
                reason: format!("a new connection was not served: {reason}"),
            })
        })
    }

    /// The connection of the last call, if it can be used again.
    fn usable(&mut self) -> Option<Connection> {
        let mut connection = self.idle.take()?;
        let left = connection.idle_for() >= IDLE_CLOSE && self.memory.leaves_idle();
        (!left && connection.is_quiet()).then_some(connection)
    }

    /// Calls over a connection that is made for it.
    fn call_anew<'a>(&'a mut self, batch: Payload<'a>) -> BoxFuture<'a, Result<i32, CallError>> {
        Box::pin(async move {
            let connection = match self.known_dialect() {
                Some(dialect) => self.connect(dialect, None).await?,
                None => {
                    let (connection, answer) = self.detect().await?;
                    let dialect = connection.dialect;
                    if batch.is_empty() {
                        self.idle = Some(connection);
                        return self.conclude(dialect, Ok(answer));
                    }
                    connection
                }
            };
            let dialect = connection.dialect;
            let called = self.call_over(connection, batch).await?;
            self.conclude(dialect, called)
        })
    }

    /// The dialect that worked last, or the only one that the options leave.
    fn known_dialect(&self) -> Option<Dialect> {
        let mut left = DIALECTS.into_iter().filter(|dialect| self.options.allows(*dialect));
        let (first, second) = (left.next(), left.next());
        if second.is_none() { first } else { self.memory.dialect().filter(|dialect| self.options.allows(*dialect)) }
    }

    /// Finds out by empty calls, each over a connection of its own, which dialect is answered; an exception is an answer too.
    async fn detect(&mut self) -> Result<(Connection, Answer), CallError> {
        let (mut tried, mut reasons, mut silent) = (Vec::new(), Vec::new(), false);
        // All dialects are tried on the same host, even if the name has several.
        let mut host = None;
        for dialect in self.memory.order() {
            if !self.options.allows(dialect) {
                continue;
            }
            let connected = self.connect(dialect, host.take()).await;
            let mut connection = connected.inspect_err(|_| self.memory.went_away(&tried))?;
            let sequence = self.next_sequence();
            let call = self.encode(dialect, sequence, &[])?;
            let within = self.options.detect_timeout;
            let why = match timeout(within, consume(&mut connection, call, sequence, None)).await {
                Ok(Ok(answer)) => {
                    self.memory.works(dialect);
                    return Ok((connection, answer));
                }
                Ok(Err(Broken::Ended { error, .. })) => ended(error.as_ref()),
                Ok(Err(Broken::BadReply(reason))) => reason,
                Ok(Err(Broken::Rejected(reason))) => {
                    connection.lease.report_failure();
                    return Err(CallError::Connect { address: self.options.address.clone(), reason });
                }
                Ok(Err(Broken::RequiresTls)) => {
                    connection.lease.report_failure();
                    return Err(self.requires_tls());
                }
                Err(_) => {
                    silent = true;
                    format!("no answer within {within:?}")
                }
            };
            host = Some(connection.lease);
            tried.push(dialect);
            reasons.push(format!("{}: {why}", Name(dialect)));
        }
        host.inspect(Lease::report_failure);
        self.memory.stayed();
        Err(CallError::Undetected { address: self.options.address.clone(), tried: reasons.join("; "), silent })
    }

    async fn connect(&mut self, dialect: Dialect, host: Option<Lease>) -> Result<Connection, CallError> {
        let address = &self.options.address;
        let connected = match host {
            Some(lease) => lease.redial(self.options.connect_timeout).await,
            None => self.memory.dialer(address).connect_stream(self.options.connect_timeout).await,
        };
        let (mut stream, lease) =
            connected.map_err(|error| CallError::Connect { address: address.clone(), reason: error.to_string() })?;
        self.connections = self.connections.saturating_add(1);
        stream.report_writes(self.progress.clone());
        Ok(Connection::new(stream, lease, dialect, REPLIES))
    }

    /// One call over a connection, which is kept for the next one if it was answered. Otherwise, or when this is dropped half-way,
    /// it is closed: a late reply must not answer a later call.
    async fn call_over(&mut self, mut connection: Connection, batch: Payload<'_>) -> Result<Result<Answer, Broken>, CallError> {
        let sequence = self.next_sequence();
        let freed = || CallError::Closed { address: self.options.address.clone(), reason: ended(None) };
        let call = batch.with_slices(|slices| self.encode(connection.dialect, sequence, slices)).ok_or_else(freed)??;
        let within = self.options.call_timeout;
        let Ok(called) = timeout(within, consume(&mut connection, call, sequence, batch.written())).await else {
            connection.lease.report_failure();
            self.memory.doubt(connection.dialect);
            return Err(CallError::Timeout { address: self.options.address.clone(), after: within });
        };
        if called.is_ok() {
            self.memory.works(connection.dialect);
            self.idle = Some(connection);
        } else if batch.is_empty() || matches!(called, Err(Broken::Rejected(_) | Broken::RequiresTls)) {
            connection.lease.report_failure();
        }
        Ok(called)
    }

    /// The bytes of a call; in the binary protocol those of the messages are shared, not copied.
    fn encode(&self, dialect: Dialect, sequence: i32, batch: &[StoredSlice]) -> Result<Vec<Bytes>, CallError> {
        let pieces = consume_call(dialect, sequence, batch);
        let unsendable =
            |error: WireError| CallError::Unsendable { address: self.options.address.clone(), reason: error.to_string() };
        pieces.map_err(unsendable)
    }

    fn next_sequence(&mut self) -> i32 {
        self.sequence = self.sequence.checked_add(1).unwrap_or(1);
        self.sequence
    }

    fn requires_tls(&mut self) -> CallError {
        self.mismatch = Some(Mismatch::RequiresTls);
        CallError::Connect { address: self.options.address.clone(), reason: REQUIRES_TLS.to_owned() }
    }

    /// What the broker is told. A call that was not answered casts doubt on the dialect.
    fn conclude(&mut self, dialect: Dialect, called: Result<Answer, Broken>) -> Result<i32, CallError> {
        if called.is_err() {
            self.memory.doubt(dialect);
        }
        self.mismatch = matches!(called, Ok(Answer::UnknownMethod(_))).then_some(Mismatch::UnknownMethod);
        let address = || self.options.address.clone();
        match called {
            Ok(Answer::Value(value)) => Ok(value),
            Ok(Answer::Exception(text) | Answer::UnknownMethod(text)) => Err(CallError::Exception { address: address(), text }),
            Err(Broken::Ended { error: Some(_), sent, size, replied: false }) if size >= LARGE_CALL => {
                Err(CallError::Reset { address: address(), sent, size })
            }
            Err(Broken::Ended { error, .. }) => Err(CallError::Closed { address: address(), reason: ended(error.as_ref()) }),
            Err(Broken::Rejected(reason)) => Err(CallError::Connect { address: address(), reason }),
            Err(Broken::RequiresTls) => Err(self.requires_tls()),
            Err(Broken::BadReply(reason)) => Err(CallError::BadReply { address: address(), reason }),
        }
    }
}

async fn consume(
    connection: &mut Connection,
    call: Vec<Bytes>,
    sequence: i32,
    written: Option<&AtomicBool>,
) -> Result<Answer, Broken> {
    let message = connection.exchange(call, written).await?;
    reply::read(connection.dialect.protocol, sequence, &message).map_err(Broken::BadReply)
}

/// A call was sent over the connection that had ended: that no other could be made does not undo it.
fn lost(again: CallError, error: Option<&io::Error>) -> CallError {
    match again {
        CallError::Connect { address, reason: connect } => CallError::Lost { address, reason: ended(error), connect },
        other => other,
    }
}

fn ended(error: Option<&io::Error>) -> String {
    error.map_or_else(|| "end of stream".to_owned(), io::Error::to_string)
}

struct Name(Dialect);

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.0.transport, self.0.protocol) {
            (Transport::Buffered, Protocol::Binary) => "buffered binary",
            (Transport::Framed, Protocol::Binary) => "framed binary",
            (Transport::Buffered, Protocol::Compact) => "buffered compact",
            (Transport::Framed, Protocol::Compact) => "framed compact",
        })
    }
}
