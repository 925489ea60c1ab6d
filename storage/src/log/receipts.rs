//! The receipts of a log.
//!
//! A receipt is in the header of the block that holds its messages, so both become durable together. Recovery reads only the newest
//! segment. When a segment is sealed, those of its receipts that are still needed are therefore copied to `<epoch>.receipts`: the
//! magic `HQR1`, the receipts, and a CRC32C. Only that file's name is synced; torn contents are rebuilt from the segment.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, IoSlice};
use std::sync::Arc;

use super::folder::{self, receipts_path};
use super::recovery::{Ending, Recovered};
use super::replay::replay;
use super::source::Source;
use super::state::LogState;
use crate::dedup::{Receipt, ReceiptTable};
use crate::disk::{is_no_space, read_file, write_all_at};

const MAGIC: &[u8] = b"HQR1";
const MAX_FILE_BYTES: u64 = 1 << 30;

#[derive(Debug)]
pub(super) struct Receipts {
    log: Arc<LogState>,
    table: ReceiptTable,
    /// The epochs that have a file.
    files: BTreeSet<u64>,
}

impl Receipts {
    pub(super) fn recover(log: Arc<LogState>, recovered: &Recovered) -> io::Result<Self> {
        let files: BTreeSet<_> = folder::list(&*log.shared.disk, &log.dir)?.receipts.into_iter().collect();
        let (mut table, now_ms) = (ReceiptTable::default(), log.shared.clock.now_ms());
        for &epoch in files.iter().chain(recovered.receipts.keys()).collect::<BTreeSet<_>>() {
            let bytes = match recovered.receipts.get(&epoch) {
                Some(replayed) => replayed,
                None => &read_sealed(&log, epoch)?,
            };
            // A segment may have been given up, or replaced by an older copy.
            let is_live = |r: &Receipt| r.expires_ms > now_ms && Some(r.first) <= log.mark(r.partition).committed.last;
            for receipt in bytes.chunks(Receipt::LEN).filter_map(Receipt::decode).filter(is_live) {
                table.insert(Receipt { epoch, ..receipt });
            }
        }
        Ok(Self { log, table, files })
    }

    pub(super) fn table(&mut self) -> &mut ReceiptTable {
        &mut self.table
    }

    /// Saves the receipts of a synced segment that is about to be sealed, and deletes the files that are no longer needed.
    pub(super) fn seal(&mut self, epoch: u64) -> io::Result<()> {
        self.table.sweep(self.log.shared.clock.now_ms());
        let (mut bytes, mut unused) = (MAGIC.to_vec(), self.files.clone());
        for receipt in self.table.iter() {
            if receipt.epoch == epoch {
                receipt.encode(&mut bytes);
            } else {
                unused.remove(&receipt.epoch);
            }
        }
        self.delete(unused)?;
        if bytes.len() == MAGIC.len() {
            return Ok(());
        }
        bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
        let (disk, path) = (&self.log.shared.disk, receipts_path(&self.log.dir, epoch));
        self.files.insert(epoch);
        match disk.create(&path).and_then(|file| write_all_at(&*file, &mut [IoSlice::new(&bytes)], 0)) {
            // Freeing space needs a new segment, so a full disk must not prevent one.
            Err(error) if is_no_space(&error) => tracing::warn!(path = %path.display(), %error, "cannot save idempotency keys"),
            written => written?,
        }
        disk.sync_dir(&self.log.dir)
    }

    /// Forgets everything, after a truncation.
    pub(super) fn clear(&mut self) -> io::Result<()> {
        self.table = ReceiptTable::default();
        if self.files.is_empty() {
            return Ok(());
        }
        self.delete(self.files.clone())?;
        self.log.shared.disk.sync_dir(&self.log.dir)
    }

    fn delete(&mut self, epochs: BTreeSet<u64>) -> io::Result<()> {
        for epoch in epochs {
            match self.log.shared.disk.remove_file(&receipts_path(&self.log.dir, epoch)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => self.files.remove(&epoch),
            };
        }
        Ok(())
    }
}

/// The encoded receipts of a sealed segment.
fn read_sealed(log: &LogState, epoch: u64) -> io::Result<Vec<u8>> {
    let file = read_file(&*log.shared.disk, &receipts_path(&log.dir, epoch), MAX_FILE_BYTES).unwrap_or_default();
    let intact = file.split_last_chunk().filter(|(body, crc)| crc32c::crc32c(body) == u32::from_be_bytes(**crc));
    if let Some(receipts) = intact.and_then(|(body, _)| body.strip_prefix(MAGIC)) {
        return Ok(receipts.to_vec());
    }
    let mut receipts = Vec::new();
    if let Some(segment) = log.segments.get(epoch) {
        let mut source = Source::plain(log.open_segment(&segment)?, segment.end());
        replay(&mut source, &segment.place, segment.data_start, segment.end(), Ending::Clean, |_, header| {
            receipts.extend_from_slice(&header.receipts);
        })?;
    }
    Ok(receipts)
}
