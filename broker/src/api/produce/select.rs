//! Which partition a put selects.
//!
//! After partitions were added, an idempotent put first looks for an earlier attempt under each former count. It carries the count that it
//! used: the owner waits until it knows that count, and refuses a lower one. So once a lookup has found nothing in a partition, no attempt
//! through a slower broker can be stored there. The slower broker waits for the new count, and [selects again](Selector::select).

use hqueue_protocol::key::{is_invented, partition_of_key};
use hqueue_protocol::stored::{PublishOptions, PublishPart, PutBatch};

use crate::catalog::Queue;
use crate::peer::{Origin, Router};

#[derive(Default)]
pub(super) struct Selection {
    /// `None` if any partition will do.
    pub(super) partition: Option<i16>,
    /// The other partitions that may have an earlier attempt of an idempotent put, or the pending put of a name.
    pub(super) former: Vec<i16>,
    /// For a named or idempotent put, the partition count by which they were chosen.
    pub(super) among: Option<i16>,
    /// The put has to be refused, because its messages have different keys and it names no partition.
    pub(super) has_mixed_keys: bool,
}

/// What an idempotent put keeps if this broker has selected its partition.
pub(super) struct Selector {
    /// The request's key, which is no longer among its options.
    pub(super) key: Option<Vec<u8>>,
}

impl Selector {
    /// Selects by the current partition count.
    pub(super) fn select(&self, router: &Router, queue: &Queue, batch: &PutBatch, options: &PublishOptions) -> Selection {
        let idempotency_key = options.idempotency_key.as_deref().unwrap_or_default();
        let key = self.key.as_deref().or_else(|| common_key(batch)).unwrap_or(idempotency_key);
        select_idempotent(router, queue, key, idempotency_key, self.key.is_some())
    }
}

pub(super) fn select(router: &Router, queue: &Queue, origin: Origin, part: &PublishPart) -> Selection {
    let only = |partition| Selection { partition: Some(partition), ..Selection::default() };
    if let Some(requested) = part.partition {
        return only(requested);
    }
    let options = &part.options;
    if let Some(naming) = &options.naming {
        let key = options.key.as_deref().or_else(|| common_key(part.batch.as_ref().ok()?));
        let places = queue.places_of_name(&naming.name, key.unwrap_or_default());
        return Selection {
            partition: Some(places.home),
            former: places.former,
            among: Some(places.among),
            has_mixed_keys: false,
        };
    }
    // The receipt of a repeatable put is stored in the partition of its key, even if that key is invented.
    let is_repeatable = options.idempotency_key.is_some() || options.producer_id.is_some();
    let selects = |key: &&[u8]| is_repeatable || !is_invented(key);
    // A put that another broker has forwarded without a partition must stay here.
    let batch = part.batch.as_ref().ok().filter(|_| origin == Origin::Client && options.key.is_none());
    let Ok(in_headers) = batch.map_or(Ok(None), |batch| header_key(queue, batch, selects)) else {
        return Selection { has_mixed_keys: true, ..Selection::default() };
    };
    let Some(key) = options.key.as_deref().or(in_headers).filter(selects).or(options.idempotency_key.as_deref()) else {
        return Selection::default();
    };
    match &options.idempotency_key {
        Some(idempotency_key) => select_idempotent(router, queue, key, idempotency_key, options.key.is_some()),
        None => only(partition_of_key(key, queue.partitions().unsigned_abs())),
    }
}

fn select_idempotent(router: &Router, queue: &Queue, key: &[u8], idempotency_key: &[u8], is_request_key: bool) -> Selection {
    let among = |count: i16| partition_of_key(key, count.unsigned_abs());
    let count = queue.partitions();
    let partition = among(count);
    // A receipt that was stored before this start may be in the partition of the idempotency key, whatever the put's key header says.
    let may_be_unrouted = !is_request_key && queue.may_have_keys_from_before(router.started);
    let unrouted = may_be_unrouted.then(|| partition_of_key(idempotency_key, count.unsigned_abs()));
    let former = queue.former_partitions().into_iter().map(among).chain(unrouted).filter(|other| *other != partition);
    Selection { partition: Some(partition), former: former.collect(), among: Some(count), has_mixed_keys: false }
}

/// The key in the messages' headers, unless they have different ones.
pub(super) fn common_key(batch: &PutBatch) -> Option<&[u8]> {
    let mut keys = batch.keys();
    keys.next().filter(|first| keys.all(|key| key == *first))
}

/// The messages of a put have keys that could belong to different partitions.
struct MixedKeys;

/// Like [`common_key`] for the keys that `selects` accepts.
fn header_key<'a>(queue: &Queue, batch: &'a PutBatch, selects: impl Fn(&&[u8]) -> bool) -> Result<Option<&'a [u8]>, MixedKeys> {
    let mut keys = batch.keys().filter(selects);
    let first = keys.next();
    if keys.all(|key| Some(key) == first) {
        return Ok(first);
    }
    if queue.partitions() == 1 || batch.keys().all(is_invented) { Ok(None) } else { Err(MixedKeys) }
}
