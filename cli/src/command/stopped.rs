//! Access to the data directory of a stopped broker, or to a backup.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::Path;

use hqueue_storage::data_format::{self, BROKER_NAME_FILE};
use hqueue_storage::disk::RealDisk;

/// Keeps brokers out while the returned file is open, and writes nothing. A backup may have no lock file.
///
/// `advice` is for the user if a broker is running.
pub(super) fn lock(dir: &Path, advice: &str) -> io::Result<Option<File>> {
    // An incomplete backup may have no other file.
    data_format::check(&RealDisk, dir)?;
    let is_known =
        |entry: fs::DirEntry| ["queues", "coordination", BROKER_NAME_FILE].iter().any(|name| entry.file_name() == *name);
    if !fs::read_dir(dir)?.flatten().any(is_known) {
        return Err(io::Error::other("not a data directory; pass the directory that was given to --data"));
    }
    let file = match File::open(dir.join("lock")) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    if let Err(TryLockError::WouldBlock) = file.try_lock_shared() {
        let pid = io::read_to_string(file)?.trim().parse::<u32>().map(|pid| format!(" (pid {pid})")).unwrap_or_default();
        return Err(io::Error::other(format!("it is in use by a broker{pid}; {advice}")));
    }
    Ok(Some(file))
}
