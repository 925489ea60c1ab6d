//! The body of a compressed block: one zstd frame that holds the messages in stored form.

use std::cell::RefCell;
use std::ops::RangeInclusive;

use bytes::Bytes;
use zstd::zstd_safe::{CCtx, DCtx};

/// The sizes of the bodies that may be compressed. Smaller ones gain too little, and the maximum bounds what a reader allocates.
pub(crate) const ORIGINAL_BYTES: RangeInclusive<usize> = 4 << 10..=32 << 20;

const LEVEL: i32 = 1;

thread_local! {
    static COMPRESSOR: RefCell<CCtx<'static>> = RefCell::new(CCtx::create());
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

/// Returns `None` if compression saves less than an eighth, which is not worth the readers' time.
pub(crate) fn compress(parts: &[Bytes]) -> Option<Vec<u8>> {
    let original: &[u8] = match parts {
        [only] => only,
        _ => &parts.concat(),
    };
    let mut frame = Vec::with_capacity(original.len() / 8 * 7);
    COMPRESSOR.with_borrow_mut(|context| context.compress(&mut frame, original, LEVEL)).ok()?;
    frame.shrink_to_fit();
    Some(frame)
}

/// Returns whether the frame fills `original` exactly. No size that the frame declares is allocated.
#[must_use]
pub(crate) fn decompress(frame: &[u8], original: &mut [u8]) -> bool {
    DECOMPRESSOR.with_borrow_mut(|context| context.decompress(&mut *original, frame)) == Ok(original.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_must_be_whole_and_have_the_declared_size() {
        let parts = [Bytes::from(vec![1; 3000]), Bytes::from(vec![2; 2000])];
        let frame = compress(&parts).unwrap();
        let mut original = vec![0; 5000];
        assert!(!decompress(&frame, &mut [0; 4999]) && !decompress(&frame, &mut [0; 5001]));
        assert!((0..frame.len()).all(|len| !decompress(&frame[..len], &mut original)));
        assert!(decompress(&frame, &mut original));
        assert_eq!(original, parts.concat());
    }

    #[test]
    fn random_bytes_are_not_compressed() {
        let mut random = fastrand::Rng::with_seed(1);
        assert_eq!(compress(&[(0..50_000).map(|_| random.u8(..)).collect()]), None);
    }
}
