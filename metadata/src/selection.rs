//! Which of a partition's messages a filter selects, by running number. It can count them after they are gone, and never skips one.
//!
//! ```json
//! {"filter": "9f3c01d2", "from": 100, "to": 900, "runs": [[120, 121, 1], [300, 350, 2]]}
//! ```

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The first running number, the one after the last, and how many of those messages are selected.
pub type SelectedRun = (u64, u64, u64);

/// Of the messages in `from..to`, only those in the runs are selected. The default knows of none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    filter: String,
    from: u64,
    to: u64,
    runs: Vec<SelectedRun>,
}

impl Selection {
    /// `filter` is the filter's fingerprint.
    #[must_use]
    pub fn new(filter: u64, numbers: Range<u64>, runs: Vec<SelectedRun>) -> Self {
        Self { filter: format!("{filter:x}"), from: numbers.start, to: numbers.end, runs }
    }

    #[must_use]
    pub fn is_for(&self, filter: u64) -> bool {
        u64::from_str_radix(&self.filter, 16) == Ok(filter)
    }

    /// The first running number that it does not cover.
    #[must_use]
    pub const fn end(&self) -> u64 {
        self.to
    }

    /// The runs over all running numbers. The messages that it does not cover count as selected.
    pub fn runs(&self) -> impl Iterator<Item = SelectedRun> {
        let before = (0, self.from, self.from);
        let after = (self.to, u64::MAX, u64::MAX - self.to);
        [before].into_iter().chain(self.runs.iter().copied()).chain([after])
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.runs().flat_map(|(start, end, _)| [start, end]).is_sorted()
            && self.runs().all(|(start, end, selected)| selected <= end - start)
    }
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::id::MessageId;

    use super::*;
    use crate::{Checkpoint, Progress};

    const STORED: &str = r#"{"timestamp":5,"sequence":0,"selected":{"filter":"ab","from":100,"to":900,"runs":[[300,350,2]]}}"#;

    #[test]
    fn it_is_stored_as_documented_and_ignored_if_it_is_impossible() {
        let id = MessageId::new(5, 0);
        let progress = Progress { selected: Some(Selection::new(0xab, 100..900, vec![(300, 350, 2)])), ..Progress::default() };
        assert_eq!(progress.to_payload(Checkpoint::at(id), 1000).0, STORED.as_bytes());
        assert_eq!(Progress::from_payload(STORED.as_bytes(), id), progress);
        for end in ["250", "301", "950"] {
            assert_eq!(Progress::from_payload(STORED.replace("350", end).as_bytes(), id).selected, None, "{end}");
        }
    }
}
