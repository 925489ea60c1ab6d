//! Memory for direct I/O, whose address and length must be multiples of the device's block size.

/// Covers the block size of nearly every device.
const ALIGNMENT: usize = 4096;

/// A buffer of fixed capacity that starts at a page boundary.
pub(crate) struct AlignedBuffer {
    memory: Vec<u8>,
    start: usize,
    capacity: usize,
}

impl std::fmt::Debug for AlignedBuffer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AlignedBuffer({} of {} bytes)", self.len(), self.capacity)
    }
}

impl AlignedBuffer {
    pub(crate) fn new(capacity: usize) -> Self {
        let mut memory = Vec::<u8>::with_capacity(capacity.next_multiple_of(ALIGNMENT) + ALIGNMENT);
        let start = memory.as_ptr().addr().wrapping_neg() % ALIGNMENT;
        memory.resize(start, 0);
        Self { memory, start, capacity }
    }

    pub(crate) fn len(&self) -> usize {
        self.memory.len() - self.start
    }

    pub(crate) fn room(&self) -> usize {
        self.capacity.saturating_sub(self.len())
    }

    /// More than [`room`](Self::room) would move the buffer and lose its alignment.
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        debug_assert!(bytes.len() <= self.room());
        self.memory.extend_from_slice(bytes);
    }

    pub(crate) fn clear(&mut self) {
        self.memory.truncate(self.start);
    }

    pub(crate) fn filled_mut(&mut self) -> &mut [u8] {
        self.memory.get_mut(self.start..).unwrap_or_default()
    }

    /// Appends zeros up to the next page boundary, and returns everything.
    pub(crate) fn padded(&mut self) -> &[u8] {
        self.memory.resize(self.start + self.len().next_multiple_of(ALIGNMENT), 0);
        self.filled_mut()
    }
}
