//! Reads replies of `consumeMessages`. Whoever sends them is not trusted.

use crate::rpc::{ConsumeMessages, Method};
use crate::text::start_and_end;
use crate::wire::binary::Binary;
use crate::wire::compact::Compact;
use crate::wire::reply::UNKNOWN_METHOD;
use crate::wire::{Encoding, Kind, MessageType, Protocol, WireError, header, skip};

/// So much of the start of an exception's text is kept, in characters.
const MAX_TEXT: usize = 400;

/// What an endpoint answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Value(i32),
    /// Anything but a value, in words.
    Exception(String),
    UnknownMethod(String),
}

/// Reads the reply to the call with this sequence id.
pub(super) fn read(protocol: Protocol, sequence: i32, message: &[u8]) -> Result<Answer, String> {
    let (header, end) = header::read(protocol, message).map_err(|error| error.to_string())?;
    if header.sequence != sequence {
        return Err(format!("the sequence id is {} instead of {sequence}", header.sequence));
    }
    let body = message.get(end..).unwrap_or_default();
    let fields = match protocol {
        Protocol::Binary => Fields::read::<Binary>(body),
        Protocol::Compact => Fields::read::<Compact>(body),
    };
    let fields = fields.map_err(|error| error.to_string())?;
    match header.message_type {
        MessageType::Reply if header.method != ConsumeMessages::NAME.as_bytes() => {
            Err(format!("wrong method name {:?}", String::from_utf8_lossy(header.method)))
        }
        MessageType::Reply => Ok(fields.into_result()),
        MessageType::Exception if fields.kind == Some(UNKNOWN_METHOD) => Ok(Answer::UnknownMethod(fields.into_exception())),
        MessageType::Exception => Ok(Answer::Exception(fields.into_exception())),
        MessageType::Call | MessageType::Oneway => Err("received a call instead of a reply".to_owned()),
    }
}

/// What matters of a reply's struct: a result has its value in field 0, a `TApplicationException` is `{ 1: string message, 2: i32 type }`.
#[derive(Default)]
struct Fields {
    value: Option<i32>,
    text: Option<String>,
    kind: Option<i32>,
    /// The first field that is none of these.
    other: Option<i16>,
}

impl Fields {
    fn read<E: Encoding>(bytes: &[u8]) -> Result<Self, WireError> {
        let mut fields = Self::default();
        let (mut at, mut last) = (0, 0);
        while let Some(field) = E::field(bytes, &mut at, last)? {
            last = field.id;
            match (field.id, field.kind) {
                (0, Kind::I32) => fields.value = Some(read_i32::<E>(bytes, &mut at)?),
                (1, Kind::String) => fields.text = Some(shorten(E::string(bytes, &mut at)?)),
                (2, Kind::I32) => fields.kind = Some(read_i32::<E>(bytes, &mut at)?),
                (id, kind) => {
                    fields.other.get_or_insert(id);
                    if field.inline.is_none() {
                        skip::<E>(bytes, &mut at, kind, 1)?;
                    }
                }
            }
        }
        Ok(fields)
    }

    fn into_result(self) -> Answer {
        match (self.value, self.other) {
            (Some(value), _) => Answer::Value(value),
            (None, Some(field)) => Answer::Exception(format!("the result has no number, but a field {field}")),
            (None, None) => Answer::Exception("the result has no number".to_owned()),
        }
    }

    fn into_exception(self) -> String {
        let kind = match self.kind {
            Some(UNKNOWN_METHOD) => "unknown method",
            Some(2) => "invalid message type",
            Some(3) => "wrong method name",
            Some(4) => "bad sequence id",
            Some(5) => "missing result",
            Some(6) => "internal error",
            Some(7) => "protocol error",
            _ => "unknown",
        };
        match self.text {
            Some(text) if !text.is_empty() => format!("{text} ({kind})"),
            _ => kind.to_owned(),
        }
    }
}

fn read_i32<E: Encoding>(bytes: &[u8], at: &mut usize) -> Result<i32, WireError> {
    E::number(bytes, at, Kind::I32).and_then(|number| i32::try_from(number).map_err(|_| WireError::LongNumber))
}

fn shorten(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    start_and_end(&text, text.chars().take(MAX_TEXT).map(char::len_utf8).sum()).into_owned()
}
