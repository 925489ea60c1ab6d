//! The option `unique` of a put, for which the broker does an SDK's part.

use hqueue_protocol::key::KEY_HEADER;
use hqueue_protocol::stored::PublishOptions;
use hqueue_protocol::unique::{UNIQUE_HEADER, UniqueHash};

use super::extract::{Result, invalid_field};
use super::publish::BatchBuilder;
use crate::refusal::Refusal;

/// Returns the messages with their hashes. If the put has no key, `options` gets that of its hash.
pub(super) fn make_unique(
    messages: &BatchBuilder<'_>,
    partition: Option<i16>,
    options: &mut PublishOptions,
) -> Result<BatchBuilder<'static>> {
    if options.naming.is_some() || partition.is_some() {
        return Err(invalid_field("unique", "a unique message cannot have a name or a partition"));
    }
    let given_key = options.key.take();
    let mut copies = messages.for_copies();
    for message in messages.batch.messages() {
        let message = message.map_err(Refusal::failed)?;
        let key = given_key.as_deref().or(message.header(KEY_HEADER)).unwrap_or_default();
        let hash = UniqueHash::new(message.topic, key, message.value, message.headers());
        let key = hash.key(key);
        if *options.key.get_or_insert_with(|| key.clone()) != key {
            return Err(invalid_field("unique", "different messages need one `key`, or a request each"));
        }
        let hash = hash.to_string();
        let others = message.headers().into_iter().filter(|(name, _)| ![UNIQUE_HEADER, KEY_HEADER].contains(name));
        copies.add(message.topic, message.value, others.chain([(UNIQUE_HEADER, hash.as_bytes())]))?;
    }
    Ok(copies)
}
