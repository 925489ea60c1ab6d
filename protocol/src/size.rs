//! Byte sizes: `1024`, `1GB`, `10 MiB`, `1.5g`.
//!
//! `kB`, `MB`, `GB` and `TB` are powers of 1000; `KiB`, `MiB`, `GiB` and `TiB` are powers of 1024. The `B` is optional and letter case
//! is ignored.

use bytesize::{ByteSize, GIB, KIB, MIB, TIB};

use crate::text;

/// The text is not a valid size.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid size {0:?}: expected a number of bytes with an optional unit, such as 4096, 10MiB or 1GB")]
pub struct BadSize(String);

/// Parses a size into bytes, rounding a fraction of a byte down.
pub fn parse(text: &str) -> Result<u64, BadSize> {
    // `ByteSize` refuses other white space before the unit, such as the no-break space of a copied value.
    let spaced = text::trim(text).replace(char::is_whitespace, " ");
    // It would also read `1.5` as one byte, although the unit was probably forgotten.
    if spaced.contains('.') && !spaced.ends_with(char::is_alphabetic) {
        return Err(BadSize(text.to_owned()));
    }
    let bytes = spaced.parse::<ByteSize>().ok().map(|size| size.as_u64());
    // `ByteSize` saturates on overflow.
    bytes.filter(|bytes| *bytes < u64::MAX).ok_or_else(|| BadSize(text.to_owned()))
}

/// Formats a size exactly, in the largest binary unit that divides it.
#[must_use]
pub fn format(bytes: u64) -> String {
    let units = [("TiB", TIB), ("GiB", GIB), ("MiB", MIB), ("KiB", KIB)];
    match units.into_iter().find(|(_, factor)| bytes > 0 && bytes.is_multiple_of(*factor)) {
        Some((unit, factor)) => format!("{}{unit}", bytes / factor),
        None => bytes.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimal_and_binary_units_round_trip() {
        for (text, bytes) in [
            ("0", 0),
            ("1GB", 1_000_000_000),
            ("1g", 1_000_000_000),
            (" 10 MiB\n", 10 << 20),
            ("10\u{a0}MiB", 10 << 20),
            ("256Mi", 256 << 20),
            ("1.5kib", 1536),
            ("9223372036854775807", i64::MAX.unsigned_abs()),
        ] {
            assert_eq!(parse(text), Ok(bytes), "{text:?}");
            assert_eq!(parse(&format(bytes)), Ok(bytes));
        }
        assert_eq!(format(256 << 20), "256MiB");
    }

    #[test]
    fn ambiguous_and_overflowing_sizes_are_rejected() {
        for text in
            ["", "MiB", "-1", "1.5", "500.", "1,5GB", "1,000", "1e6", "1 000", "17592186044416MiB", "99999999999999999999"]
        {
            assert!(parse(text).unwrap_err().to_string().contains(&format!("{text:?}")));
        }
    }
}
