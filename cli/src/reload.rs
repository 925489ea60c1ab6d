//! Reloads certificates when their files change.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Signal,
    Files,
}

/// Compares the contents of files, so it also follows the symbolic links that certbot and Kubernetes replace.
#[derive(Debug)]
pub(crate) struct Watcher {
    paths: Arc<[PathBuf]>,
    /// The contents at the last poll, at the last successful load, and at a failed load since then.
    seen: u64,
    loaded: u64,
    failed: Option<u64>,
}

impl Watcher {
    /// Create it before the files are first read, so that no change is missed.
    pub(crate) fn new(paths: impl IntoIterator<Item = PathBuf>) -> Self {
        let paths: Arc<[PathBuf]> = paths.into_iter().collect();
        let seen = digest(&paths);
        Self { paths, seen, loaded: seen, failed: None }
    }

    /// Waits until the files differ from the loaded ones and have stopped changing: a certificate and its key are written one
    /// after the other. Cancel-safe.
    pub(crate) async fn changed(&mut self) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let paths = Arc::clone(&self.paths);
            let Ok(now) = tokio::task::spawn_blocking(move || digest(&paths)).await else { continue };
            if std::mem::replace(&mut self.seen, now) == now && now != self.loaded {
                return;
            }
            // The files are back to the loaded ones after a failure, which a reload clears.
            if now == self.loaded && self.failed.is_some() {
                return;
            }
        }
    }

    /// Runs a blocking `load`. Changed files are tried at every poll until they load, and a repeated failure returns `None`.
    pub(crate) fn reload<E>(&mut self, cause: Cause, load: impl FnOnce() -> Result<(), E>) -> Option<Result<(), E>> {
        let (contents, result) = tokio::task::block_in_place(|| (digest(&self.paths), load()));
        if result.is_ok() {
            self.loaded = contents;
        }
        let failed = Some(contents).filter(|contents| *contents != self.loaded);
        let is_repeat = std::mem::replace(&mut self.failed, failed) == failed && failed.is_some();
        (cause == Cause::Signal || !is_repeat).then_some(result)
    }
}

/// A file that cannot be read counts as missing.
fn digest(paths: &[PathBuf]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for path in paths {
        // Reading a pipe again would block.
        path.is_file().then(|| std::fs::read(path).ok()).hash(&mut hasher);
    }
    hasher.finish()
}
