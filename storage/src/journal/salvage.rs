//! Reads what is intact of a damaged journal, for an owner that can do without some of its records.

use std::io;
use std::path::Path;

use super::format::{
    BLOCK_HEADER_LEN, BlockHeader, FILE_HEADER_LEN, claimed_epoch, decode_file_header, find_block, is_file_header_intact,
    unknown_magic,
};
use super::rewrite::{Snapshot, temporary_name, write_snapshot};
use crate::data_format::{invalid, unsupported};
use crate::disk::Disk;

#[derive(Debug, Default)]
pub(crate) struct Remains<'a> {
    pub(crate) records: Vec<&'a [u8]>,
    /// Whether `records` begins with the first record that was written.
    pub(crate) has_first: bool,
    /// The offsets at which something was skipped.
    pub(crate) damaged: Vec<u64>,
}

impl<'a> Remains<'a> {
    /// Fails if a newer release wrote the file, or if it is too short to be a journal.
    pub(crate) fn of(file: &'a [u8]) -> io::Result<Self> {
        let mut remains = Self::default();
        let epoch = match decode_file_header(file) {
            Ok(epoch) => Some(epoch),
            Err(reason) if file.len() < FILE_HEADER_LEN || is_file_header_intact(file) => {
                return Err(invalid(format!("the journal cannot be read: {reason}")));
            }
            Err(_) => {
                remains.damaged.push(0);
                epoch_of_blocks(file)
            }
        };
        let Some(epoch) = epoch else { return Ok(remains) };
        let mut at = FILE_HEADER_LEN;
        let mut next_number = 0;
        let mut follows_damage = false;
        while let Some(rest @ [_, behind @ ..]) = file.get(at..) {
            if let Some(magic) = unknown_magic(rest, epoch) {
                return Err(unsupported(format_args!("journal block version {magic}")));
            }
            let Some((header, records)) = block(rest, epoch).filter(|(header, _)| header.number >= next_number) else {
                remains.damaged.push(at as u64);
                follows_damage = true;
                at += 1 + find_block(behind, epoch).unwrap_or(behind.len());
                continue;
            };
            if header.number > next_number && !follows_damage {
                remains.damaged.push(at as u64);
            }
            remains.has_first |= header.number == 0 && !records.is_empty();
            remains.records.extend(records);
            follows_damage = false;
            next_number = header.number.saturating_add(1);
            at += BLOCK_HEADER_LEN + header.body_len;
        }
        Ok(remains)
    }
}

/// Durably replaces a journal that is not open, whatever it contains.
pub(crate) fn replace(disk: &dyn Disk, dir: &Path, name: &str, fill: &mut dyn FnMut(&mut Snapshot<'_>)) -> io::Result<()> {
    let path = dir.join(name);
    write_snapshot(disk, &path, fill)?;
    disk.rename(&temporary_name(&path), &path)?;
    disk.sync_dir(dir)
}

fn block(bytes: &[u8], epoch: u64) -> Option<(BlockHeader, Vec<&[u8]>)> {
    let header = BlockHeader::decode(bytes, epoch)?;
    let records = header.records(bytes.get(BLOCK_HEADER_LEN..BLOCK_HEADER_LEN + header.body_len)?)?;
    Some((header, records))
}

/// Trusts only the first and the last block, because a user's message may contain the blocks of another journal.
fn epoch_of_blocks(file: &[u8]) -> Option<u64> {
    (FILE_HEADER_LEN..file.len()).find_map(|at| {
        let rest = file.get(at..)?;
        let epoch = claimed_epoch(rest)?;
        let (header, _) = block(rest, epoch)?;
        (at == FILE_HEADER_LEN || BLOCK_HEADER_LEN + header.body_len == rest.len()).then_some(epoch)
    })
}
