//! Checks of a put that need no partition.

use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::limits::MAX_PUBLISH_REQUESTS;
use hqueue_protocol::stored::{PublishOptions, PublishPart, PutRequest, with_key_header};

use crate::cluster::Feature;
use crate::peer::Router;
use crate::refusal::Refusal;

/// A producer's sequence numbers are not checked here: it falls back to plain puts for each owner that lacks them.
pub(super) fn check_supported(router: &Router, options: &PublishOptions) -> Result<(), Refusal> {
    let uses = [(Feature::DELAYED_PUTS, options.is_delayed()), (Feature::IDEMPOTENCY_KEYS, options.idempotency_key.is_some())];
    let mut features = uses.into_iter().filter_map(|(feature, is_used)| is_used.then_some(feature));
    features.try_for_each(|feature| router.placement().require_of_running(feature))
}

/// Validates the options and sets the key header.
pub(super) fn prepare(request: &mut PutRequest<'_>, options: &PublishOptions) -> Result<(), Refusal> {
    options.check(request.partition).map_err(Refusal::invalid)?;
    if let Some(key) = &options.key {
        check_key_copies(request.batch.count(), key.len(), request.batch.byte_len())?;
        request.batch = with_key_header(&request.batch, key)?;
    }
    Ok(())
}

/// Memory is reserved by the size of a request, so copying its key into each message must not multiply that size.
fn check_key_copies(count: usize, length: usize, message_bytes: usize) -> Result<(), Refusal> {
    let limit = key_copy_limit(message_bytes);
    if count > 1 && count.saturating_mul(length) > limit {
        let advice = "use a shorter key or a smaller batch";
        let message = format!("{count} copies of a key of {length} bytes exceed the limit of {limit} bytes; {advice}");
        return Err(Refusal::new(TErrorCode::TOO_LARGE, message));
    }
    Ok(())
}

fn key_copy_limit(message_bytes: usize) -> usize {
    message_bytes.saturating_mul(4).max(1 << 20)
}

/// Applies the limits of a whole call.
pub(super) fn check_call(parts: &[PublishPart]) -> Result<(), Refusal> {
    if parts.len() > MAX_PUBLISH_REQUESTS {
        return Err(Refusal::new(TErrorCode::TOO_LARGE, format!("a call can have at most {MAX_PUBLISH_REQUESTS} requests")));
    }
    let (mut message_bytes, mut copies) = (0, 0_usize);
    for (batch, key) in parts.iter().filter_map(|part| Some((part.batch.as_ref().ok()?, &part.options.key))) {
        message_bytes += batch.byte_len();
        if let Some(key) = key.as_ref().filter(|_| batch.count() > 1) {
            copies = copies.saturating_add(batch.count().saturating_mul(key.len()));
        }
    }
    let limit = key_copy_limit(message_bytes);
    if copies > limit {
        let advice = "use shorter keys or smaller batches";
        let message = format!("the copies of the keys have {copies} bytes, and the limit is {limit}; {advice}");
        return Err(Refusal::new(TErrorCode::TOO_LARGE, message));
    }
    Ok(())
}
