//! Loads block directories from the cache, and builds them from block headers on a miss.

use std::io;
use std::sync::Arc;

use crate::log::cache::directory::Directory;
use crate::log::cache::source::{Source, WINDOW};
use crate::log::format::block::{BlockHeader, Place};
use crate::log::format::header::PAGE;
use crate::log::layout::scan::{block_at, lone_block_at};
use crate::log::layout::segment::Segment;
use crate::log::state::LogState;

/// Blocks below this size are largely header, and a system call for each costs far more than reading their window.
const TINY_BLOCK: u64 = 512;

/// How many blocks are sampled before a window counts as one of tiny blocks.
const SAMPLE: u64 = 32;

/// Strided reads below this size defeat the kernel's readahead, so it is requested explicitly.
const PREFETCH_BELOW: u64 = 64 << 10;

/// What a reader needs of its partition's blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// Every body. The other partitions are probably catching up too, so shared reads pay off.
    Bodies,
    /// Headers, and at most some bodies.
    Headers,
}

/// The directory that covers the block at `offset`, or `None` if there is damage. `block_len` is the size of a nearby block.
pub(super) fn load(
    log: &LogState,
    segment: &Segment,
    source: &mut Source<'_>,
    offset: u64,
    access: Access,
    block_len: u64,
) -> io::Result<Option<Arc<Directory>>> {
    let (cache, file, number) = (&log.shared.caches.reads, log.file_key(segment.epoch), offset / WINDOW);
    let covers = |directory: &Arc<Directory>| directory.range().contains(&offset);
    let mut found = cache.directory(file, number);
    if !found.as_ref().is_some_and(covers) {
        let _building = cache.lock_build(file, number);
        found = cache.directory(file, number).filter(|known| known.range().start <= offset);
        if !found.as_ref().is_some_and(covers) {
            let start = found.as_ref().map_or(offset, |known| known.range().end);
            let headers = read_headers(source, &segment.place, start, access, block_len)?;
            if !headers.is_empty() {
                let built = Arc::new(Directory::build(found.as_deref(), start, headers));
                cache.keep_directory(file, number, &built);
                found = Some(built);
            }
        }
    }
    let Some(directory) = found.filter(covers) else { return Ok(None) };
    if access == Access::Bodies && block_len < PREFETCH_BELOW && !source.is_cached(offset, 1) && directory.claim_prefetch() {
        source.prefetch(offset);
    }
    Ok(Some(directory))
}

/// Reads headers from `start` to the end of its window, or to the first position without a supported block.
fn read_headers(
    source: &mut Source<'_>,
    place: &Place,
    start: u64,
    access: Access,
    block_len: u64,
) -> io::Result<Vec<BlockHeader>> {
    let end = source.end().min((start / WINDOW + 1) * WINDOW);
    let (mut headers, mut offset) = (Vec::new(), start);
    while offset < end {
        let seen = headers.len() as u64;
        let mean_len = (offset - start + block_len.min(WINDOW)) / (seen + 1);
        let is_dense = match access {
            Access::Bodies => mean_len < PAGE,
            Access::Headers => mean_len < TINY_BLOCK && seen >= SAMPLE,
        };
        match if is_dense { block_at(source, place, offset) } else { lone_block_at(source, place, offset) } {
            Ok(Some(header)) => {
                offset += header.total_len();
                headers.push(header);
            }
            Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(error),
            // Reported by the reader that gets there.
            Ok(None) | Err(_) => break,
        }
    }
    Ok(headers)
}
