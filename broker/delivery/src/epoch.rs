//! Says which of the results that workers remember still count.

/// A value that every push to a worker carries, and that the checkpoint stores. Only the results of the stored epoch count.
///
/// Within an epoch, a key never goes backwards. Before finished messages may run again, the epoch therefore changes. Otherwise the old
/// result of a later job could skip its repeat, and leave the key with the effect of an earlier one.
///
/// The upper half is the *lineage*. It changes only if earlier results are wrong in themselves, as after a seek.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Epoch(u64);

impl Epoch {
    pub const fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    pub const fn to_bits(self) -> u64 {
        self.0
    }

    /// The first epoch of a new lineage. It is never 0.
    pub(crate) fn random(random: &mut fastrand::Rng) -> Self {
        Self(random.u64(1 << 32..))
    }

    /// The next one is random too, because a counter would repeat after the store has lost commits.
    pub(crate) fn next(self, random: &mut fastrand::Rng) -> Self {
        Self(self.0 ^ u64::from(random.u32(1..)))
    }

    pub(crate) const fn lineage(self) -> u32 {
        (self.0 >> 32) as u32
    }

    pub const fn has_lineage_of(self, other: Self) -> bool {
        self.lineage() == other.lineage()
    }
}
