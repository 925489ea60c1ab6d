//! Writes a large group in steps, so that the disk works on one step while the next is copied into the page cache.

use std::io::{self, IoSlice};

use crate::disk::{DiskFile, write_all_at};

/// Steps end at multiples of `step` in the file, so no page is modified during its writeback. The caller syncs afterwards.
pub(super) fn write_streaming(file: &dyn DiskFile, slices: &[IoSlice<'_>], offset: u64, step: u64) -> io::Result<()> {
    let (mut parts, mut range) = (Vec::new(), offset..offset);
    for mut rest in slices.iter().map(|slice| &**slice) {
        while !rest.is_empty() {
            if !range.is_empty() && range.end.is_multiple_of(step) {
                write_all_at(file, &mut parts, range.start)?;
                file.start_writeback(range.clone());
                parts.clear();
                range.start = range.end;
            }
            let room = usize::try_from(step - range.end % step).unwrap_or(usize::MAX);
            let part;
            (part, rest) = rest.split_at(room.min(rest.len()));
            parts.push(IoSlice::new(part));
            range.end += part.len() as u64;
        }
    }
    write_all_at(file, &mut parts, range.start)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, RealDisk};

    #[test]
    fn the_file_is_the_same_wherever_the_steps_end() {
        let dir = tempfile::tempdir().unwrap();
        let slices = ["abc", "", "d", "efghijklmnop", ""].map(|text| IoSlice::new(text.as_bytes()));
        for (offset, step) in (0..5).flat_map(|offset| [1, 2, 3, 4, 16, 100].map(|step| (offset, step))) {
            let path = dir.path().join(format!("{offset}-{step}"));
            write_streaming(&*RealDisk.create(&path).unwrap(), &slices, offset as u64, step).unwrap();
            assert_eq!(std::fs::read_to_string(path).unwrap(), "\0".repeat(offset) + "abcdefghijklmnop", "step {step}");
        }
    }
}
