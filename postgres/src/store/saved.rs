//! The `state` column of `owners`: what the next owner cannot derive from the blocks.
//!
//! ```text
//! id?  last              8  next number     8  bytes     8  latest arrival
//! id?  disordered to     id?  receipts to
//! id?  truncated to      8  number, if present
//! id?  evicted to        8  number and 1  dropped (1) or expired (0), if present
//! then, for each step of expiry:  10  id   8  time
//! ```
//!
//! `id?` is a byte that says whether an id of 10 bytes follows.

use bytes::{Buf, BufMut};
use hqueue_protocol::id::MessageId;
use hqueue_storage::engine::{Evicted, Expired, Summary, Truncated};
use hqueue_storage::store::MissingReason;

use super::columns::{put_id, take_id};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Saved {
    pub(super) summary: Summary,
    /// The receipts of the blocks up to this id are in the table `receipts`.
    pub(super) receipts_to: Option<MessageId>,
}

impl Saved {
    pub(super) fn encode(&self) -> Vec<u8> {
        let (summary, mut out) = (&self.summary, Vec::with_capacity(128));
        put_optional(&mut out, summary.last);
        out.put_u64(summary.next_number);
        out.put_u64(summary.bytes);
        out.put_i64(summary.latest_arrival_ms);
        put_optional(&mut out, summary.disordered_to);
        put_optional(&mut out, self.receipts_to);
        put_optional(&mut out, summary.gone.truncated.map(|truncated| truncated.to));
        if let Some(truncated) = summary.gone.truncated {
            out.put_u64(truncated.number);
        }
        put_optional(&mut out, summary.gone.evicted.map(|evicted| evicted.to));
        if let Some(evicted) = summary.gone.evicted {
            out.put_u64(evicted.number);
            out.put_u8((evicted.why == MissingReason::Dropped).into());
        }
        for step in &summary.gone.expired {
            put_id(&mut out, step.to);
            out.put_i64(step.before_ms);
        }
        out
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let bytes = &mut bytes;
        let mut summary = Summary {
            last: take_optional(bytes).ok()?,
            next_number: bytes.try_get_u64().ok()?,
            bytes: bytes.try_get_u64().ok()?,
            latest_arrival_ms: bytes.try_get_i64().ok()?,
            disordered_to: take_optional(bytes).ok()?,
            ..Summary::default()
        };
        let receipts_to = take_optional(bytes).ok()?;
        if let Some(to) = take_optional(bytes).ok()? {
            summary.gone.truncated = Some(Truncated { to, number: bytes.try_get_u64().ok()? });
        }
        if let Some(to) = take_optional(bytes).ok()? {
            let number = bytes.try_get_u64().ok()?;
            let why = if bytes.try_get_u8().ok()? == 1 { MissingReason::Dropped } else { MissingReason::Expired };
            summary.gone.evicted = Some(Evicted { to, number, why });
        }
        while !bytes.is_empty() {
            summary.gone.expired.push(Expired { to: take_id(bytes)?, before_ms: bytes.try_get_i64().ok()? });
        }
        Some(Self { summary, receipts_to })
    }
}

fn put_optional(out: &mut Vec<u8>, id: Option<MessageId>) {
    out.put_u8(id.is_some().into());
    if let Some(id) = id {
        put_id(out, id);
    }
}

fn take_optional(bytes: &mut &[u8]) -> Result<Option<MessageId>, ()> {
    match bytes.try_get_u8() {
        Ok(0) => Ok(None),
        Ok(1) => take_id(bytes).map(Some).ok_or(()),
        _ => Err(()),
    }
}

#[cfg(test)]
mod tests {
    use hqueue_storage::engine::Gone;

    use super::*;

    #[test]
    fn a_state_is_decoded_whole_or_not_at_all() {
        let id = |ms| MessageId::new(ms, 7);
        let gone = Gone {
            truncated: Some(Truncated { to: id(1), number: 2 }),
            evicted: Some(Evicted { to: id(3), number: 4, why: MissingReason::Dropped }),
            expired: vec![Expired { to: id(5), before_ms: 6 }],
        };
        let (last, disordered_to) = (Some(id(9)), Some(id(8)));
        let summary = Summary { last, next_number: 10, bytes: 11, largest: 0, latest_arrival_ms: 12, disordered_to, gone };
        for saved in [Saved::default(), Saved { summary, receipts_to: Some(id(7)) }] {
            let bytes = saved.encode();
            assert!((0..bytes.len()).all(|length| Saved::decode(&bytes[..length]).as_ref() != Some(&saved)));
            assert_eq!(Saved::decode(&bytes), Some(saved));
        }
    }
}
