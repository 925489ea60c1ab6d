//! Journal recovery: a file is either rejected and left unchanged, or keeps its records and accepts more.
#![no_main]

use std::path::Path;
use std::sync::Arc;

use crc32c::crc32c;
use hqueue_fuzz::{length, seed};
use hqueue_storage::disk::{Disk, SimulatedDisk, read_file, write_file_atomically};
use hqueue_storage::journal::{Journal, JournalError, RecordBatch};

const PATH: &str = "/data/fuzz.journal";

libfuzzer_sys::fuzz_target!(init: add_seeds(), |file: &[u8]| {
    check(file);
    check(&with_checksums(file.to_vec()));
});

fn add_seeds() {
    let disk: Arc<dyn Disk> = Arc::new(SimulatedDisk::new());
    replay_and_append(&disk).unwrap();
    replay_and_append(&disk).unwrap();
    let file = read_file(&*disk, Path::new(PATH), u64::MAX).unwrap();
    assert_eq!(with_checksums(file.clone()), file, "the format has changed");
    seed("journal", [file]);
}

/// Recomputes the checksums drawn in `storage/src/journal/format.rs`, so that mutations reach the code after them.
fn with_checksums(mut file: Vec<u8>) -> Vec<u8> {
    if file.len() >= 24 {
        let crc = crc32c(&file[..20]);
        file[20..24].copy_from_slice(&crc.to_be_bytes());
    }
    for offset in (0..file.len().saturating_sub(35)).rev() {
        let (header, rest) = file[offset..].split_at_mut(36);
        if header.starts_with(b"HQJB") {
            let body_crc = rest.get(..length(&header[24..28])).map_or(0, crc32c);
            header[28..32].copy_from_slice(&body_crc.to_be_bytes());
            let crc = crc32c(&header[..32]);
            header[32..].copy_from_slice(&crc.to_be_bytes());
        }
    }
    file
}

fn check(file: &[u8]) {
    let disk: Arc<dyn Disk> = Arc::new(SimulatedDisk::new());
    disk.create_dir_all(Path::new("/data")).unwrap();
    write_file_atomically(&*disk, Path::new(PATH), file).unwrap();
    match replay_and_append(&disk) {
        Ok(mut records) => {
            records.push(b"record".to_vec());
            assert_eq!(replay_and_append(&disk).unwrap(), records);
        }
        Err(_) => assert_eq!(read_file(&*disk, Path::new(PATH), u64::MAX).unwrap(), file),
    }
}

fn replay_and_append(disk: &Arc<dyn Disk>) -> Result<Vec<Vec<u8>>, JournalError> {
    let mut records = Vec::new();
    let mut journal = Journal::open(Arc::clone(disk), Path::new("/data"), "fuzz.journal", &mut |record| {
        records.push(record.to_vec());
        Ok(())
    })?;
    let mut batch = RecordBatch::default();
    batch.push(&[b"record"]);
    journal.append(&batch).unwrap();
    journal.close().unwrap();
    Ok(records)
}
