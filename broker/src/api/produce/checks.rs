//! What every put goes through after decoding, whichever call or protocol it came in.

use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::limits::MAX_PUBLISH_REQUESTS;
use hqueue_protocol::stored::{PublishOptions, PublishPart, PutBatch};

use super::select::{Selection, Selector, common_key};
use crate::memory::limit::check_headers;
use crate::refusal::Refusal;

/// Memory is reserved by the size of a request, so copying its key into each message may multiply that size only this much.
const MAX_KEY_GROWTH: usize = 4;
/// Copies of keys up to this size do no harm, however small the messages are.
const FREE_KEY_BYTES: usize = 1 << 20;

/// A request that is valid, and has its partition.
pub(super) struct CheckedPut {
    pub(super) selection: Selection,
    pub(super) selector: Option<Selector>,
    pub(super) batch: PutBatch,
    pub(super) options: PublishOptions,
}

/// Validates one request of a call that has passed [`check_call`].
pub(super) fn check_put(part: PublishPart, selection: Selection) -> Result<CheckedPut, Refusal> {
    let PublishPart { partition, mut options, batch, .. } = part;
    let mut batch = batch?;
    if selection.has_mixed_keys {
        return Err(Refusal::invalid(
            "a put goes to one partition, but its messages have different hq-key headers, so they could lose their order: send one \
             put per key, for which publishMany, the HTTP route /batch and an SDK's producer need only one call",
        ));
    }
    if options.naming.is_some() && options.key.is_none() {
        options.key = common_key(&batch).map(<[u8]>::to_vec);
    }
    options.check(partition).map_err(Refusal::invalid)?;
    if let Some(key) = &options.key {
        batch.set_key(key)?;
    }
    let mut selector = None;
    match &mut options.naming {
        Some(_) if batch.count() == 0 => return Err(Refusal::invalid("a named put needs at least one message")),
        Some(naming) => naming.partitions = naming.partitions.or(selection.among),
        None => {
            // The partition is selected, so the owner needs only the header.
            let key = options.key.take();
            selector = selection.among.is_some().then_some(Selector { key });
            options.partitions = selection.among.or(options.partitions);
        }
    }
    check_headers(batch.most_headers())?;
    Ok(CheckedPut { selection, selector, batch, options })
}

/// Applies the limits of a whole call.
pub(super) fn check_call(parts: &[PublishPart]) -> Result<(), Refusal> {
    if parts.len() > MAX_PUBLISH_REQUESTS {
        return Err(Refusal::new(TErrorCode::TOO_LARGE, format!("a call can have at most {MAX_PUBLISH_REQUESTS} requests")));
    }
    let mut message_bytes = 0;
    let mut copies = 0_usize;
    for (batch, key) in parts.iter().filter_map(|part| Some((part.batch.as_ref().ok()?, &part.options.key))) {
        message_bytes += batch.byte_len();
        if let Some(key) = key.as_ref().filter(|_| batch.count() > 1) {
            copies = copies.saturating_add(batch.count().saturating_mul(key.len()));
        }
    }
    let limit = message_bytes.saturating_mul(MAX_KEY_GROWTH).max(FREE_KEY_BYTES);
    if copies > limit {
        let advice = "use shorter keys or smaller batches";
        let message =
            format!("the copies of a key in its messages take {copies} bytes in this call, and the limit is {limit}; {advice}");
        return Err(Refusal::new(TErrorCode::TOO_LARGE, message));
    }
    Ok(())
}
