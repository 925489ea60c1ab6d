//! What the system keeps in memory of what was read. Somebody who reads old messages would fill all of the machine's memory with
//! them, page by fresh page, and fresh pages cost several times what those do that were in use just before. So only the last stretch
//! stays, for others who read the same a little later.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::disk::DiskFile;

/// So much stays, of all files together. Bytes.
const KEPT: u64 = 256 << 20;
/// Shorter reads are not worth a note. Bytes.
const SHORT: u64 = 64 << 10;

/// What was read last. It keeps no file open.
#[derive(Debug, Default)]
pub(super) struct ReadBehind(Mutex<Kept>);

#[derive(Debug, Default)]
struct Kept {
    stretches: VecDeque<(Weak<dyn DiskFile>, Range<u64>)>,
    bytes: u64,
}

impl ReadBehind {
    /// These bytes of a file were read; what was read long before is let go of.
    pub(super) fn note(&self, file: &Arc<dyn DiskFile>, read: Range<u64>) {
        if read.end - read.start < SHORT {
            return;
        }
        for (file, stretch) in self.push(file, read) {
            if let Some(file) = file.upgrade() {
                file.let_go(stretch);
            }
        }
    }

    fn push(&self, file: &Arc<dyn DiskFile>, read: Range<u64>) -> Vec<(Weak<dyn DiskFile>, Range<u64>)> {
        let mut kept = self.0.lock();
        kept.bytes += read.end - read.start;
        kept.stretches.push_back((Arc::downgrade(file), read));
        let mut gone = Vec::new();
        while kept.bytes > KEPT
            && let Some((file, stretch)) = kept.stretches.pop_front()
        {
            kept.bytes -= stretch.end - stretch.start;
            gone.push((file, stretch));
        }
        gone
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::disk::{Disk, SimulatedDisk};

    #[test]
    fn the_last_stretch_stays() {
        const MIB: u64 = 1 << 20;
        let disk = SimulatedDisk::new();
        let file = disk.create(Path::new("/file")).unwrap();
        let behind = ReadBehind::default();
        for n in 0..256 {
            assert!(behind.push(&file, n * MIB..(n + 1) * MIB).is_empty());
        }
        let gone: Vec<_> = behind.push(&file, 0..2 * MIB).into_iter().map(|(_, stretch)| stretch).collect();
        assert_eq!(gone, [0..MIB, MIB..2 * MIB]);
        drop(file);
        assert!(behind.push(&disk.open(Path::new("/file")).unwrap(), 0..MIB)[0].0.upgrade().is_none(), "it keeps no file open");
    }
}
