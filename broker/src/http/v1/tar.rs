//! Encodes files in the POSIX tar format. Each is a header and its data, padded to a multiple of 512 bytes.
//!
//! ```text
//! offset bytes
//!      0   100  name
//!    100    48  mode (8), user (8), group (8), size (12) and time (12), as octal text
//!    148     8  sum of the header's bytes, with spaces in this field
//!    156     1  kind: 0 for a file, x for records that override fields of the next header
//!    257     8  "ustar", a zero byte and "00"
//! ```

use std::iter::repeat_n;

use hqueue_protocol::generated::TBackupPart;

const BLOCK: usize = 512;
const MAX_NAME: usize = 100;
const MAX_SIZE: u64 = (1 << 33) - 1;

pub(super) const END: [u8; 2 * BLOCK] = [0; 2 * BLOCK];

pub(super) fn append(out: &mut Vec<u8>, part: TBackupPart, seconds: i64) {
    let (path, data) = (part.path.unwrap_or_default(), part.data.unwrap_or_default());
    let [size, offset] = [part.file_bytes, part.offset].map(|number| number.unwrap_or_default().unsigned_abs());
    if offset == 0 {
        if path.len() > MAX_NAME || size > MAX_SIZE {
            let records = record("path", &path) + &record("size", &size.to_string());
            out.extend(header("extended", b'x', records.len() as u64, seconds));
            out.extend(records.bytes().chain(padding(records.len() as u64)));
        }
        out.extend(header(&path, b'0', size.min(MAX_SIZE), seconds));
    }
    out.extend_from_slice(&data);
    if offset + data.len() as u64 == size {
        out.extend(padding(size));
    }
}

fn header(name: &str, kind: u8, size: u64, seconds: i64) -> Vec<u8> {
    let mut header = name.as_bytes().to_vec();
    header.resize(MAX_NAME, 0);
    header.extend(format!("0000600 0000000 0000000 {size:011o} {seconds:011o} ").bytes());
    header.extend(repeat_n(b' ', 8).chain([kind]));
    header.resize(257, 0);
    header.extend(b"ustar\x0000");
    header.resize(BLOCK, 0);
    let sum: u32 = header.iter().copied().map(u32::from).sum();
    header.splice(148..155, format!("{sum:06o}\0").bytes());
    header
}

/// A record starts with its own length, which includes those digits.
fn record(key: &str, value: &str) -> String {
    let (rest, digits) = (format!(" {key}={value}\n"), |number: usize| number.to_string().len());
    format!("{}{rest}", rest.len() + digits(rest.len() + digits(rest.len())))
}

fn padding(size: u64) -> impl Iterator<Item = u8> {
    repeat_n(0, (size.next_multiple_of(BLOCK as u64) - size) as usize)
}
