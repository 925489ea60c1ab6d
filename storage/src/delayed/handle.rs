//! The identifier of a delayed put.

use std::fmt;
use std::str::FromStr;

/// Identifies a delayed put within its queue. Handles sort by due time, then partition, then put order, and so does their text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Handle {
    pub(super) due_ms: i64,
    pub(super) partition: i16,
    pub(super) sequence: u64,
}

#[derive(Debug, thiserror::Error)]
#[error("invalid handle: expected the 32 hexadecimal digits that the delayed put returned")]
pub struct InvalidHandle;

impl Handle {
    /// Milliseconds since 1970 UTC.
    #[must_use]
    pub const fn due_ms(&self) -> i64 {
        self.due_ms
    }

    #[must_use]
    pub const fn partition(&self) -> i16 {
        self.partition
    }

    /// It rises with each put into the partition.
    #[must_use]
    pub const fn sequence(&self) -> u64 {
        self.sequence
    }

    /// The handle in the value of a released message's [`HEADER`](super::HEADER).
    #[must_use]
    pub fn from_stamp(stamp: &[u8]) -> Option<Self> {
        str::from_utf8(stamp).ok()?.split_once('.')?.0.parse().ok()
    }

    /// A listing after this handle starts with the puts that are due at `due_ms`.
    #[must_use]
    pub fn last_before(due_ms: i64) -> Self {
        Self { due_ms: due_ms.clamp(1, 1 << 47) - 1, partition: i16::MAX, sequence: u64::MAX }
    }

    /// The lowest possible handle of `partition` that sorts after this one.
    pub(super) fn next_in(self, partition: i16) -> Self {
        match self.sequence.checked_add(1) {
            Some(sequence) if partition == self.partition => Self { sequence, ..self },
            _ => Self { due_ms: self.due_ms + i64::from(partition <= self.partition), partition, sequence: 0 },
        }
    }
}

impl fmt::Display for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:012x}{:04x}{:016x}", self.due_ms, self.partition, self.sequence)
    }
}

impl FromStr for Handle {
    type Err = InvalidHandle;

    fn from_str(text: &str) -> Result<Self, InvalidHandle> {
        if text.len() != 32 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(InvalidHandle);
        }
        let (due, rest) = text.split_at(12);
        let (partition, sequence) = rest.split_at(4);
        match (i64::from_str_radix(due, 16), i16::from_str_radix(partition, 16), u64::from_str_radix(sequence, 16)) {
            (Ok(due_ms), Ok(partition), Ok(sequence)) => Ok(Self { due_ms, partition, sequence }),
            _ => Err(InvalidHandle),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn handles() -> impl Strategy<Value = Handle> {
        (14..18i64, 0..3i16, prop_oneof![0..3u64, Just(u64::MAX)]).prop_map(|(due_ms, partition, sequence)| Handle {
            due_ms,
            partition,
            sequence,
        })
    }

    proptest! {
        #[test]
        fn text_and_paging_follow_the_order(a in handles(), b in handles()) {
            prop_assert_eq!(a.to_string().parse::<Handle>().unwrap(), a);
            prop_assert_eq!(a.to_string().cmp(&b.to_string()), a.cmp(&b));
            prop_assert_eq!(b >= a.next_in(b.partition), b > a);
        }
    }

    #[test]
    fn other_text_is_rejected() {
        for text in [String::new(), "0".repeat(31), "f".repeat(32), "é".repeat(16), format!("-{}", "0".repeat(31))] {
            assert!(text.parse::<Handle>().is_err(), "{text}");
        }
    }
}
