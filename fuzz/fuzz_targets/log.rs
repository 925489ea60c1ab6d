//! Log blocks: verifying, recovering, reading and extending a segment with arbitrary blocks neither panics nor hangs.
#![no_main]

use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use crc32c::crc32c;
use hqueue_fuzz::{length, seed};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::PutBatch;
use hqueue_storage::conformance::{ManualClock, START_MS};
use hqueue_storage::dedup::Tag;
use hqueue_storage::disk::{Disk, SimulatedDisk, read_file, write_file_atomically};
use hqueue_storage::log::{SegmentStore, StoreOptions, verify};
use hqueue_storage::store::{CommitListener, Cursor, MessageStore, QueueSpec, QueueStore, StoreError};
use uuid::Uuid;

const QUEUE_DIR: &str = "/data/queues/q";
const FIRST_BLOCK: usize = 4096;
const BLOCK_HEADER: usize = 90;

/// The files of a small valid queue. Each input replaces the blocks of its segment.
static TEMPLATE: LazyLock<Vec<(PathBuf, Vec<u8>)>> = LazyLock::new(|| {
    let disk: Arc<dyn Disk> = Arc::new(SimulatedDisk::new());
    let fill = async |queue: &dyn QueueStore| {
        append(queue, 0).await?;
        queue.truncate().await?;
        append(queue, 0).await?;
        queue.append_tagged(1, batch(), Tag::key(1, 2, 60_000))?.await?.unwrap();
        append(queue, 0).await
    };
    with_queue(&disk, fill).unwrap();
    let paths = disk.list(Path::new(QUEUE_DIR)).unwrap().into_iter().map(|entry| Path::new(QUEUE_DIR).join(entry.name));
    paths.map(|path| (path.clone(), read_file(&*disk, &path, u64::MAX).unwrap())).collect()
});

libfuzzer_sys::fuzz_target!(init: add_seeds(), |blocks: &[u8]| check(blocks));

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "segment")
}

fn add_seeds() {
    let (_, segment) = TEMPLATE.iter().find(|(path, _)| is_segment(path)).unwrap();
    assert!(with_checksums(segment.clone()) == *segment, "the format has changed");
    // The last message ends with a zero, and is followed by padding.
    let end = segment.iter().rposition(|byte| *byte != 0).unwrap() + 2;
    let blocks = &segment[FIRST_BLOCK..end];
    seed("log", [blocks, &[blocks, &control_record(blocks)].concat()]);
}

/// A control record that marks the messages of `block` as dropped.
fn control_record(block: &[u8]) -> Vec<u8> {
    let (floor_epoch, partition, last_id, dropped) = ([0; 8], &block[40..42], &block[72..82], [2]);
    let body = [&floor_epoch, partition, &4_u64.to_be_bytes(), last_id, &176_u64.to_be_bytes(), &dropped].concat();
    let mut header = block[..BLOCK_HEADER].to_vec();
    // The kind, the flags and both lengths; then a later group, and no partition.
    header[16..24].copy_from_slice(&[2, 0, 0, BLOCK_HEADER as u8, 0, 0, 0, body.len() as u8]);
    header[39..42].copy_from_slice(&[9, 0xff, 0xff]);
    [header, body].concat()
}

/// Recomputes the checksums drawn in `storage/src/log/format/block.rs`. A block whose header checksum starts with a zero byte is
/// left alone, so that the fuzzer can produce corruption too.
fn with_checksums(mut segment: Vec<u8>) -> Vec<u8> {
    let uid_and_epoch = segment[16..40].to_vec();
    for offset in (FIRST_BLOCK..=segment.len() - BLOCK_HEADER).rev() {
        let block = &mut segment[offset..];
        if !block.starts_with(b"HQB") || block[4] == 0 {
            continue;
        }
        let header_len = length(&block[18..20]).max(BLOCK_HEADER);
        let Some((header, rest)) = block.split_at_mut_checked(header_len) else { continue };
        let body_crc = rest.get(..length(&header[20..24])).map_or(0, crc32c);
        header[24..28].copy_from_slice(&body_crc.to_be_bytes());
        let crc = crc32c(&[&uid_and_epoch[..], &(offset as u64).to_be_bytes(), &header[8..]].concat());
        header[4..8].copy_from_slice(&crc.to_be_bytes());
    }
    segment
}

fn check(blocks: &[u8]) {
    let disk: Arc<dyn Disk> = Arc::new(SimulatedDisk::new());
    disk.create_dir_all(Path::new(QUEUE_DIR)).unwrap();
    for (path, file) in TEMPLATE.iter() {
        let file = if is_segment(path) { &with_checksums([&file[..FIRST_BLOCK], blocks].concat()) } else { file };
        write_file_atomically(&*disk, path, file).unwrap();
    }
    // Errors are valid results for a corrupted log.
    let _ = verify(&disk, Path::new("/data"), &mut |_, _| {});
    let _ = with_queue(&disk, async |queue| {
        for partition in 0..2 {
            read_to_end(queue, partition).await?;
            queue.statistics(partition).await?;
            append(queue, partition).await?;
        }
        Ok(())
    });
}

async fn read_to_end(queue: &dyn QueueStore, partition: i16) -> Result<(), StoreError> {
    let mut cursor = Cursor::at(MessageId::new(0, 0));
    for _ in 0..1000 {
        let batch = queue.read(partition, cursor, 64).await?;
        if batch.at_end {
            return Ok(());
        }
        cursor = batch.next;
    }
    panic!("the reader is stuck at {cursor:?}");
}

fn batch() -> PutBatch {
    let mut batch = PutBatch::with_capacity(2, 128);
    batch.push(b"a", b"one", &[]);
    batch.push(b"b", b"two", &[]);
    batch
}

async fn append(queue: &dyn QueueStore, partition: i16) -> Result<(), StoreError> {
    queue.append(partition, batch())?.done.await.unwrap()
}

fn with_queue(disk: &Arc<dyn Disk>, work: impl AsyncFnOnce(&dyn QueueStore) -> Result<(), StoreError>) -> Result<(), StoreError> {
    let options = StoreOptions { segment_bytes: 64 << 10, io_threads: 1, read_threads: 1, ..StoreOptions::new("/data") };
    let spec = QueueSpec { name: "q".to_owned(), uid: Uuid::from_u128(1), partitions: 2, ttl_ms: 60_000, hold_ms: None, limit: None };
    tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(async {
        let store = SegmentStore::open(options, Arc::new(ManualClock::at(START_MS)), Arc::clone(disk)).unwrap();
        let result = async { work(&*store.open_queue(spec, Arc::new(NoListener)).await?).await }.await;
        store.close().await;
        result
    })
}

#[derive(Debug)]
struct NoListener;

impl CommitListener for NoListener {
    fn committed(&self, _partition: i16) {}
}
