//! How a put is deduplicated.
//!
//! A retry is usually a new span, so tracing headers are not part of a put's content. A stored receipt may have one of two other hashes:
//! that of all headers, or of all but `traceparent` and `tracestate`. A repeat matches any of the three.

use hqueue_protocol::stored::{PublishOptions, PutBatch, is_tracing_header};
use hqueue_protocol::wire::WireError;
use hqueue_storage::dedup::{Identity, Tag};
use hqueue_storage::delayed::PutKey;
use hqueue_storage::expiry::GuardedTime;

use crate::api::RequestContext;
use crate::catalog::Queue;
use crate::refusal::Refusal;

#[derive(Default)]
pub(super) struct Tags {
    pub(super) tag: Option<Tag>,
    /// For a put with tracing headers, the two hashes of its content that the tag does not have.
    pub(super) other_contents: Option<[u64; 2]>,
}

impl Tags {
    pub(super) fn of(
        context: RequestContext,
        queue: &Queue,
        batch: &PutBatch,
        options: &PublishOptions,
    ) -> Result<Self, Refusal> {
        let Some(hash) = options.identity() else { return Ok(Self::default()) };
        if options.producer_id.is_some() {
            let tag = Tag::producer(hash, options.sequence.unsigned_abs(), options.pipelined);
            return Ok(Self { tag: Some(tag), other_contents: None });
        }
        let (content, other_contents) = content_hashes(batch, options).map_err(Refusal::failed)?;
        let mut tag = Tag::key(hash, content, queue.dedup_window_ms());
        tag.lookup_only = options.lookup_only;
        tag.client = context.principal().and_then(|_| context.tenant(b"").short_id());
        Ok(Self { tag: Some(tag), other_contents })
    }

    /// The idempotency key in the form that a delayed put needs.
    pub(super) fn put_key(&self, now: &GuardedTime) -> Option<PutKey> {
        let Tag { identity: Identity::Key { hash, content }, window_ms, .. } = self.tag? else { return None };
        let key = PutKey::new(u128::from_be_bytes(hash), content, now.latest_ms.saturating_add(window_ms));
        Some(self.other_contents.map_or(key, |others| key.also_matching(others)))
    }
}

/// Returns the hash to store, and the others that a repeat matches.
fn content_hashes(batch: &PutBatch, options: &PublishOptions) -> Result<(u64, Option<[u64; 2]>), WireError> {
    let mut is_traced = false;
    let current = options.content_hash_of(batch, |name| {
        let is_tracing = is_tracing_header(name);
        is_traced |= is_tracing;
        !is_tracing
    })?;
    if !is_traced {
        return Ok((current, None));
    }
    let without_w3c = options.content_hash_of(batch, |name| !matches!(name, "traceparent" | "tracestate"))?;
    Ok((current, Some([without_w3c, options.content_hash(batch)?])))
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::stored::Headers;

    use super::*;

    #[test]
    fn a_repeat_matches_each_stored_form_of_the_hash() {
        let options = PublishOptions::default();
        let batch = |headers: Headers<'_>| {
            let mut batch = PutBatch::default();
            batch.push_with(b"t", b"v", headers, &[]);
            batch
        };
        let headers: Headers<'_> = &[("tenant", b"1"), ("Sentry-Trace", b"2"), ("traceparent", b"3")];
        let [current, without_w3c, all] = [1, 2, 3].map(|count| options.content_hash(&batch(&headers[..count])).unwrap());
        assert_eq!(content_hashes(&batch(headers), &options).unwrap(), (current, Some([without_w3c, all])));
    }
}
