//! What a queue's compression setting means for each kind of store.

use hqueue_metadata::{Compression, QueueRecord};
use hqueue_protocol::generated::TQueueSpec;
use hqueue_protocol::text::is_keyword;
use hqueue_storage::admin::StoreAdmin;

use crate::api::context::Context;
use crate::refusal::Refusal;

/// The attribute by which the original HQueue selects one of HBase's codecs. The local log uses zstd for all of them.
const ATTRIBUTE: &str = "hbase.hqueue.compression";
const CODECS: [&str; 6] = ["gz", "snappy", "lz4", "zstd", "lzo", "bzip2"];

/// Completes the record of a new queue. The attribute is read only here, so it does not affect a stored queue.
pub(super) fn select(broker: &Context, spec: &TQueueSpec, record: &mut QueueRecord) {
    let names_codec = record.configuration.get(ATTRIBUTE).is_some_and(|name| CODECS.iter().any(|codec| is_keyword(name, codec)));
    if names_codec && spec.compression.as_deref().is_none_or(str::is_empty) && !broker.store.capabilities().is_shared {
        record.set_compression(Compression::Zstd);
    }
}

pub(super) fn check_change(broker: &Context, old: &QueueRecord, new: &QueueRecord) -> Result<(), Refusal> {
    if old.compression() == new.compression() {
        return Ok(());
    }
    let store = broker.store.capabilities();
    if store.is_shared {
        return Err(Refusal::invalid(format!(
            "the compression cannot be altered, because {} compresses its tables itself",
            store.name
        )));
    }
    Ok(())
}

/// The store's notices about settings without effect.
pub(super) fn notices(store: &dyn StoreAdmin, record: &QueueRecord) -> Vec<String> {
    if store.capabilities().is_shared || record.compression() == Compression::None {
        return store.notices(&record.attributes());
    }
    let mut unused = record.attributes();
    let other_codec = unused.remove(ATTRIBUTE).filter(|name| !is_keyword(name, "zstd"));
    let mut notices = store.notices(&unused);
    notices.extend(other_codec.map(|_| format!("{ATTRIBUTE} is kept, but the embedded log compresses with zstd")));
    notices
}
