//! The headers of a delayed message. One identifies it in its partition, and shows how far an interrupted release got.

use std::collections::HashSet;
use std::fmt::Write;

use hqueue_protocol::stored::{DUE_HEADER, NAME_HEADER, PREFIX_LEN, StoredMessage};
use hqueue_protocol::wire::binary::{Binary, read_bytes};
use hqueue_protocol::wire::{Encode, Encoding, Kind, WireError, skip};

use super::entry::Label;
use super::handle::Handle;
use super::put::{MAX_PUT_BYTES, NAMED_HEADER_BYTES};
use super::rows::Intent;
use crate::store::{Cursor, QueueStore, StoreError};

/// Its value is `HANDLE.N`, where N counts the messages of the put from 0.
pub const HEADER: &str = "hq-delayed";

/// A handle, a dot and seven digits.
const STAMP_BYTES: usize = 40;
const HEADERS_FIELD: i16 = 5;
pub(super) const READ_BYTES: usize = 1 << 20;

/// The name of a header, and its new value or `None` to remove it.
type Edit<'a> = (&'static str, Option<&'a [u8]>);

/// The messages of a put in stored form, with their headers. Headers from a previous delay are replaced, because a consumer may
/// delay a message again.
pub(super) fn stamp<'a>(
    messages: impl Iterator<Item = Result<StoredMessage<'a>, WireError>>,
    handle: Handle,
    label: Option<&Label>,
) -> Result<Vec<u8>, WireError> {
    let is_schedule = label.is_some_and(|label| label.timing.is_some());
    let due = is_schedule.then(|| format!("{:.3}", jiff::Timestamp::from_millisecond(handle.due_ms).unwrap_or_default()));
    let mut edits: Vec<Edit<'_>> = Vec::new();
    if let Some(label) = label {
        edits.push((NAME_HEADER, Some(label.name.name().as_bytes())));
        edits.push((DUE_HEADER, due.as_ref().map(String::as_bytes)));
    }
    if is_schedule {
        // All occurrences would otherwise join the trace of the request that declared the schedule.
        edits.extend([("traceparent", None), ("tracestate", None)]);
    }
    let growth = 64 + label.map_or(0, |label| NAMED_HEADER_BYTES + label.name.name().len());
    let mut out = Vec::new();
    let mut stamp = String::with_capacity(STAMP_BYTES);
    for (index, message) in messages.enumerate() {
        let raw = message?.raw;
        out.reserve(raw.len() + growth);
        stamp.clear();
        // Writing to a string cannot fail.
        let _ = write!(stamp, "{handle}.{index}");
        write_with_headers(&mut out, raw, stamp.as_bytes(), &edits)?;
        // The caller rejects such a put, and a long name would let it grow to many times the size of its request.
        if out.len() > MAX_PUT_BYTES && label.is_some() {
            break;
        }
    }
    Ok(out)
}

/// The put that a value of [`HEADER`] names.
pub(super) fn handle_of(stamp: &[u8]) -> Option<Handle> {
    let (handle, _) = std::str::from_utf8(stamp).ok()?.split_once('.')?;
    handle.parse().ok()
}

fn write_with_headers(out: &mut Vec<u8>, message: &[u8], stamp: &[u8], edits: &[Edit<'_>]) -> Result<(), WireError> {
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
    for (edited, value) in edits.iter().copied().chain([(HEADER, Some(stamp))]) {
        headers.retain(|(name, _)| *name != edited.as_bytes());
        headers.extend(value.map(|value| (edited.as_bytes(), value)));
    }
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
