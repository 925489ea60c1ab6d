//! Says which records of waiting messages a backup lacks because they were damaged.
//!
//! Each has a file `omitted-records/<queue>` with the error. A client copies it like any other file.

use std::ffi::OsStr;
use std::path::Path;

use super::file::PinnedFile;
use crate::model::error::StoreError;

pub(super) const DIR: &str = "omitted-records";

pub(crate) fn pin_omission(data: &Path, queue: &OsStr, error: &StoreError) -> PinnedFile {
    PinnedFile::with_text(data.join(DIR).join(queue), format!("{error}\n"))
}

/// What to tell the user, if this path within a backup stands for an omitted record.
#[must_use]
pub fn omission(path: &str) -> Option<String> {
    let queue = path.strip_prefix(DIR)?.strip_prefix('/')?;
    Some(format!(
        "the record of waiting messages of queue {queue} is damaged and was left out: after a restore, its subscribers repeat \
         everything after their checkpoints"
    ))
}
