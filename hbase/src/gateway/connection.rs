//! One connection to a gateway, for one call at a time.
//!
//! The transport is Thrift's buffered one, which is what a gateway speaks unless it is told otherwise: only the structure of an answer
//! says where it ends. With the framed one (`-f`), HBase 2.6 takes the whole frame for each split key and attribute of a table that it
//! is to make: lists and maps of bytes are read as views of the frame, and it uses what they are views of.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::dial::Dialer;
use hqueue_protocol::serial::{self, Broken, ReplySize};
use hqueue_protocol::wire::{Dialect, MessageHeader, MessageType, Protocol, Transport, header, reply};

const DIALECT: Dialect = Dialect { transport: Transport::Buffered, protocol: Protocol::Binary };

/// Why a call has no answer on this connection, which is not to be used again, but after an exception.
#[derive(Debug)]
pub(super) enum CallError {
    /// The connection ended, or the answer is none.
    Broken(String),
    /// A `TApplicationException`: the method is unknown, or failed by a fault of the gateway.
    Exception(String),
}

impl From<Broken> for CallError {
    fn from(broken: Broken) -> Self {
        Self::Broken(match broken {
            Broken::Ended { error: Some(error), .. } => error.to_string(),
            Broken::Ended { error: None, .. } => "the gateway closed the connection".to_owned(),
            Broken::BadReply(reason) => format!("invalid reply: {reason}"),
            Broken::Rejected(_) | Broken::RequiresTls => "invalid reply: a TLS alert".to_owned(),
        })
    }
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) inner: serial::Connection,
    sequence: i32,
}

impl Connection {
    pub(super) async fn open(dialer: &Dialer, timeout: Duration, max_reply_bytes: usize) -> io::Result<Self> {
        let (socket, lease) = dialer.connect(timeout).await?;
        let replies = ReplySize { usual: 64 << 10, max: max_reply_bytes };
        Ok(Self { inner: serial::Connection::new(socket.into(), lease, DIALECT, replies), sequence: 0 })
    }

    /// Not safe to drop: the connection is of no use then.
    pub(super) async fn call(&mut self, method: &str, args: Bytes) -> Result<Bytes, CallError> {
        self.sequence = self.sequence.wrapping_add(1);
        let mut head = Vec::with_capacity(64);
        let call = MessageHeader { method: method.as_bytes(), message_type: MessageType::Call, sequence: self.sequence };
        header::write(&mut head, Protocol::Binary, &call);
        let message = self.inner.exchange(vec![head.into(), args], None).await?;
        if self.inner.unread() > 0 {
            return Err(CallError::Broken(format!("{} unexpected bytes after the reply", self.inner.unread())));
        }
        let (found, at) = header::read(Protocol::Binary, &message).map_err(|error| CallError::Broken(error.to_string()))?;
        reply::check(&found, method, self.sequence).map_err(CallError::Broken)?;
        let body = message.slice(at..);
        match found.message_type {
            MessageType::Reply => Ok(body),
            _ => Err(CallError::Exception(reply::read_exception(&body).map_or_else(|error| error.to_string(), |read| read.text))),
        }
    }
}
