//! The files that are deleted when messages need their space.

use std::cmp::Reverse;
use std::path::Path;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::disk::Disk;

/// A queue's history.
pub(crate) trait Expendable: Send + Sync {
    fn dir(&self) -> &Path;

    fn bytes(&self) -> u64;

    /// Deletes one file without waiting for a write. Returns false if that is not possible.
    fn release_oldest(&self) -> bool;
}

#[derive(Debug, Default)]
pub(crate) struct ExpendableSpace(Mutex<Vec<Weak<dyn Expendable>>>);

impl ExpendableSpace {
    pub(crate) fn register(&self, user: &Arc<impl Expendable + 'static>) {
        let mut users = self.0.lock();
        users.retain(|user| user.strong_count() > 0);
        users.push(Arc::downgrade(user) as _);
    }

    /// Deletes a file of the largest user on the volume of `dir`. Returns false if nothing is left.
    pub(crate) fn release(&self, disk: &dyn Disk, dir: &Path) -> bool {
        let mut users: Vec<_> = self.0.lock().iter().filter_map(Weak::upgrade).collect();
        users.retain(|user| user.bytes() > 0);
        users.sort_by_cached_key(|user| Reverse(user.bytes()));
        users.iter().any(|user| disk.is_same_volume(user.dir(), dir) && user.release_oldest())
    }
}
