//! A set of hashed ordering keys.

use std::collections::HashSet;
use std::hash::{BuildHasherDefault, Hasher};

pub type KeySet = HashSet<u64, BuildHasherDefault<Prehashed>>;

/// Keys are hashed once, when they are read.
#[derive(Default)]
pub struct Prehashed(u64);

impl Hasher for Prehashed {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.first_chunk().copied().map_or(0, u64::from_ne_bytes);
    }
}
