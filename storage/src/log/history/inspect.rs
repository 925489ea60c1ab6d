//! Checks a history that is not open, without writing to it.

use std::io;
use std::path::Path;
use std::sync::Arc;

use uuid::Uuid;

use super::file::HistoryDir;
use super::journal::{self, Journal};
use super::run::{self, Run};
use crate::disk::Disk;
use crate::log::delayed::ALL_KEYS;

/// Reads every row, and describes each damaged file.
pub(crate) fn damage(disk: &Arc<dyn Disk>, queue_dir: &Path, uid: Uuid) -> io::Result<Vec<String>> {
    let dir = HistoryDir::new(Arc::clone(disk), queue_dir, uid);
    let mut found = Vec::new();
    for file in dir.list(journal::EXTENSION)? {
        let (journal, _) = Journal::read(file)?;
        found.extend(journal.file.take_damage());
    }
    for file in dir.list(run::EXTENSION)? {
        if let Some(run) = Run::open(&file)? {
            run.scan(None, &ALL_KEYS).try_for_each(|row| row.map(drop))?;
        }
        found.extend(file.take_damage());
    }
    Ok(found)
}
