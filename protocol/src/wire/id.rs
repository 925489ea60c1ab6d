//! `TMessageID` on the wire. A push or a put's result has one per message, so their usual layout has a fast path.

use super::binary::{self, Binary, usual_id};
use super::{Encode, Encoding, Kind, WireError, skip};
use crate::id::MessageId;

/// The containers around a field of an id: arguments or result, list, message, id.
const FIELD_DEPTH: usize = 4;

/// Reads a `TMessageID` in the binary protocol. Absent fields are zero.
#[inline]
pub fn read_id(bytes: &[u8], at: &mut usize) -> Result<MessageId, WireError> {
    let Some((id, end)) = usual_id(bytes, *at) else { return read_fields(bytes, at) };
    *at = end;
    Ok(id)
}

#[cold]
fn read_fields(bytes: &[u8], at: &mut usize) -> Result<MessageId, WireError> {
    let mut id = MessageId::MIN;
    while let Some(field) = Binary::field(bytes, at, 0)? {
        match (field.id, field.kind) {
            (1, Kind::I64) => id.timestamp = binary::read_i64(bytes, at)?,
            (2, Kind::I16) => id.sequence = binary::read_i16(bytes, at)?,
            (_, kind) => skip::<Binary>(bytes, at, kind, FIELD_DEPTH)?,
        }
    }
    Ok(id)
}

#[inline]
pub(crate) fn write_id<E: Encode>(out: &mut Vec<u8>, id: MessageId) {
    E::write_field(out, Kind::I64, 1, 0);
    E::write_number(out, Kind::I64, id.timestamp);
    E::write_field(out, Kind::I16, 2, 1);
    E::write_number(out, Kind::I16, id.sequence.into());
    E::write_end(out);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::MAX_DEPTH;

    fn encoded() -> Vec<u8> {
        let mut bytes = Vec::new();
        write_id::<Binary>(&mut bytes, MessageId::new(1_700_000_000_123, 259));
        bytes
    }

    #[test]
    fn the_fast_path_agrees_with_the_general_one_on_any_changed_byte() {
        assert_eq!(usual_id(&encoded(), 0), Some((MessageId::new(1_700_000_000_123, 259), encoded().len())));
        for (index, byte) in (0..encoded().len()).flat_map(|index| (0..=u8::MAX).map(move |byte| (index, byte))) {
            let mut bytes = encoded();
            bytes[index] = byte;
            let (mut fast, mut general) = (0, 0);
            assert_eq!(read_id(&bytes, &mut fast), read_fields(&bytes, &mut general), "{bytes:?}");
            assert_eq!(fast, general, "{bytes:?}");
        }
    }

    #[test]
    fn a_skipped_id_must_be_complete_and_counts_toward_the_depth() {
        let message = [&[0x0c, 0, 1], &encoded()[..], &[0]].concat();
        let end = |bytes: &[u8], outside| {
            let mut at = 0;
            skip::<Binary>(bytes, &mut at, Kind::Struct, outside).map(|()| at)
        };
        assert_eq!(end(&message, MAX_DEPTH - 2), Ok(message.len()));
        assert_eq!(end(&message, MAX_DEPTH - 1), Err(WireError::TooDeep));
        for length in 0..message.len() {
            assert_eq!(end(&message[..length], 0), Err(WireError::Truncated), "{length}");
        }
    }
}
