//! The two tables that a queue can have beside its log.

use std::fmt;
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TableKind {
    Delayed,
    /// Can be lost at the cost of repeated deliveries.
    Waiting,
}

impl TableKind {
    /// Names its directory, and ends the name of its file in the manifest.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Delayed => "delayed",
            Self::Waiting => "waiting",
        }
    }

    pub(crate) fn dir(self, queue_dir: &Path) -> PathBuf {
        queue_dir.join(self.name())
    }
}

impl fmt::Display for TableKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} messages", self.name())
    }
}
