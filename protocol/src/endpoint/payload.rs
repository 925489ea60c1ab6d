//! The messages of one call.

use std::sync::Weak;
use std::sync::atomic::AtomicBool;

use crate::stored::StoredSlice;

#[derive(Clone, Copy, Debug)]
pub(super) enum Payload<'a> {
    Borrowed(&'a [StoredSlice]),
    /// The owner may free the messages once `written` is set.
    Shared {
        slices: &'a Weak<Vec<StoredSlice>>,
        written: &'a AtomicBool,
    },
}

impl<'a> Payload<'a> {
    /// `None` if the messages have been freed.
    pub(super) fn with_slices<R>(self, read: impl FnOnce(&[StoredSlice]) -> R) -> Option<R> {
        match self {
            Self::Borrowed(slices) => Some(read(slices)),
            Self::Shared { slices, .. } => slices.upgrade().map(|slices| read(&slices)),
        }
    }

    pub(super) fn is_empty(self) -> bool {
        self.with_slices(<[StoredSlice]>::is_empty) == Some(true)
    }

    pub(super) const fn written(self) -> Option<&'a AtomicBool> {
        match self {
            Self::Borrowed(_) => None,
            Self::Shared { written, .. } => Some(written),
        }
    }
}
