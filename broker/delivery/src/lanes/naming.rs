//! The names of lanes.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use siphasher::sip128::SipHasher13;

use super::sorting::Subject;

/// An odd number that spreads the bits of another.
const MIXER: u64 = 0x9e37_79b9_7f4a_7c15;

/// A hash of the lane's subject or, for a loose lane, a serial number. In a group, the upper half is the group's number.
pub type LaneId = u128;

/// The lanes of one parallel key or topic, whose calls are counted together. Its number is a hash, and odd for a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Group(u64);

pub type LaneMap<V> = HashMap<LaneId, V, BuildHasherDefault<Prehashed>>;

#[derive(Default)]
pub struct Prehashed(u64);

impl Hasher for Prehashed {
    fn finish(&self) -> u64 {
        // Hash tables use the top bits, which are the same in all serial numbers.
        self.0.wrapping_mul(MIXER)
    }

    fn write(&mut self, bytes: &[u8]) {
        let (words, _) = bytes.as_chunks();
        self.0 = words.iter().fold(self.0, |hash, word| hash ^ u64::from_ne_bytes(*word));
    }
}

impl Group {
    /// The group of a lane that is known to have one.
    pub const fn of(id: LaneId) -> Self {
        Self((id >> u64::BITS) as u64)
    }

    /// The group, if this is the name of its parallel lane.
    pub fn of_parallel(id: LaneId) -> Option<Self> {
        (Self::of(id).lane() == id).then_some(Self::of(id))
    }

    pub const fn number(self) -> u64 {
        self.0
    }

    pub const fn is_key(self) -> bool {
        self.0 & 1 == 1
    }

    /// The name of its parallel lane. Hash tables and the key filter need its halves to look independent.
    pub const fn lane(self) -> LaneId {
        self.member(self.0.wrapping_mul(MIXER).swap_bytes())
    }

    pub const fn member(self, number: u64) -> LaneId {
        (self.0 as LaneId) << u64::BITS | number as LaneId
    }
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

    pub fn of(self, subject: Subject<'_>) -> LaneId {
        // Each kind of subject has its own hash function, so that a key and a topic with the same text stay apart.
        let hash = |kind: u64, text| {
            SipHasher13::new_with_keys(self.secret.0 ^ kind, self.secret.1 ^ u64::from(self.generation)).hash(text)
        };
        let group_of_key = |key| Group(hash(1, key).h1 | 1);
        match subject {
            Subject::OrderedKey(key) => hash(0, key).as_u128(),
            Subject::ParallelKey(key) => group_of_key(key).lane(),
            Subject::Topic(topic) => Group(hash(2, topic).h1 & !1).lane(),
            Subject::Name { name, key: None } => hash(3, name).as_u128(),
            Subject::Name { name, key: Some(key) } => group_of_key(key).member(hash(3, name).h1),
        }
    }

    pub(super) const fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }
}
