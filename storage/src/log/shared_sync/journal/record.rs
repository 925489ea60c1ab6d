//! The records of a journal file. Each repeats one write to a segment.
//!
//! ```text
//!      0     8  the tag in the file's name
//!      8     4  CRC32C of all that follows
//!     12     4  length of the record
//!     16    16  uid of the queue
//!     32     8  epoch of the segment
//!     40     8  offset in the segment
//!     48     8  when the segment was created
//!     56     2  length of the queue's name, which follows
//!      …     …  the bytes that were written
//! ```
//!
//! A reader searches for the tag, so padding, torn records and the remains of a file's earlier use hide nothing. The tag is random,
//! so a message cannot imitate a record.

use std::io::{self, IoSlice};

use uuid::Uuid;

use crate::disk::{AlignedBuffer, DiskFile, read_exact_at};
use crate::log::format::bytes::Taker;
use crate::log::format::header::LogPosition;

/// No record is longer.
pub(super) const MAX_LEN: usize = 1 << 20;
const FIXED_LEN: usize = 58;
const CHECKED_FROM: usize = 12;

/// Where the bytes of a record belong.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Destination<'a> {
    pub(crate) uid: Uuid,
    pub(crate) name: &'a str,
    pub(crate) at: LogPosition,
    /// From the segment's header. A queue that is dropped and then adopted again repeats its uid and its epochs.
    pub(crate) created_ms: i64,
}

pub(super) fn encoded_len(to: Destination<'_>, bytes: &[IoSlice<'_>]) -> usize {
    FIXED_LEN + to.name.len() + bytes.iter().map(|slice| slice.len()).sum::<usize>()
}

/// The caller has checked [`encoded_len`] against [`MAX_LEN`] and the room in `out`.
pub(super) fn encode(tag: u64, to: Destination<'_>, bytes: &[IoSlice<'_>], out: &mut AlignedBuffer) {
    let start = out.len();
    out.push(&tag.to_be_bytes());
    out.push(&[0; 4]);
    out.push(&u32::try_from(encoded_len(to, bytes)).unwrap_or(u32::MAX).to_be_bytes());
    out.push(to.uid.as_bytes());
    out.push(&to.at.epoch.to_be_bytes());
    out.push(&to.at.offset.to_be_bytes());
    out.push(&to.created_ms.to_be_bytes());
    out.push(&u16::try_from(to.name.len()).unwrap_or(u16::MAX).to_be_bytes());
    out.push(to.name.as_bytes());
    bytes.iter().for_each(|slice| out.push(slice));
    if let Some((head, checked)) = out.filled_mut().split_at_mut_checked(start + CHECKED_FROM)
        && let Some(crc) = head.last_chunk_mut()
    {
        *crc = crc32c::crc32c(checked).to_be_bytes();
    }
}

/// Shows every intact record of a file to `visit`.
pub(super) fn read_all(file: &dyn DiskFile, tag: u64, visit: &mut dyn FnMut(Destination<'_>, &[u8])) -> io::Result<()> {
    let (file_len, mut start, mut window) = (file.len()?, 0, Vec::new());
    while start < file_len {
        window.resize(usize::try_from(file_len - start).unwrap_or(usize::MAX).min(2 * MAX_LEN), 0);
        read_exact_at(file, &mut window, start)?;
        // A record that starts in the first half is completely in the window.
        let mut at = 0;
        while let Some(rest) = window.get(at..).filter(|rest| at < MAX_LEN && !rest.is_empty()) {
            if let Some((to, bytes, len)) = decode(tag, rest) {
                visit(to, bytes);
                at += len;
            } else {
                at += 1 + rest.iter().skip(1).take_while(|byte| **byte != tag.to_be_bytes()[0]).count();
            }
        }
        start += at as u64;
    }
    Ok(())
}

fn decode(tag: u64, bytes: &[u8]) -> Option<(Destination<'_>, &[u8], usize)> {
    let mut head = Taker(bytes.strip_prefix(&tag.to_be_bytes())?);
    let (crc, len) = (head.u32()?, usize::try_from(head.u32()?).ok()?);
    let mut rest = Taker(bytes.get(CHECKED_FROM..len).filter(|checked| crc32c::crc32c(checked) == crc)?);
    rest.u32()?;
    let (uid, at) = (Uuid::from_bytes(rest.take()?), LogPosition { epoch: rest.u64()?, offset: rest.u64()? });
    let (created_ms, name_len) = (rest.i64()?, rest.u16()?);
    let name = str::from_utf8(rest.slice(name_len.into())?).ok()?;
    Some((Destination { uid, name, at, created_ms }, rest.0, len))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::disk::{Disk, SimulatedDisk, write_all_at};

    const TAG: u64 = 0x8877_6655_4433_2211;

    fn found(bytes: &[u8]) -> Vec<(u64, usize)> {
        let file = SimulatedDisk::new().create(Path::new("/journal")).unwrap();
        write_all_at(&*file, &mut [IoSlice::new(bytes)], 0).unwrap();
        let mut found = Vec::new();
        read_all(&*file, TAG, &mut |to, bytes| {
            assert_eq!((to.uid, to.name, to.at.epoch), (Uuid::from_u128(5), "q", 7));
            found.push((to.at.offset, bytes.len()));
        })
        .unwrap();
        found
    }

    fn encoded(lens: &[usize]) -> Vec<u8> {
        let mut out = AlignedBuffer::new(lens.iter().map(|len| len + 100).sum());
        for (offset, len) in (0..).zip(lens) {
            let to = Destination { uid: Uuid::from_u128(5), name: "q", at: LogPosition { epoch: 7, offset }, created_ms: 9 };
            encode(TAG, to, &[IoSlice::new(&vec![0x88; *len])], &mut out);
        }
        out.filled_mut().to_vec()
    }

    #[test]
    fn damage_costs_only_the_record_that_it_hits() {
        let good = encoded(&[10, 10, 10]);
        let len = good.len() / 3;
        for at in 0..good.len() {
            let mut bytes = good.clone();
            bytes[at] ^= 0xff;
            let others: Vec<_> = (0..3).filter(|offset| *offset != (at / len) as u64).map(|offset| (offset, 10)).collect();
            assert_eq!(found(&bytes), others, "byte {at}");
            assert_eq!(found(&good[..at]).len(), at / len);
        }
    }

    #[test]
    fn records_are_found_across_windows_and_padding() {
        let lens = [MAX_LEN - 70, 1, MAX_LEN - 59, 700_000, 0];
        for padding in [0, 5, MAX_LEN - 3, 2 * MAX_LEN - 3] {
            let wanted: Vec<_> = (0..).zip(lens).collect();
            assert_eq!(found(&[vec![0; padding], encoded(&lens)].concat()), wanted, "{padding}");
        }
    }
}
