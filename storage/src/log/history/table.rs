//! Implements [`HistoryTable`]. A queue without history has no tree, and costs no I/O after it is opened.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use uuid::Uuid;

use super::file::HistoryDir;
use super::row::HaveGone;
use super::tree::Tree;
use crate::backup::PinnedFile;
use crate::delayed::Row;
use crate::log::delayed::{ALL_KEYS, key_in};
use crate::log::shared::Shared;
use crate::log::shared::expendable::Expendable;
use crate::store::StoreError;
use crate::{HistoryRow, HistoryTable};

#[derive(Debug)]
pub(crate) struct LocalHistory {
    this: Weak<Self>,
    shared: Arc<Shared>,
    dir: Arc<HistoryDir>,
    tree: OnceLock<Arc<Tree>>,
    /// Held while the tree is opened or closed.
    opening: Mutex<()>,
    may_exist: AtomicBool,
    is_closed: AtomicBool,
}

impl LocalHistory {
    /// Opens existing files at once, so that the first put can have their space. If that fails, each later use tries again. Blocks.
    pub(crate) fn open(shared: &Arc<Shared>, queue_dir: &Path, uid: Uuid) -> Arc<Self> {
        let dir = HistoryDir::new(Arc::clone(&shared.data.disk), queue_dir, uid);
        let history = Arc::new_cyclic(|this| Self {
            this: this.clone(),
            shared: Arc::clone(shared),
            may_exist: dir.disk.exists(&dir.path).unwrap_or(true).into(),
            dir,
            tree: OnceLock::new(),
            opening: Mutex::default(),
            is_closed: false.into(),
        });
        if let Err(error) = history.with_tree(|_| Ok(())) {
            tracing::warn!(%error, "a queue is opened without its history");
        }
        history
    }

    /// Blocks until nothing is being written.
    pub(crate) fn close(&self) {
        let _opening = self.opening.lock();
        self.is_closed.store(true, SeqCst);
        if let Some(tree) = self.tree.get() {
            tree.close();
        }
    }

    /// Blocks.
    pub(crate) fn sweep(&self, have_gone: HaveGone<'_>, cutoff_ms: i64) {
        if let Err(error) = self.with_tree(|tree| tree.sweep(have_gone, cutoff_ms)) {
            tracing::debug!(%error, "the expiry of history will be retried");
        }
    }

    /// Blocks.
    pub(crate) fn pin(&self) -> Vec<PinnedFile> {
        let pinned = self.with_tree(|tree| Ok(tree.pin()));
        pinned.inspect_err(|error| tracing::warn!(%error, "the backup omits a queue's history")).unwrap_or_default()
    }

    pub(crate) fn disk_bytes(&self) -> u64 {
        self.tree.get().map_or(0, |tree| tree.bytes())
    }

    /// The rows of all partitions that follow `last`.
    pub(crate) async fn rows_after(&self, last: Option<&HistoryRow>, limit: usize) -> Result<Vec<HistoryRow>, StoreError> {
        let start = last.map(|last| key_in(last.partition, &[&last.key[..], &[0]].concat()));
        self.read(start.unwrap_or_default()..ALL_KEYS.end.clone(), limit).await
    }

    async fn read(&self, keys: Range<Bytes>, limit: usize) -> Result<Vec<HistoryRow>, StoreError> {
        self.check_open()?;
        if keys.is_empty() || !self.may_exist.load(SeqCst) {
            return Ok(Vec::new());
        }
        let history = self.this.upgrade().ok_or(StoreError::Closed)?;
        let scan = move || history.with_tree(|tree| tree.scan(&keys, limit));
        self.shared.threads.readers.run(scan).await.unwrap_or(Err(StoreError::Closed))
    }

    /// Returns the default if there is no history.
    fn with_tree<T: Default>(&self, job: impl FnOnce(&Arc<Tree>) -> io::Result<T>) -> Result<T, StoreError> {
        if !self.may_exist.load(SeqCst) {
            return Ok(T::default());
        }
        let result = job(self.tree()?);
        self.check_open()?;
        result.map_err(|error| self.error(&error))
    }

    fn tree(&self) -> Result<&Arc<Tree>, StoreError> {
        let _opening = self.opening.lock();
        self.check_open()?;
        if let Some(tree) = self.tree.get() {
            return Ok(tree);
        }
        let tree = Tree::open(&self.shared, &self.dir).map_err(|error| self.error(&error))?;
        self.limit_memory();
        Ok(self.tree.get_or_init(|| tree))
    }

    fn limit_memory(&self) {
        self.shared.caches.delayed.enforce(&self.shared.budgets().journals);
    }

    fn check_open(&self) -> Result<(), StoreError> {
        if self.is_closed.load(SeqCst) { Err(StoreError::Closed) } else { Ok(()) }
    }

    fn error(&self, error: &io::Error) -> StoreError {
        self.shared.data.error("access", &self.dir.path, error)
    }
}

impl HistoryTable for LocalHistory {
    fn append(&self, rows: Vec<HistoryRow>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            self.check_open()?;
            if rows.is_empty() {
                return Ok(());
            }
            self.may_exist.store(true, SeqCst);
            let history = self.this.upgrade().ok_or(StoreError::Closed)?;
            let append = move || history.with_tree(|tree| tree.append(rows)).inspect(|()| history.limit_memory());
            let threads = self.shared.threads.history().map_err(|error| self.error(&error))?;
            threads.run(append).await.unwrap_or(Err(StoreError::Closed))
        })
    }

    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        Box::pin(async move {
            let rows = self.read(key_in(partition, &keys.start)..key_in(partition, &keys.end), limit).await?;
            Ok(rows.into_iter().map(|row| (row.key, row.value)).collect())
        })
    }

    fn last_loss(&self) -> Option<(i64, String)> {
        self.tree.get()?.last_loss()
    }
}
