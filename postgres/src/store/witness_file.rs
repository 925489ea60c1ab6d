//! Keeps the witnesses' ids across a restart, because a database is usually restored while its brokers are stopped.
//!
//! ```text
//! QUEUE-UID PARTITION=ID PARTITION=ID ...      one line per queue
//! ```
//!
//! The file is disposable. It is not synced, and a line that is incomplete or not understood is ignored.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, io};

use parking_lot::Mutex;
use uuid::Uuid;

use super::lost::LastIds;

#[derive(Debug)]
pub(super) struct WitnessFile {
    /// Locked while the file is written.
    path: Arc<Mutex<PathBuf>>,
    /// The ids of the queues that have not been opened yet.
    unclaimed: Mutex<HashMap<Uuid, LastIds>>,
}

impl WitnessFile {
    pub(super) fn load(path: PathBuf) -> Self {
        let unclaimed = Mutex::new(decode(&String::from_utf8_lossy(&fs::read(&path).unwrap_or_default())));
        Self { path: Arc::new(Mutex::new(path)), unclaimed }
    }

    pub(super) fn take(&self, queue: Uuid) -> LastIds {
        self.unclaimed.lock().remove(&queue).unwrap_or_default()
    }

    pub(super) async fn save(&self, queues: &[(Uuid, LastIds)]) {
        let text: String = queues.iter().filter_map(|(queue, ids)| encode(*queue, ids)).collect();
        let path = Arc::clone(&self.path);
        let write = move || -> io::Result<()> {
            let path = path.lock();
            let temporary = path.with_extension("tmp");
            fs::write(&temporary, text)?;
            fs::rename(temporary, &*path)
        };
        if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
            tracing::debug!(%error, "cannot save the last acknowledged ids");
        }
    }
}

fn encode(queue: Uuid, ids: &LastIds) -> Option<String> {
    let entries: Vec<String> = ids.iter().map(|(partition, id)| format!("{partition}={id}")).collect();
    (!entries.is_empty()).then(|| format!("{queue} {}\n", entries.join(" ")))
}

fn decode(text: &str) -> HashMap<Uuid, LastIds> {
    text.split_inclusive('\n').filter_map(decode_line).collect()
}

fn decode_line(line: &str) -> Option<(Uuid, LastIds)> {
    let (queue, entries) = line.strip_suffix('\n')?.split_once(' ')?;
    let entry = |entry: &str| {
        let (partition, id) = entry.split_once('=')?;
        Some((partition.parse().ok()?, id.parse().ok()?))
    };
    Some((queue.parse().ok()?, entries.split(' ').map(entry).collect::<Option<LastIds>>()?))
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::id::MessageId;

    use super::*;

    /// The stored form, which must stay readable.
    const LINE: &str = "00000000-0000-0000-0000-000000000007 0=1700000000000:12 3=1700000000001:0\n";

    #[test]
    fn only_complete_lines_are_read() {
        let queue = Uuid::from_u128(7);
        let ids = vec![(0, MessageId::new(1_700_000_000_000, 12)), (3, MessageId::new(1_700_000_000_001, 0))];
        assert_eq!(encode(queue, &ids).unwrap(), LINE);
        assert_eq!(decode(&format!("\0 damaged\n{LINE}")), HashMap::from([(queue, ids)]));
        assert!((0..LINE.len()).all(|length| decode(&LINE[..length]).is_empty()));
    }
}
