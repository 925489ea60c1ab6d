//! The names of lanes.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use hqueue_protocol::key::KEY_HEADER;
use hqueue_protocol::stored::StoredMessage;
use siphasher::sip128::SipHasher13;

/// A hash of the lane's key or, for a lane without a key, a serial number.
pub type LaneId = u128;

pub type LaneMap<V> = HashMap<LaneId, V, BuildHasherDefault<Prehashed>>;

#[derive(Default)]
pub struct Prehashed(u64);

impl Hasher for Prehashed {
    fn finish(&self) -> u64 {
        // Hash tables use the top bits, which are the same in all serial numbers.
        self.0.wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }

    fn write(&mut self, bytes: &[u8]) {
        let (words, _) = bytes.as_chunks();
        self.0 = words.iter().fold(self.0, |hash, word| hash ^ u64::from_ne_bytes(*word));
    }
}

/// Messages without the header share the empty key.
pub fn key_of<'a>(message: &StoredMessage<'a>) -> &'a [u8] {
    message.header(KEY_HEADER).unwrap_or_default()
}

#[derive(Clone, Copy, Debug, serde::Serialize, serde::Deserialize)]
pub struct Naming {
    /// The key of the hash. Producers do not know it, so they cannot choose a key that shares another's lane.
    secret: (u64, u64),
    /// Rises when messages have to be sorted into lanes again, which gives every key a new lane.
    pub generation: u32,
    serial: u64,
}

impl Naming {
    pub fn new(random: &mut fastrand::Rng) -> Self {
        Self { secret: (random.u64(..), random.u64(..)), generation: 0, serial: 0 }
    }

    pub fn of_key(self, key: &[u8]) -> LaneId {
        SipHasher13::new_with_keys(self.secret.0, self.secret.1 ^ u64::from(self.generation)).hash(key).as_u128()
    }

    pub(super) fn next_serial(&mut self) -> LaneId {
        self.serial += 1;
        self.serial.into()
    }
}
