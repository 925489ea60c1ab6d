//! Keeps a broker's failed attempts across restarts, as one JSON object per line in its data directory.
//!
//! Failures are appended in the background, and the file is replaced once it is twice as large as their memory. Delivery never waits
//! for it, and a line that cannot be read is skipped.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use hqueue_protocol::log_gate::LogGate;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use super::failures::{Failures, Kept};
use crate::tasks::TaskScope;

const FILE_NAME: &str = "attempts.jsonl";
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(3600);

#[derive(Debug)]
pub struct FailureFile {
    path: PathBuf,
    failures: Arc<Failures>,
    /// The length of the file, if the last write succeeded. It stays locked during a write.
    length: Mutex<Option<u64>>,
    warnings: LogGate,
}

impl FailureFile {
    /// Restores the saved failures, and saves new ones until the broker begins to stop.
    pub async fn start(data: &Path, failures: Arc<Failures>, scope: &TaskScope) -> Arc<Self> {
        let file = Arc::new(Self::new(data, failures));
        file.run(Self::load).await;
        let writer = Arc::clone(&file);
        let stop = scope.stop.clone();
        scope.spawn(async move {
            while stop.run_until_cancelled(writer.failures.changed.notified()).await.is_some() {
                if !writer.run(Self::save).await {
                    writer.failures.changed.notify_one();
                }
                stop.run_until_cancelled(tokio::time::sleep(WRITE_INTERVAL)).await;
            }
        });
        file
    }

    /// Saves the remaining failures, after the last call has ended.
    pub async fn close(self: Arc<Self>) {
        if self.failures.changed.notified().now_or_never().is_some() {
            self.run(Self::save).await;
        }
    }

    fn new(data: &Path, failures: Arc<Failures>) -> Self {
        Self { path: data.join(FILE_NAME), failures, length: Mutex::default(), warnings: LogGate::new(WARNING_INTERVAL) }
    }

    /// Runs file I/O on a blocking thread, and returns whether it succeeded.
    async fn run(self: &Arc<Self>, step: fn(&Self) -> io::Result<()>) -> bool {
        let file = Arc::clone(self);
        let Err(error) = spawn_blocking(move || step(&file)).await.unwrap_or_else(|error| Err(error.into())) else { return true };
        if self.warnings.pass_up_to(1).is_some() {
            tracing::warn!("the list of failed attempts is not kept across restarts: {}: {error}", self.path.display());
        }
        false
    }

    fn load(&self) -> io::Result<()> {
        let file = match File::open(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => opened?,
        };
        let mut result = Ok(());
        let lines = BufReader::new(file).split(b'\n').map_while(|line| line.map_err(|error| result = Err(error)).ok());
        self.failures.restore(lines.filter_map(|line| serde_json::from_slice(&line).ok()));
        result
    }

    fn save(&self) -> io::Result<()> {
        let mut length = self.length.lock();
        let must_replace = length.take().is_none_or(|length| length / 2 > self.failures.max_bytes as u64);
        let file = match self.failures.take_unsaved(must_replace) {
            (failures, true) => self.replace(&failures)?,
            (failures, false) => write(File::options().append(true).open(&self.path)?, &failures)?,
        };
        *length = Some(file.metadata()?.len());
        Ok(())
    }

    fn replace(&self, failures: &[Arc<Kept>]) -> io::Result<File> {
        let temporary = self.path.with_extension("tmp");
        let replaced = write(File::create(&temporary)?, failures).and_then(|file| {
            file.sync_data()?;
            fs::rename(&temporary, &self.path).map(|()| file)
        });
        // A partial copy must not take the last space of a full disk.
        replaced.inspect_err(|_| drop(fs::remove_file(&temporary)))
    }
}

fn write(file: File, failures: &[Arc<Kept>]) -> io::Result<File> {
    let mut out = BufWriter::new(file);
    for failure in failures {
        serde_json::to_writer(&mut out, &failure.to_saved())?;
        out.write_all(b"\n")?;
    }
    Ok(out.into_inner()?)
}

#[cfg(test)]
mod tests {
    use super::super::attempt::{Attempt, AttemptFilter};
    use super::*;

    const MAX_BYTES: usize = 20_000;

    fn open(data: &Path) -> FailureFile {
        let file = FailureFile::new(data, Arc::new(Failures::new(MAX_BYTES)));
        file.load().unwrap();
        file
    }

    fn fail(file: &FailureFile, subscriber: &str, number: u32) {
        file.failures.add(&(uuid::Uuid::nil(), subscriber.into()), None, Attempt { number, ..Attempt::default() });
        file.save().unwrap();
    }

    fn numbers(file: &FailureFile, subscriber: &str) -> Vec<u32> {
        let found = file.failures.find(&(uuid::Uuid::nil(), subscriber.into()), None, &AttemptFilter::default(), usize::MAX);
        found.iter().map(|attempt| attempt.number).collect()
    }

    #[test]
    fn a_flood_is_bounded_and_spares_other_subscribers() {
        let data = tempfile::tempdir().unwrap();
        let file = open(data.path());
        fail(&file, "quiet", 7);
        for number in 0..1000 {
            fail(&file, "noisy", number);
            assert!(file.path.metadata().unwrap().len() < 2 * MAX_BYTES as u64 + 1000);
        }
        let kept = numbers(&file, "noisy");
        let reopened = open(data.path());
        assert!(kept.len() < 100 && kept[0] == 999, "{kept:?}");
        assert_eq!((numbers(&reopened, "quiet"), numbers(&reopened, "noisy")), (vec![7], kept));
    }

    #[test]
    fn only_the_newest_failures_keep_their_traces() {
        let data = tempfile::tempdir().unwrap();
        let file = open(data.path());
        let key = (uuid::Uuid::nil(), "s".into());
        for number in 0..30 {
            file.failures.add(&key, None, Attempt { number, trace: Some("x".repeat(2000)), ..Attempt::default() });
            file.save().unwrap();
        }
        for file in [file, open(data.path())] {
            let found = file.failures.find(&key, None, &AttemptFilter::default(), usize::MAX);
            let traced: Vec<u32> = found.iter().filter(|attempt| attempt.trace.is_some()).map(|attempt| attempt.number).collect();
            assert_eq!((found.len(), traced), (30, vec![29, 28]));
        }
    }

    #[test]
    fn a_torn_line_loses_nothing_else() {
        let data = tempfile::tempdir().unwrap();
        let file = open(data.path());
        fail(&file, "s", 1);
        File::options().append(true).open(&file.path).unwrap().write_all(b"{\"queue\":\xff").unwrap();
        fail(&open(data.path()), "s", 2);
        assert_eq!(numbers(&open(data.path()), "s"), [2, 1]);
    }
}
