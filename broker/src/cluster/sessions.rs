//! Remembers this broker's coordination sessions across restarts.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// So many sessions are remembered: more than can live at the same time.
const REMEMBERED: usize = 16;

/// The sessions that this broker has had with coordination, kept in its data folder: what nodes of theirs are still there after a
/// crash are its own.
#[derive(Debug)]
pub struct SessionBook {
    path: Option<PathBuf>,
    known: Mutex<Vec<i64>>,
}

impl SessionBook {
    /// Reads the book; one that is missing or cannot be read is empty: then nodes of earlier sessions are waited for.
    #[must_use]
    pub fn open(path: PathBuf) -> Self {
        let text = fs::read_to_string(&path).unwrap_or_default();
        let known = text.lines().filter_map(|line| line.trim().parse().ok()).collect();
        Self { path: Some(path), known: Mutex::new(known) }
    }

    /// One that is kept nowhere.
    #[cfg(test)]
    pub fn in_memory() -> Self {
        Self { path: None, known: Mutex::default() }
    }

    #[must_use]
    pub fn contains(&self, session: i64) -> bool {
        self.lock().contains(&session)
    }

    /// Writes a session down, before anything is made in it. Durable when it returns.
    pub fn note(&self, session: i64) -> io::Result<()> {
        let mut known = self.lock();
        if known.contains(&session) {
            return Ok(());
        }
        known.push(session);
        let too_many = known.len().saturating_sub(REMEMBERED);
        known.drain(..too_many);
        let Some(path) = &self.path else { return Ok(()) };
        let text: String = known.iter().map(|id| format!("{id}\n")).collect();
        let unfinished = path.with_extension("new");
        let mut file = File::create(&unfinished)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&unfinished, path)
    }

    fn lock(&self) -> MutexGuard<'_, Vec<i64>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_are_remembered_over_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let book = SessionBook::open(folder.path().join("sessions"));
        for id in 1..=20 {
            book.note(id).unwrap();
        }
        let again = SessionBook::open(folder.path().join("sessions"));
        assert!(again.contains(20) && again.contains(5) && !again.contains(4) && !again.contains(21));
    }
}
