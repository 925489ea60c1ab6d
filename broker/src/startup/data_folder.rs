//! The folder of a broker: one broker at a time, with a name that stays.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use hqueue_storage::backup;
use hqueue_storage::data_format::{self, BROKER_NAME_FILE};
use hqueue_storage::disk::{RealDisk, is_no_space};
use uuid::Uuid;

/// How long a start waits for the lock: a process that was just stopped may still be exiting.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
const LOCK_RETRY: Duration = Duration::from_millis(20);

/// A data folder that is ours. The lock ends with it, also when the process is killed.
#[derive(Debug)]
pub struct DataFolder {
    path: PathBuf,
    _lock: File,
}

/// Why a data folder cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataFolderError {
    #[error("the data directory {path} is in use by another process{}", pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default())]
    InUse { path: PathBuf, pid: Option<u32> },
    #[error("the data directory {path} cannot be used: {error}")]
    Io { path: PathBuf, error: io::Error },
}

impl DataFolder {
    /// Creates the directory if needed, and locks it. Fails on an unknown format version, and on a damaged backup.
    pub fn open(path: &Path) -> Result<Self, DataFolderError> {
        let failed = |error| DataFolderError::Io { path: path.to_owned(), error };
        fs::create_dir_all(path).map_err(failed)?;
        // A directory that is refused gets no lock file, which would mark a backup as used.
        data_format::check(&RealDisk, path).and_then(|_| backup::check_before_start(&RealDisk, path)).map_err(failed)?;
        let folder = Self { path: path.to_owned(), _lock: lock(path)? };
        backup::discard_list(&RealDisk, path).map_err(failed)?;
        Ok(folder)
    }

    /// Raises the format version for a shared store. The local log does that in its own migration.
    pub fn upgrade_format(&self) -> Result<(), DataFolderError> {
        match data_format::upgrade(&RealDisk, &self.path) {
            // Every version describes such a directory, so this can wait for the next start.
            Err(error) if is_no_space(&error) => Ok(()),
            upgraded => upgraded.map_err(|error| DataFolderError::Io { path: self.path.clone(), error }),
        }
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Where the id of the cluster is kept.
    #[must_use]
    pub fn cluster_file(&self) -> PathBuf {
        self.path.join("cluster")
    }

    /// The cluster that the folder belongs to; `None`: none yet.
    pub fn cluster_id(&self) -> Result<Option<String>, DataFolderError> {
        let path = self.cluster_file();
        match fs::read_to_string(&path) {
            Ok(id) => Ok(Some(id.trim().to_owned()).filter(|id| !id.is_empty())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(DataFolderError::Io { path, error }),
        }
    }

    /// Keeps the id of the cluster, durably.
    pub fn keep_cluster_id(&self, id: &str) -> Result<(), DataFolderError> {
        let path = self.cluster_file();
        if self.cluster_id()?.as_deref() == Some(id) {
            return Ok(());
        }
        let failed = |error| DataFolderError::Io { path: path.clone(), error };
        let unfinished = self.path.join("cluster.new");
        let mut file = File::create(&unfinished).map_err(failed)?;
        file.write_all(id.as_bytes()).and_then(|()| file.sync_all()).map_err(failed)?;
        fs::rename(&unfinished, &path).map_err(failed)?;
        File::open(&self.path).and_then(|folder| folder.sync_all()).map_err(failed)
    }

    /// There are messages of queues in it.
    #[must_use]
    pub fn has_queues(&self) -> bool {
        let holds_messages = |name: &str| name == ".quarantine" || may_be_queue(name);
        fs::read_dir(self.path.join("queues")).is_ok_and(|mut entries| {
            entries.any(|entry| entry.map_or(true, |entry| holds_messages(&entry.file_name().to_string_lossy())))
        })
    }

    /// Whether the broker has ever registered in a cluster, as opposed to running standalone.
    #[must_use]
    pub fn has_been_member(&self) -> bool {
        self.sessions_file().exists()
    }

    /// Where the ids of the broker's recent coordination sessions are kept.
    #[must_use]
    pub fn sessions_file(&self) -> PathBuf {
        self.path.join("sessions")
    }

    /// The broker's name: made at the first start, kept in the folder.
    pub fn broker_name(&self) -> Result<String, DataFolderError> {
        let path = self.path.join(BROKER_NAME_FILE);
        let failed = |error| DataFolderError::Io { path: path.clone(), error };
        // The name is the first line. A second one may follow, which is not UTF-8.
        match fs::read(&path).map(|bytes| String::from_utf8_lossy(&bytes).trim().lines().next().unwrap_or_default().to_owned()) {
            Ok(name) if !name.trim().is_empty() => return Ok(name.trim().to_owned()),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(failed(error)),
        }
        let name = format!("broker-{}", Uuid::new_v4().simple());
        let unfinished = self.path.join("broker-name.new");
        let mut file = File::create(&unfinished).map_err(failed)?;
        file.write_all(name.as_bytes()).and_then(|()| file.sync_all()).map_err(failed)?;
        fs::rename(&unfinished, &path).map_err(failed)?;
        File::open(&self.path).and_then(|folder| folder.sync_all()).map_err(failed)?;
        Ok(name)
    }
}

impl DataFolder {
    /// Folders of queues that are not among `known`. A queue that was dropped while this broker was away leaves its messages here, and
    /// so does every queue when the broker is sent to a wrong root: whoever knows which it is has to remove them.
    #[must_use]
    pub fn unknown_queues(&self, known: impl Fn(&str) -> bool) -> Vec<PathBuf> {
        let folders = fs::read_dir(self.path.join("queues")).into_iter().flatten().flatten();
        let is_unknown = |path: &PathBuf| {
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            may_be_queue(name) && !known(name)
        };
        let mut unknown: Vec<PathBuf> = folders.map(|entry| entry.path()).filter(is_unknown).collect();
        unknown.sort();
        unknown
    }
}

/// A mounted volume brings entries of its own, such as `lost+found` or `.snapshot`.
fn may_be_queue(name: &str) -> bool {
    !name.starts_with('.') && name != "lost+found"
}

/// Takes the data lock and writes our pid into its file.
fn lock(dir: &Path) -> Result<File, DataFolderError> {
    let failed = |error| DataFolderError::Io { path: dir.to_owned(), error };
    let path = dir.join("lock");
    let mut file = OpenOptions::new().create(true).truncate(false).write(true).open(&path).map_err(failed)?;
    let deadline = Instant::now() + LOCK_TIMEOUT;
    while let Err(error) = file.try_lock() {
        match error {
            TryLockError::WouldBlock if Instant::now() < deadline => std::thread::sleep(LOCK_RETRY),
            TryLockError::WouldBlock => {
                // If the lock is only shared, `hqueue verify` holds it and the pid is that of an earlier broker.
                let text = file.try_lock_shared().err().and_then(|_| fs::read_to_string(&path).ok());
                return Err(DataFolderError::InUse { path: dir.to_owned(), pid: text.and_then(|text| text.trim().parse().ok()) });
            }
            TryLockError::Error(error) => return Err(failed(error)),
        }
    }
    // Best effort: a broker must start on a full disk.
    let _ = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_has_one_broker_at_a_time() {
        let folder = tempfile::tempdir().unwrap();
        let first = DataFolder::open(folder.path()).unwrap();
        let error = DataFolder::open(folder.path()).unwrap_err();
        assert!(error.to_string().contains(folder.path().to_str().unwrap()), "{error}");
        assert!(error.to_string().contains(&format!("pid {}", std::process::id())), "{error}");
        std::thread::spawn(move || {
            std::thread::sleep(LOCK_RETRY * 5);
            drop(first);
        });
        DataFolder::open(folder.path()).unwrap();
    }

    #[test]
    fn an_upgrade_raises_the_version_and_keeps_a_name_with_a_fence_line() {
        let dir = tempfile::tempdir().unwrap();
        let folder = DataFolder::open(dir.path()).unwrap();
        fs::write(dir.path().join(BROKER_NAME_FILE), b"one\n\xff Keep this line\n").unwrap();
        folder.upgrade_format().unwrap();
        assert_eq!(data_format::check(&RealDisk, dir.path()).unwrap(), data_format::VERSION);
        assert_eq!(folder.broker_name().unwrap(), "one");
    }

    #[test]
    fn the_name_stays() {
        let folder = tempfile::tempdir().unwrap();
        let name = DataFolder::open(folder.path()).unwrap().broker_name().unwrap();
        assert_eq!(DataFolder::open(folder.path()).unwrap().broker_name().unwrap(), name);
    }
}
