//! The values of a put without any wrapping, for clients that wrap them themselves.

use std::collections::VecDeque;

use bytes::Bytes;

use super::orders::order;
use super::stamp::{STAMP_BYTES, Stamp};
use super::template::PutShape;

/// Values that are made once and stamped anew each time they are sent, as [`super::PutTemplate`] does for whole frames.
#[derive(Clone, Debug)]
pub struct BareValues {
    bytes: Vec<u8>,
    value_bytes: usize,
    /// The values of the following puts, if they differ.
    upcoming: VecDeque<Vec<u8>>,
}

impl BareValues {
    #[must_use]
    pub fn new(shape: PutShape) -> Self {
        let value_bytes = shape.value_bytes.max(STAMP_BYTES);
        let bytes = std::iter::repeat_with(|| fastrand::u8(..)).take(shape.messages * value_bytes).collect();
        Self { bytes, value_bytes, upcoming: VecDeque::new() }
    }

    /// Orders in JSON. They repeat only after 101 puts, so that a side gains nothing from compressing several puts together.
    pub(crate) fn orders(shape: PutShape, seed: u64) -> Self {
        let (mut random, value_bytes) = (fastrand::Rng::with_seed(seed), shape.value_bytes.max(STAMP_BYTES));
        let mut value = || [vec![0; STAMP_BYTES], order(&mut random, value_bytes - STAMP_BYTES)].concat();
        let mut put = || (0..shape.messages).flat_map(|_| value()).collect::<Vec<_>>();
        Self { bytes: put(), value_bytes, upcoming: std::iter::repeat_with(put).take(100).collect() }
    }

    /// The values of one put, with the stamps of `first` and the numbers behind it.
    pub fn stamped(&mut self, first: Stamp) -> impl ExactSizeIterator<Item = &[u8]> {
        if let Some(next) = self.upcoming.pop_front() {
            self.upcoming.push_back(std::mem::replace(&mut self.bytes, next));
        }
        for (number, value) in (first.number..).zip(self.bytes.chunks_mut(self.value_bytes)) {
            if let Some(head) = value.first_chunk_mut::<STAMP_BYTES>() {
                *head = Stamp { number, ..first }.to_bytes();
            }
        }
        self.bytes.chunks(self.value_bytes)
    }

    /// The same for clients that take owned values: slices of one copy.
    pub fn stamped_shared(&mut self, first: Stamp) -> impl ExactSizeIterator<Item = Bytes> + use<> {
        let count = self.stamped(first).len();
        let (mut all, length) = (Bytes::copy_from_slice(&self.bytes), self.value_bytes);
        (0..count).map(move |_| all.split_to(length))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_carries_its_own_number() {
        let mut values = BareValues::new(PutShape { messages: 3, value_bytes: 40 });
        let first = Stamp { producer: 1, partition: 6, number: 10, sent_ns: 2 };
        let stamps: Vec<_> = values.stamped(first).map(|value| (value.len(), Stamp::read(value).unwrap())).collect();
        assert_eq!(stamps, (10..13).map(|number| (40, Stamp { number, ..first })).collect::<Vec<_>>());
    }
}
