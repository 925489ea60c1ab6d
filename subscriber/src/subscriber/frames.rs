//! The consumer's side of a stream's encoding. Messages share the buffer of their frame.

use bytes::Bytes;
use hqueue_protocol::generated::TPushFailure;
use hqueue_protocol::wire::binary::{self, Binary};
use hqueue_protocol::wire::{Encode, Encoding, Kind, WireError, skip};
use tokio_util::sync::CancellationToken;

use super::sequencer::DeliveryOrder;
use crate::consume_error::{BatchError, ConsumeError};
use crate::delivery::Delivery;
use crate::message::Message;

/// The broker keeps no more.
const MAX_REASON_BYTES: usize = 1024;

/// A `TPush`.
#[derive(Debug)]
pub(super) struct Push {
    pub(super) id: i64,
    pub(super) delivery: Delivery,
    pub(super) order: DeliveryOrder,
    pub(super) messages: Vec<Message>,
    pub(super) bytes: usize,
}

/// A `TBrokerFrame`.
#[derive(Debug, Default)]
pub(super) struct BrokerFrame {
    pub(super) pushes: Vec<Push>,
    pub(super) cancelled: Vec<i64>,
    pub(super) owners: Option<Vec<String>>,
    /// The message of the broker's error.
    pub(super) error: Option<String>,
}

impl BrokerFrame {
    pub(super) fn read(bytes: &Bytes) -> Result<Self, WireError> {
        let (at, mut frame) = (&mut 0, Self::default());
        while let Some(field) = Binary::field(bytes, at, 0)? {
            match (field.id, field.kind) {
                (1, Kind::List) => frame.pushes = read_list(bytes, at, Kind::Struct, read_push)?,
                (2, Kind::List) => frame.cancelled = read_list(bytes, at, Kind::I64, |bytes, at| binary::read_i64(bytes, at))?,
                (3, Kind::List) => frame.owners = Some(read_list(bytes, at, Kind::String, read_text)?),
                (4, Kind::Struct) => frame.error = Some(read_error(bytes, at)?),
                (_, kind) => skip::<Binary>(bytes, at, kind, 1)?,
            }
        }
        Ok(frame)
    }
}

fn read_push(bytes: &Bytes, at: &mut usize) -> Result<Push, WireError> {
    let delivery = Delivery { queue: Bytes::new(), attempt: 1, abandoned: CancellationToken::new(), stopping: None };
    let mut push = Push { id: 0, delivery, order: DeliveryOrder::default(), messages: Vec::new(), bytes: 0 };
    let start = *at;
    while let Some(field) = Binary::field(bytes, at, 0)? {
        match (field.id, field.kind) {
            (1, Kind::I64) => push.id = binary::read_i64(bytes, at)?,
            (2, Kind::String) => push.delivery.queue = bytes.slice_ref(Binary::string(bytes, at)?),
            (4, Kind::I32) => push.delivery.attempt = binary::read_i32(bytes, at)?.unsigned_abs(),
            (5, Kind::String) => push.order = DeliveryOrder::of_option(Binary::string(bytes, at)?),
            (6, Kind::List) => push.messages = Message::read_list(bytes, at)?,
            (_, kind) => skip::<Binary>(bytes, at, kind, 3)?,
        }
    }
    Ok(Push { bytes: *at - start, ..push })
}

fn read_error(bytes: &Bytes, at: &mut usize) -> Result<String, WireError> {
    let mut message = String::new();
    while let Some(field) = Binary::field(bytes, at, 0)? {
        match (field.id, field.kind) {
            (2, Kind::String) => message = read_text(bytes, at)?,
            (_, kind) => skip::<Binary>(bytes, at, kind, 2)?,
        }
    }
    Ok(message)
}

fn read_text(bytes: &Bytes, at: &mut usize) -> Result<String, WireError> {
    Ok(String::from_utf8_lossy(Binary::string(bytes, at)?).into_owned())
}

fn read_list<T>(
    bytes: &Bytes,
    at: &mut usize,
    element: Kind,
    read: fn(&Bytes, &mut usize) -> Result<T, WireError>,
) -> Result<Vec<T>, WireError> {
    match Binary::list(bytes, at)? {
        (kind, 1..) if kind != element => Err(WireError::BadType(kind.binary_code())),
        (_, count) => (0..count).map(|_| read(bytes, at)).collect(),
    }
}

/// A `TConsumerFrame` that is being filled. It has at most one result per push in flight, which keeps it below the broker's limit.
#[derive(Debug, Default)]
pub(super) struct ConsumerFrame {
    results: Vec<u8>,
    count: u32,
    pub(super) detach: bool,
}

impl ConsumerFrame {
    pub(super) const fn is_empty(&self) -> bool {
        self.count == 0 && !self.detach
    }

    pub(super) fn add(&mut self, id: i64, messages: usize, result: &Result<(), BatchError>) {
        let (out, consumed) = (&mut self.results, result.as_ref().map_or_else(|failure| failure.consumed, |()| messages));
        number(out, 1, Kind::I64, id);
        number(out, 2, Kind::I32, i32::try_from(consumed).unwrap_or_default().into());
        if let Err(BatchError { error, .. }) = result {
            let (failure, reason) = match error {
                ConsumeError::Failed(reason) => (TPushFailure::FAILED, reason.as_str()),
                ConsumeError::Busy => (TPushFailure::BUSY, ""),
                ConsumeError::Unavailable(reason) => (TPushFailure::BUSY, reason.as_str()),
                ConsumeError::Rejected(reason) => (TPushFailure::REJECTED, reason.as_str()),
            };
            number(out, 3, Kind::I32, failure.0.into());
            Binary::write_field(out, Kind::String, 4, 0);
            Binary::write_string(out, reason.as_bytes().get(..MAX_REASON_BYTES).unwrap_or(reason.as_bytes()));
        }
        Binary::write_end(out);
        self.count += 1;
    }

    pub(super) fn encode(self) -> Bytes {
        let mut out = Vec::with_capacity(self.results.len() + 16);
        Binary::write_field(&mut out, Kind::List, 1, 0);
        Binary::write_list(&mut out, Kind::Struct, self.count);
        out.extend(self.results);
        if self.detach {
            Binary::write_bool_field(&mut out, true, 2, 1);
        }
        Binary::write_end(&mut out);
        out.into()
    }
}

fn number(out: &mut Vec<u8>, field: i16, kind: Kind, value: i64) {
    Binary::write_field(out, kind, field, 0);
    Binary::write_number(out, kind, value);
}
