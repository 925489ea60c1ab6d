//! Abandoned pushes whose listeners are still running. They have left the broker's window, so they are limited here.

use std::sync::Weak;

use parking_lot::Mutex;

const MAX_PUSHES: usize = 64;
const MAX_BYTES: usize = 32 << 20;

/// The size of each push, which its task keeps alive.
#[derive(Debug, Default)]
pub(super) struct Overdue(Mutex<Vec<Weak<usize>>>);

impl Overdue {
    pub(super) fn add(&self, bytes: Weak<usize>) {
        self.0.lock().push(bytes);
    }

    pub(super) fn count(&self) -> usize {
        let mut pushes = self.0.lock();
        pushes.retain(|push| push.strong_count() > 0);
        pushes.len()
    }

    pub(super) fn is_full(&self) -> bool {
        let (mut pushes, mut bytes) = (self.0.lock(), 0);
        pushes.retain(|push| push.upgrade().inspect(|size| bytes += **size).is_some());
        pushes.len() >= MAX_PUSHES || bytes >= MAX_BYTES
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn it_is_full_until_a_listener_returns() {
        for sizes in [vec![1; MAX_PUSHES], vec![MAX_BYTES / 2; 2]] {
            let (overdue, mut running) = (Overdue::default(), sizes.into_iter().map(Arc::new).collect::<Vec<_>>());
            running.iter().for_each(|bytes| overdue.add(Arc::downgrade(bytes)));
            assert!(overdue.is_full());
            running.pop();
            assert!(!overdue.is_full());
        }
    }
}
