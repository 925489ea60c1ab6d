//! Space that is set aside for the small writes that free a full disk.

use std::io::{self, ErrorKind, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Disk, write_all_at};

const PAGE: u64 = 4096;
const CHUNK_BYTES: u64 = 64 << 10;

/// A file without meaningful contents, which is shortened to make room and grown again afterwards. It is best effort: without it, a
/// write on a full disk simply fails.
#[derive(Debug)]
pub struct Reserve {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    bytes: u64,
    /// Whether the file is known to have its full size. Locked while space is lent.
    is_full: Mutex<bool>,
}

impl Reserve {
    /// The file is created by the first [`refill`](Self::refill).
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>, path: PathBuf, bytes: u64) -> Self {
        Self { disk, path, bytes, is_full: Mutex::new(false) }
    }

    /// Grows the file as far as the disk allows. Does no I/O if it has its full size.
    pub fn refill(&self) {
        let mut is_full = self.is_full.lock();
        *is_full = *is_full || self.grow().is_ok();
    }

    /// The space that it can still lend.
    #[must_use]
    pub fn available(&self) -> u64 {
        self.disk.open(&self.path).and_then(|file| file.len()).unwrap_or(0)
    }

    /// Runs a write of about `bytes`. For as long as it fails for lack of space, releases that much and repeats it: another writer may
    /// take the space first. Call [`refill`](Self::refill) once the disk has space again.
    ///
    /// # Errors
    /// The last error of `write`.
    pub fn lend<T, E>(
        &self,
        bytes: u64,
        is_no_space: impl Fn(&E) -> bool,
        mut write: impl FnMut() -> Result<T, E>,
    ) -> Result<T, E> {
        let mut result = write();
        if result.as_ref().is_err_and(&is_no_space) {
            let mut is_full = self.is_full.lock();
            *is_full = false;
            while result.as_ref().is_err_and(&is_no_space) && self.shrink(bytes.next_multiple_of(PAGE) + PAGE).unwrap_or(false) {
                result = write();
            }
        }
        result
    }

    /// Returns false if nothing was left.
    fn shrink(&self, bytes: u64) -> io::Result<bool> {
        let file = self.disk.open(&self.path)?;
        let len = file.len()?;
        file.set_len(len.saturating_sub(bytes))?;
        Ok(len > 0)
    }

    fn grow(&self) -> io::Result<()> {
        let file = match self.disk.open(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => self.disk.create(&self.path)?,
            file => file?,
        };
        let mut len = file.len()?;
        while len < self.bytes {
            let end = (len + CHUNK_BYTES).min(self.bytes);
            // Zeros would take no space on a file system that compresses.
            let noise: Vec<[u8; 8]> = (len / 8..end.div_ceil(8)).map(|n| scramble(n).to_le_bytes()).collect();
            write_all_at(&*file, &mut [IoSlice::new(noise.as_flattened())], len)?;
            len = end;
        }
        Ok(())
    }
}

const fn scramble(n: u64) -> u64 {
    let n = n.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (n ^ (n >> 31)).wrapping_mul(0xbf58_476d_1ce4_e5b9)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::disk::{SimulatedDisk, is_no_space, zeros};

    #[test]
    fn a_write_is_repeated_while_others_take_the_space_until_the_reserve_is_empty() {
        let disk = SimulatedDisk::new();
        let reserve = Reserve::new(Arc::new(disk.clone()), "/reserve".into(), 8 * PAGE);
        let file = disk.create(Path::new("/file")).unwrap();
        for (mut thefts, succeeds) in [(4, true), (5, false), (4, true)] {
            disk.set_free_bytes(None);
            reserve.refill();
            let result = reserve.lend(PAGE, is_no_space, || {
                if thefts > 0 {
                    thefts -= 1;
                    disk.set_free_bytes(Some(0));
                }
                write_all_at(&*file, &mut zeros(PAGE).collect::<Vec<_>>(), file.len()?)
            });
            assert_eq!(result.is_ok(), succeeds);
        }
    }
}
