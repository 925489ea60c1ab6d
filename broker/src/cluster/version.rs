//! Compares the versions of members during a rolling upgrade.
//!
//! A broker works beside those of the last release, and does not join older ones. Whatever the last release would mishandle is refused
//! until every member has this version, with `Placement::require_upgraded`.

/// The version of this broker.
pub const CURRENT: &str = env!("CARGO_PKG_VERSION");
/// The oldest version that can be in a cluster with this one.
pub const LAST_RELEASE: &str = "0.1.6";

/// Compares the major, minor and patch numbers. A version without them is older than any other.
pub fn is_older(version: &str, than: &str) -> bool {
    numbers(version) < numbers(than)
}

fn numbers(version: &str) -> Option<[u32; 3]> {
    let mut numbers = version.split(['.', '-', '+']).map(|number| number.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        for version in ["1.2.9", "0.20.0", "", "1", "next"] {
            assert!(is_older(version, "1.2.10"), "{version}");
        }
        for version in ["1.2.10", "1.2.10-rc1", "1.10.0", "2.0.0"] {
            assert!(!is_older(version, "1.2.10"), "{version}");
        }
        assert!(is_older(LAST_RELEASE, CURRENT));
    }
}
