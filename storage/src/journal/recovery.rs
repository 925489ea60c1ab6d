//! Reads a journal from its beginning, and tells a torn tail from damage.
//!
//! An append begins only after the previous one is synced. So a power cut can tear only the last block, which was never acknowledged
//! and is discarded. An invalid block that is followed by another was once intact. That is damage, and recovery fails.

use std::path::Path;

use super::JournalError;
use super::format::{BLOCK_HEADER_LEN, BlockHeader, FILE_HEADER_LEN, decode_file_header, find_block, unknown_magic};
use crate::disk::{DiskFile, read_exact_at};

/// Receives the records in order. An error says why a record is invalid.
pub type Replay<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), String>;

/// What is in a journal.
#[derive(Debug)]
pub(super) struct Recovered {
    pub(super) epoch: u64,
    /// Where the next block goes. Any bytes from here on are the torn tail.
    pub(super) end: u64,
    /// The number of the next block.
    pub(super) next_number: u64,
    /// The bytes of the last block.
    pub(super) last_block: Vec<u8>,
    /// Why the bytes after `end` are not a valid block, if there are any.
    pub(super) torn: Option<&'static str>,
}

/// Reads the whole file and hands every record to `replay`.
pub(super) fn recover(file: &dyn DiskFile, path: &Path, replay: Replay<'_>) -> Result<Recovered, JournalError> {
    let len = file.len().map_err(|error| JournalError::io("measuring", path, &error))?;
    let mut reader = Reader { file, path, len, at: 0 };
    let header = reader.take(FILE_HEADER_LEN.min(usize::try_from(len).unwrap_or(usize::MAX)))?;
    let epoch = decode_file_header(&header).map_err(|reason| reader.damaged(0, reason))?;
    let mut found = Recovered { epoch, end: reader.at, next_number: 0, last_block: Vec::new(), torn: None };
    while found.end < len {
        match reader.block(epoch)? {
            Ok((header, block)) => {
                let records = header.records(block.get(BLOCK_HEADER_LEN..).unwrap_or_default());
                let Some(records) = records else {
                    // Only the last block can be torn.
                    if reader.at < len {
                        return Err(reader.damaged(found.end, "the checksum of a block is wrong"));
                    }
                    found.torn = Some("the checksum of the last block is wrong");
                    return Ok(found);
                };
                if header.number != found.next_number {
                    let reason = format!("block {} is missing, found block {}", found.next_number, header.number);
                    return Err(reader.damaged(found.end, reason));
                }
                for record in records {
                    replay(record).map_err(|reason| reader.damaged(found.end, reason))?;
                }
                found.end = reader.at;
                found.next_number += 1;
                found.last_block = block;
            }
            Err(why) => {
                reader.at = found.end;
                let rest = reader.take(usize::try_from(len - found.end).unwrap_or(usize::MAX))?;
                if let Some(magic) = unknown_magic(&rest, epoch) {
                    return Err(
                        reader.damaged(found.end, format!("unsupported block version {magic}, which needs a newer release"))
                    );
                }
                // The search skips offset 0, where a valid header would be that of the torn block itself.
                if let Some(at) = rest.get(1..).and_then(|behind| find_block(behind, epoch)) {
                    let reason = format!("{why}, but a good one follows at byte {}", found.end + at as u64 + 1);
                    return Err(reader.damaged(found.end, reason));
                }
                found.torn = Some(why);
                return Ok(found);
            }
        }
    }
    Ok(found)
}

struct Reader<'a> {
    file: &'a dyn DiskFile,
    path: &'a Path,
    len: u64,
    at: u64,
}

impl Reader<'_> {
    fn take(&mut self, len: usize) -> Result<Vec<u8>, JournalError> {
        let mut bytes = vec![0; len];
        read_exact_at(self.file, &mut bytes, self.at).map_err(|error| JournalError::io("reading", self.path, &error))?;
        self.at += len as u64;
        Ok(bytes)
    }

    /// Reads the next block without checking its body. The inner error says why there is no block.
    fn block(&mut self, epoch: u64) -> Result<Result<(BlockHeader, Vec<u8>), &'static str>, JournalError> {
        let left = self.len - self.at;
        if left < BLOCK_HEADER_LEN as u64 {
            return Ok(Err("there are too few bytes for a block"));
        }
        let mut block = self.take(BLOCK_HEADER_LEN)?;
        let Some(header) = BlockHeader::decode(&block, epoch) else {
            return Ok(Err("the block header is missing"));
        };
        if left < (BLOCK_HEADER_LEN + header.body_len) as u64 {
            return Ok(Err("the file ends within a block"));
        }
        block.append(&mut self.take(header.body_len)?);
        Ok(Ok((header, block)))
    }

    fn damaged(&self, offset: u64, reason: impl Into<String>) -> JournalError {
        JournalError::Damaged { path: self.path.to_owned(), offset, reason: reason.into() }
    }
}
