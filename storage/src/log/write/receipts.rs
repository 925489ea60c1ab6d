//! The receipts of a log.
//!
//! A receipt is in the header of the block that holds its messages, so both become durable together. Recovery reads only the newest
//! segment. When a segment is sealed, those of its receipts that are still needed are therefore copied to `<epoch>.receipts`: the
//! magic `HQR1`, the receipts, and a CRC32C. Only that file's name is synced; torn contents are rebuilt from the segment.
//!
//! During the grace period after a start, the recovered receipts stay on the disk even if they seem to have expired.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind, IoSlice};
use std::path::Path;
use std::sync::Arc;

use crate::dedup::{Receipt, ReceiptTable};
use crate::disk::{Disk, DiskFile, is_no_space, read_file, write_all_at};
use crate::expiry::{GuardedTime, JUMP_MS};
use crate::log::cache::source::Source;
use crate::log::layout::ending::Ending;
use crate::log::layout::folder::{self, receipts_path};
use crate::log::recover::recovery::Recovered;
use crate::log::recover::replay::replay;
use crate::log::state::LogState;
use crate::store::MissingReason;

const MAGIC: &[u8] = b"HQR1";
const MAX_FILE_BYTES: u64 = 1 << 30;

#[derive(Debug)]
pub(crate) struct Receipts {
    log: Arc<LogState>,
    table: ReceiptTable,
    /// The epochs that have a file.
    files: BTreeSet<u64>,
    grace: Option<Grace>,
}

/// What is needed to load the recovered receipts again, if the clock turns out to have been ahead.
#[derive(Debug)]
struct Grace {
    /// The epochs whose receipts were recovered.
    epochs: BTreeSet<u64>,
    /// The encoded receipts of the replayed segments, which may have no file.
    replayed: BTreeMap<u64, Vec<u8>>,
    /// The table may lack receipts that expire before this time.
    swept_ms: i64,
}

impl Grace {
    fn load(&self, log: &LogState, now: &GuardedTime) -> io::Result<ReceiptTable> {
        let mut table = ReceiptTable::within(&log.shared.budgets().receipts);
        for &epoch in &self.epochs {
            let bytes = match self.replayed.get(&epoch) {
                Some(replayed) => replayed,
                None => &read_sealed(log, epoch)?,
            };
            // A segment may have been given up, or replaced by an older copy.
            let is_live = |r: &Receipt| r.is_needed(now) && Some(r.first) <= log.mark(r.partition).committed.last;
            decode(bytes).filter(is_live).for_each(|receipt| table.insert(Receipt { epoch, ..receipt }));
        }
        Ok(table)
    }
}

impl Receipts {
    pub(crate) fn recover(log: Arc<LogState>, recovered: &Recovered) -> io::Result<Self> {
        delete_truncated(&log, recovered.floor_epoch)?;
        let files: BTreeSet<_> = folder::list(&*log.shared.data.disk, &log.dir)?.receipts.into_iter().collect();
        let epochs = files.iter().chain(recovered.receipts.keys()).copied().collect();
        let now = log.shared.now();
        let grace = Grace { epochs, replayed: recovered.receipts.clone(), swept_ms: now.earliest_ms };
        let table = grace.load(&log, &now)?;
        Ok(Self { log, table, files, grace: Some(grace) })
    }

    pub(crate) fn table(&mut self) -> &mut ReceiptTable {
        &mut self.table
    }

    /// Brings the table up to date with the guarded clock, and returns the time by which receipts expire. No write may be in flight.
    pub(crate) fn sweep(&mut self) -> GuardedTime {
        let now = self.log.shared.now();
        if let Some(grace) = &mut self.grace {
            // If the files cannot be read, the next call tries again.
            if now.earliest_ms < grace.swept_ms.saturating_sub(JUMP_MS)
                && let Ok(mut table) = grace.load(&self.log, &now)
            {
                self.table.iter().for_each(|receipt| table.insert(*receipt));
                (self.table, grace.swept_ms) = (table, now.earliest_ms);
            }
            grace.swept_ms = grace.swept_ms.max(now.earliest_ms);
        }
        self.grace.take_if(|_| now.grace_ms() == 0);
        self.table.sweep_at(&now);
        now
    }

    /// Saves the receipts of a synced segment that is about to be sealed, and deletes the files that are no longer needed.
    pub(crate) fn seal(&mut self, epoch: u64) -> io::Result<()> {
        self.table.sweep_at(&self.log.shared.now());
        let (mut bytes, mut unused) = (MAGIC.to_vec(), self.files.clone());
        let replayed = self.grace.as_ref().and_then(|grace| grace.replayed.get(&epoch));
        bytes.extend(replayed.into_iter().flatten());
        if let Some(grace) = &self.grace {
            unused.retain(|file| *file == epoch || !grace.epochs.contains(file));
        }
        for receipt in self.table.iter() {
            if receipt.epoch != epoch {
                unused.remove(&receipt.epoch);
            } else if replayed.is_none() {
                receipt.encode(&mut bytes);
            }
        }
        self.delete(unused)?;
        if bytes.len() == MAGIC.len() {
            return Ok(());
        }
        bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
        let (disk, path) = (&self.log.shared.data.disk, receipts_path(&self.log.dir, epoch));
        self.files.insert(epoch);
        // Freeing space needs a new segment, so a full disk must not prevent one, and a partial file must not take its space.
        let write =
            |file: Arc<dyn DiskFile>| write_all_at(&*file, &mut [IoSlice::new(&bytes)], 0).inspect_err(|_| drop(file.set_len(0)));
        match disk.create(&path).and_then(write) {
            Err(error) if is_no_space(&error) => tracing::warn!(path = %path.display(), %error, "cannot save idempotency keys"),
            written => written?,
        }
        disk.sync_dir(&self.log.dir)
    }

    /// Forgets everything, after a truncation.
    pub(crate) fn clear(&mut self) -> io::Result<()> {
        self.table = ReceiptTable::within(&self.log.shared.budgets().receipts);
        self.grace = None;
        if self.files.is_empty() {
            return Ok(());
        }
        self.delete(self.files.clone())?;
        self.log.shared.data.disk.sync_dir(&self.log.dir)
    }

    fn delete(&mut self, epochs: BTreeSet<u64>) -> io::Result<()> {
        for epoch in epochs {
            match self.log.shared.data.disk.remove_file(&receipts_path(&self.log.dir, epoch)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => self.files.remove(&epoch),
            };
        }
        Ok(())
    }
}

/// Durably deletes the receipts of the segments below `epoch`.
pub(crate) fn delete_below(disk: &dyn Disk, dir: &Path, epoch: u64) -> io::Result<()> {
    let files = folder::list(disk, dir)?.receipts;
    files.into_iter().filter(|file| *file < epoch).try_for_each(|file| disk.remove_file(&receipts_path(dir, file)))?;
    disk.sync_dir(dir)
}

/// Deletes the files that a truncation left behind, as when it was interrupted.
fn delete_truncated(log: &LogState, floor_epoch: u64) -> io::Result<()> {
    let is_truncated = |receipt: Receipt| {
        let trim = log.mark(receipt.partition).trim;
        trim.why == MissingReason::Truncated && Some(receipt.first) <= trim.last
    };
    let mut removed = folder::list(&*log.shared.data.disk, &log.dir)?.receipts;
    removed.retain(|epoch| *epoch < floor_epoch);
    removed.sort_unstable();
    for epoch in removed.into_iter().rev() {
        if decode(&read_sealed(log, epoch)?).any(is_truncated) {
            return delete_below(&*log.shared.data.disk, &log.dir, epoch + 1);
        }
    }
    Ok(())
}

fn decode(bytes: &[u8]) -> impl Iterator<Item = Receipt> {
    bytes.chunks(Receipt::LEN).filter_map(Receipt::decode)
}

/// The encoded receipts of a sealed segment.
fn read_sealed(log: &LogState, epoch: u64) -> io::Result<Vec<u8>> {
    let file = read_file(&*log.shared.data.disk, &receipts_path(&log.dir, epoch), MAX_FILE_BYTES).unwrap_or_default();
    let intact = file.split_last_chunk().filter(|(body, crc)| crc32c::crc32c(body) == u32::from_be_bytes(**crc));
    if let Some(receipts) = intact.and_then(|(body, _)| body.strip_prefix(MAGIC)) {
        return Ok(receipts.to_vec());
    }
    let mut receipts = Vec::new();
    if let Some(segment) = log.segments.get(epoch) {
        let mut source = Source::plain(log.open_segment(&segment)?, segment.end());
        replay(&mut source, &segment.place, segment.data_start, segment.end(), Ending::Clean, 0, |_, header| {
            receipts.extend_from_slice(&header.receipts);
        })?;
    }
    Ok(receipts)
}
