//! `put --unique`

use hqueue::{NewMessage, Target};
use hqueue_protocol::unique::{UNIQUE_HEADER, UniqueHash};

/// Adds the message's hash, which also chooses its partition unless it has a key.
pub(super) fn make_unique(target: &Target, mut message: NewMessage) -> (Target, NewMessage) {
    let key = if let Target::Key(key) = target { &**key } else { &[] };
    message.headers.retain(|(name, _)| name != UNIQUE_HEADER);
    let headers = message.headers.iter().map(|(name, value)| (name.as_str(), &**value));
    let hash = UniqueHash::new(&message.topic, key, &message.value, headers);
    (Target::Key(hash.key(key).into()), message.header(UNIQUE_HEADER, hash.to_string()))
}
