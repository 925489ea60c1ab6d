//! Checks of a reply in the binary protocol. **Unstable**: they are public only for HQueue's own crates.

use super::{MessageHeader, MessageType, WireError, binary};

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

/// The text of a `TApplicationException`.
pub fn exception_text(body: &[u8]) -> Result<String, WireError> {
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
    Ok(match (kind, text.is_empty()) {
        (1, true) => "unknown method".to_owned(),
        (kind, true) => format!("kind {kind}, without a message"),
        (_, false) => text,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_have_a_text() {
        assert_eq!(exception_text(b"\x0b\0\x01\0\0\0\x02no\x08\0\x02\0\0\0\x01\0"), Ok("no".to_owned()));
        assert_eq!(exception_text(b"\x08\0\x02\0\0\0\x01\0"), Ok("unknown method".to_owned()));
        assert_eq!(exception_text(b"\x0b"), Err(WireError::Truncated));
    }
}
