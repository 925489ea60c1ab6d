//! The records that share one sync.

use std::io::IoSlice;
use std::sync::Weak;

use uuid::Uuid;

use super::files::Journaled;
use super::record::{self, Destination};
use crate::disk::AlignedBuffer;

#[derive(Debug)]
pub(crate) struct SyncRound {
    tag: u64,
    bytes: AlignedBuffer,
    logs: Vec<(Uuid, Weak<dyn Journaled>)>,
}

impl SyncRound {
    pub(super) fn new(tag: u64, len: usize) -> Self {
        Self { tag, bytes: AlignedBuffer::new(len), logs: Vec::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.logs.is_empty()
    }

    pub(crate) fn room(&self) -> usize {
        self.bytes.room()
    }

    /// Records a write that `log` has made to its segment. Returns false if it does not fit.
    pub(crate) fn add(&mut self, to: Destination<'_>, bytes: &[IoSlice<'_>], log: Weak<dyn Journaled>) -> bool {
        let fits = record::encoded_len(to, bytes) <= self.room();
        if fits {
            record::encode(self.tag, to, bytes, &mut self.bytes);
            self.logs.push((to.uid, log));
        }
        fits
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.logs.clear();
    }

    /// Pads the records to whole pages, so that no write touches a page of an earlier round.
    pub(super) fn finish(&mut self) -> (&[u8], impl Iterator<Item = (Uuid, Weak<dyn Journaled>)>) {
        (self.bytes.padded(), self.logs.drain(..))
    }
}
