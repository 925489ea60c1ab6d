//! Checks of a reply in the binary protocol.

use super::{MessageHeader, MessageType, WireError, binary};

/// The [kind](Exception::kind) of the exception that answers a method that the server does not have.
pub const UNKNOWN_METHOD: i32 = 1;

/// A `TApplicationException`.
#[derive(Debug, PartialEq, Eq)]
pub struct Exception {
    /// The field `type`.
    pub kind: i32,
    /// Its message, or a description of its kind if it has none.
    pub text: String,
}

/// Checks that `reply` answers this call. An exception may name any method.
pub fn check(reply: &MessageHeader<'_>, method: &str, sequence: i32) -> Result<(), String> {
    if reply.sequence != sequence {
        return Err(format!("received the reply to call {} instead of {sequence}", reply.sequence));
    }
    if reply.message_type == MessageType::Reply && reply.method != method.as_bytes() {
        return Err(format!("wrong method name {:?} in the reply to {method}", String::from_utf8_lossy(reply.method)));
    }
    Ok(())
}

/// Reads the body of a reply whose type is [`MessageType::Exception`].
pub fn read_exception(body: &[u8]) -> Result<Exception, WireError> {
    let (mut at, mut text, mut kind) = (0, String::new(), 0);
    loop {
        match binary::read_u8(body, &mut at)? {
            0 => break,
            ttype => match (ttype, binary::read_i16(body, &mut at)?) {
                (11, 1) => text = String::from_utf8_lossy(binary::read_bytes(body, &mut at)?).into_owned(),
                (8, 2) => kind = binary::read_i32(body, &mut at)?,
                _ => binary::skip(body, &mut at, ttype, 1)?,
            },
        }
    }
    let text = match (kind, text.is_empty()) {
        (UNKNOWN_METHOD, true) => "unknown method".to_owned(),
        (kind, true) => format!("kind {kind}, without a message"),
        (_, false) => text,
    };
    Ok(Exception { kind, text })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_have_a_kind_and_a_text() {
        let exception = |kind, text: &str| Ok(Exception { kind, text: text.to_owned() });
        assert_eq!(read_exception(b"\x0b\0\x01\0\0\0\x02no\x08\0\x02\0\0\0\x06\0"), exception(6, "no"));
        assert_eq!(read_exception(b"\x08\0\x02\0\0\0\x01\0"), exception(UNKNOWN_METHOD, "unknown method"));
        assert_eq!(read_exception(b"\x0b"), Err(WireError::Truncated));
    }
}
