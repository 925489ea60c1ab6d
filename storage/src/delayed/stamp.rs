//! The header that identifies a delayed message in its partition. It shows how far an interrupted release got.

use std::collections::HashSet;

use hqueue_protocol::stored::{PREFIX_LEN, PutBatch};
use hqueue_protocol::wire::binary::{Binary, read_bytes};
use hqueue_protocol::wire::{Encode, Encoding, Kind, WireError, skip};

use super::handle::Handle;
use super::rows::Intent;
use crate::store::{Cursor, QueueStore, StoreError};

/// Its value is `HANDLE.N`, where N counts the messages of the put from 0.
pub const HEADER: &str = "hq-delayed";

const HEADERS_FIELD: i16 = 5;
const READ_BYTES: usize = 1 << 20;

/// The messages of a put in stored form, each with the header.
pub(super) fn stamp(batch: &PutBatch, handle: Handle) -> Result<Vec<u8>, WireError> {
    let mut out = Vec::with_capacity(batch.byte_len() + 64 * batch.count());
    for (index, message) in batch.messages().enumerate() {
        write_with_header(&mut out, message?.raw, format!("{handle}.{index}").as_bytes())?;
    }
    Ok(out)
}

fn write_with_header(out: &mut Vec<u8>, message: &[u8], value: &[u8]) -> Result<(), WireError> {
    out.extend_from_slice(message.get(..PREFIX_LEN).ok_or(WireError::Truncated)?);
    let (mut start, mut at, mut headers) = (PREFIX_LEN, PREFIX_LEN, Vec::new());
    while let Some(field) = Binary::field(message, &mut at, 0)? {
        if (field.id, field.kind) == (HEADERS_FIELD, Kind::Map) {
            for _ in 0..Binary::map(message, &mut at)?.2 {
                headers.push((read_bytes(message, &mut at)?, read_bytes(message, &mut at)?));
            }
        } else {
            skip::<Binary>(message, &mut at, field.kind, 1)?;
            out.extend_from_slice(message.get(start..at).ok_or(WireError::Truncated)?);
        }
        start = at;
    }
    // A consumer may delay a message again.
    headers.retain(|(name, _)| *name != HEADER.as_bytes());
    headers.push((HEADER.as_bytes(), value));
    Binary::write_field(out, Kind::Map, HEADERS_FIELD, 0);
    Binary::write_map(out, Kind::String, Kind::String, u32::try_from(headers.len()).unwrap_or(u32::MAX));
    headers.into_iter().flat_map(|(name, value)| [name, value]).for_each(|text| Binary::write_string(out, text));
    Binary::write_end(out);
    Ok(())
}

/// What a partition has received since a release began.
#[derive(Debug)]
pub(super) struct Appended {
    pub(super) stamps: HashSet<Vec<u8>>,
    /// Messages, delayed or not, that can no longer be read.
    pub(super) unreadable: u64,
}

impl Appended {
    pub(super) async fn read(store: &dyn QueueStore, partition: i16, intent: Intent) -> Result<Self, StoreError> {
        let committed = store.committed(partition)?;
        let unreadable = committed.next_number.saturating_sub(intent.next_number);
        let mut found = Self { stamps: HashSet::new(), unreadable };
        let ids = intent.after.successor()..=committed.last.unwrap_or(intent.after);
        let mut cursor = Cursor::at(*ids.start());
        while ids.contains(&cursor.from) {
            let batch = store.read(partition, cursor, READ_BYTES).await?;
            for part in batch.blocks.iter().flat_map(|block| &block.parts) {
                for message in part.messages().map_while(Result::ok).filter(|message| ids.contains(&message.id)) {
                    found.unreadable = found.unreadable.saturating_sub(1);
                    found.stamps.extend(message.header(HEADER).map(<[u8]>::to_vec));
                }
            }
            if batch.at_end {
                break;
            }
            cursor = batch.next;
        }
        Ok(found)
    }
}
