//! Answers `consumeMessages`.

use std::sync::Arc;

use hqueue_protocol::rpc::{ConsumeMessages, Method};
use hqueue_protocol::server::{Call, Reply, ReplyFuture, Service, Session};
use hqueue_protocol::wire::binary::Binary;
use hqueue_protocol::wire::{Encoding, Kind, Protocol, skip};
use tokio_util::task::TaskTracker;

use super::sequencer::{DeliveryOrder, Sequencer};
use crate::consume_error::{BatchError, ConsumeError};
use crate::listener::Listeners;
use crate::message::Message;

/// Nothing is consumed, the call comes again.
const FAILED: i32 = -1;
const BUSY: i32 = -2;
const REJECTED: i32 = -3;

/// The subscriber's side of the calls that a broker makes.
#[derive(Debug)]
pub(super) struct SubscriberService {
    shared: Arc<Shared>,
    /// Calls run to their end in tasks of their own: a listener is not dropped half-way because its caller went away.
    calls: TaskTracker,
}

#[derive(Debug)]
struct Shared {
    /// For the log.
    name: String,
    listeners: Listeners,
    sequencer: Sequencer,
}

impl SubscriberService {
    pub(super) fn new(name: String, listeners: Listeners, order: DeliveryOrder, calls: TaskTracker) -> Self {
        Self { shared: Arc::new(Shared { name, listeners, sequencer: Sequencer::new(order) }), calls }
    }
}

impl Service for SubscriberService {
    /// The handshake has already decided who may call.
    fn open(self: Arc<Self>, session: &Session) -> Option<Arc<dyn Service>> {
        session.set_authenticated();
        None
    }

    fn overlaps(&self, _: &[u8]) -> bool {
        false
    }

    fn call(&self, call: Call) -> ReplyFuture {
        if call.method != ConsumeMessages::NAME.as_bytes() {
            return Box::pin(std::future::ready(Reply::UnknownMethod));
        }
        let messages = match read_messages(&call) {
            Ok(messages) => messages,
            Err(reason) => return Box::pin(std::future::ready(Reply::BadArguments(reason))),
        };
        let shared = Arc::clone(&self.shared);
        let consumed = self.calls.spawn(async move { shared.consume(&messages).await });
        Box::pin(async move {
            // It catches the panics of listeners, and is never aborted.
            let result = consumed.await.unwrap_or(FAILED);
            Reply::Result(vec![ConsumeMessages::encode_result(call.protocol, &Ok(result)).into()])
        })
    }
}

/// The messages of a call. None, if the list is absent.
fn read_messages(call: &Call) -> Result<Vec<Message>, String> {
    if call.protocol == Protocol::Compact {
        let args = ConsumeMessages::decode_args(call.protocol, &call.args).map_err(|error| error.to_string())?;
        return Ok(args.messages.into_iter().map(Message::from).collect());
    }
    let (mut messages, mut at) = (Vec::new(), 0);
    let bad = |error: hqueue_protocol::wire::WireError| error.to_string();
    while let Some(field) = Binary::field(&call.args, &mut at, 0).map_err(bad)? {
        match (field.id, field.kind) {
            (1, Kind::List) => messages = Message::read_list(&call.args, &mut at).map_err(bad)?,
            (_, kind) => skip::<Binary>(&call.args, &mut at, kind, 1).map_err(bad)?,
        }
    }
    Ok(messages)
}

impl Shared {
    async fn consume(&self, messages: &[Message]) -> i32 {
        let Some(first) = messages.first() else { return 0 };
        let Err(BatchError { consumed, error }) = self.sequencer.run(messages, self.listeners.consume(messages)).await else {
            return 0;
        };
        if error != ConsumeError::Busy {
            let (id, reason) = (messages.get(consumed).map(|m| m.id.to_string()).unwrap_or_default(), error.to_string());
            tracing::warn!(subscriber = self.name, partition = first.partition, id, reason, "a message was not consumed");
        }
        match error {
            _ if consumed > 0 => i32::try_from(consumed).unwrap_or(FAILED),
            ConsumeError::Failed(_) => FAILED,
            ConsumeError::Busy => BUSY,
            ConsumeError::Rejected(_) => REJECTED,
        }
    }
}
