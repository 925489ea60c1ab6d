//! Implements [`DelayTable`]: opens the tree on first use, and groups the writes of all partitions.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::{Mutex, RwLock};
use tokio::sync::oneshot;
use uuid::Uuid;

use super::damage_note;
use super::salvage::salvage;
use super::tree::{Tree, journal_bytes};
use super::view::{encode_all, key_in, keys_in};
use crate::backup::{PinnedFile, pin_omission};
use crate::delayed::{Change, DelayTable, GROUP_PUTS, KEY_ROWS, Row};
use crate::disk::is_no_space;
use crate::log::layout::folder;
use crate::log::layout::manifest::Marker;
use crate::log::layout::table_kind::TableKind;
use crate::log::shared::Shared;
use crate::store::{IdRuns, StoreError};

/// The size limit of a group with more than one write.
const GROUP_BYTES: usize = 2 << 20;

#[derive(Debug)]
pub(crate) struct LocalTable {
    this: Weak<Self>,
    shared: Arc<Shared>,
    queue_dir: PathBuf,
    uid: Uuid,
    kind: TableKind,
    /// Read-locked while the tree is in use.
    state: RwLock<State>,
    /// `Some` while a commit is scheduled or running.
    waiting: Mutex<Option<VecDeque<Write>>>,
    /// Changes only while `state` is write-locked.
    generation: AtomicU64,
    /// Whether there was a note of damage when the tree was opened, so that the status of a healthy table needs no I/O.
    had_damage: AtomicBool,
}

#[derive(Debug)]
enum State {
    Unopened,
    Open(Arc<Tree>),
    Closed,
}

#[derive(Debug)]
struct Write {
    /// The changes, as the journal stores them.
    encoded: Bytes,
    is_growing: bool,
    done: oneshot::Sender<Result<(), StoreError>>,
}

impl LocalTable {
    pub(crate) fn new(shared: Arc<Shared>, queue_dir: PathBuf, uid: Uuid, kind: TableKind) -> Arc<Self> {
        let (state, waiting) = (RwLock::new(State::Unopened), Mutex::default());
        Arc::new_cyclic(|this| Self {
            this: this.clone(),
            shared,
            queue_dir,
            uid,
            kind,
            state,
            waiting,
            generation: 0.into(),
            had_damage: false.into(),
        })
    }

    /// Blocks until no file is in use.
    pub(crate) fn close(&self) {
        if let State::Open(tree) = std::mem::replace(&mut *self.state.write(), State::Closed) {
            tree.close();
        }
    }

    /// Deletes all idempotency keys and keeps the pending puts. Blocks.
    pub(crate) fn forget_keys(&self) -> Result<(), StoreError> {
        self.with_tree(false, |tree| {
            for partition in tree.partitions()? {
                let keys = key_in(partition, KEY_ROWS.start)..key_in(partition, KEY_ROWS.end);
                loop {
                    let rows = tree.scan(&keys, GROUP_PUTS)?;
                    if rows.is_empty() {
                        break;
                    }
                    let deletions = rows.into_iter().map(|(key, value)| Change::delete(key, value.len())).collect();
                    tree.write(vec![encode_all(&[], deletions)])?;
                }
            }
            Ok(())
        })
    }

    /// Pins the table and the log at the same moment, so that a copy recovers a release in progress as it would after a crash. Blocks.
    pub(crate) fn pin_with(&self, pin_log: impl Fn() -> io::Result<Vec<PinnedFile>>) -> io::Result<Vec<PinnedFile>> {
        self.with_tree(false, |tree| Ok(Some(tree.pin_with(&pin_log)))).map_err(io::Error::other)?.unwrap_or_else(pin_log)
    }

    /// Pins the table alone. A damaged one is left out, which a copy takes for an empty one, and a note says so. Blocks.
    pub(crate) fn pin(&self) -> Result<Vec<PinnedFile>, StoreError> {
        match self.with_tree(false, |tree| tree.pin_with(|| Ok(Vec::new()))) {
            Err(error @ StoreError::Damaged { .. }) => {
                tracing::warn!(%error, "the backup omits the damaged record of {}", self.kind);
                Ok(vec![pin_omission(&self.shared.options.data, self.queue_dir.file_name().unwrap_or_default(), &error)])
            }
            pinned => pinned,
        }
    }

    /// Where damage was skipped, until the operator deletes the note of it.
    pub(crate) fn damage(&self) -> Option<String> {
        if self.had_damage.load(SeqCst) { damage_note::describe(&*self.shared.data.disk, &self.dir()) } else { None }
    }

    fn dir(&self) -> PathBuf {
        self.kind.dir(&self.queue_dir)
    }

    /// Returns the default if there is no table. An open that failed is tried again, so restored files need no restart.
    fn with_tree<T: Default>(&self, create: bool, job: impl FnOnce(&Arc<Tree>) -> io::Result<T>) -> Result<T, StoreError> {
        loop {
            let state = self.state.read();
            match &*state {
                State::Open(tree) if !self.needs_salvage(tree) => {
                    let result = tree.damage().map_or_else(|| job(tree), Err);
                    let needs_salvage = self.needs_salvage(tree);
                    drop(state);
                    if needs_salvage && let Err(error) = &result {
                        self.open(create)?;
                        return Err(StoreError::Damaged {
                            path: self.dir(),
                            reason: format!("{error}, and the rest was saved; try again"),
                        });
                    }
                    return result.map_err(|error| self.error(&error));
                }
                State::Closed => return Err(StoreError::Closed),
                State::Open(_) | State::Unopened => {}
            }
            drop(state);
            if !self.open(create)? {
                return Ok(T::default());
            }
        }
    }

    fn needs_salvage(&self, tree: &Tree) -> bool {
        self.kind == TableKind::Delayed && tree.damage().is_some()
    }

    /// Opens the tree unless a usable one is open. Returns false if there is no table.
    fn open(&self, create: bool) -> Result<bool, StoreError> {
        let disk = &*self.shared.data.disk;
        let open = || Tree::open(&self.shared, self.dir(), self.uid, self.kind, create);
        let mut state = self.state.write();
        let mut opened = match &*state {
            State::Unopened => folder::delete_removed(disk, &self.queue_dir).and_then(|()| open()),
            State::Open(tree) if self.needs_salvage(tree) => {
                tree.repair().map_err(|error| self.error(&error))?;
                tree.close();
                *state = State::Unopened;
                Err(io::ErrorKind::InvalidData.into())
            }
            State::Open(_) | State::Closed => return Ok(true),
        };
        if self.kind == TableKind::Delayed && opened.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::InvalidData) {
            self.generation.fetch_add(1, SeqCst);
            opened = salvage(&self.shared, &self.dir(), self.uid).and_then(|()| open());
        }
        let Some(tree) = opened.map_err(|error| self.error(&error))? else { return Ok(false) };
        self.had_damage.store(damage_note::describe(disk, &self.dir()).is_some(), SeqCst);
        *state = State::Open(tree);
        drop(state);
        self.shared.caches.delayed.enforce(&self.shared.budgets().journals);
        Ok(true)
    }

    fn error(&self, error: &io::Error) -> StoreError {
        // A file was deleted or cut off while the table was open.
        let is_lost = matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof);
        match self.shared.data.error("access", &self.dir(), error) {
            StoreError::Io { path, reason, .. } if is_lost => StoreError::Damaged { path, reason },
            StoreError::Damaged { path, reason } if self.kind == TableKind::Delayed => {
                let marker = self.shared.data.manifest.marker_path(Marker::Table(self.uid, self.kind));
                let remedy = "Restore the directory, or see docs/delayed.md to keep what is left. To give up the delayed messages, \
                              stop the broker and delete the directory and";
                StoreError::Damaged { path, reason: format!("{reason}. {remedy} {}", marker.display()) }
            }
            error => error,
        }
    }

    pub(crate) fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Self) -> Result<T, StoreError> + Send + 'static,
    ) -> BoxFuture<'_, Result<T, StoreError>> {
        Box::pin(async move {
            let table = self.this.upgrade().ok_or(StoreError::Closed)?;
            self.shared.threads.readers.run(move || job(&table)).await.unwrap_or(Err(StoreError::Closed))
        })
    }

    fn enqueue(&self, partition: i16, changes: Vec<Change>, is_growing: bool) -> BoxFuture<'_, Result<(), StoreError>> {
        let (done, result) = oneshot::channel();
        let write = Write { encoded: encode_all(&partition.to_be_bytes(), changes), is_growing, done };
        let mut waiting = self.waiting.lock();
        let was_idle = waiting.is_none();
        waiting.get_or_insert_default().push_back(write);
        drop(waiting);
        if was_idle {
            self.schedule_commit();
        }
        Box::pin(async { result.await.unwrap_or(Err(StoreError::Closed)) })
    }

    fn schedule_commit(&self) {
        if !self.this.upgrade().is_some_and(|table| self.shared.threads.io.submit(move || table.commit())) {
            *self.waiting.lock() = None;
        }
    }

    fn take_group(&self) -> Vec<Write> {
        let mut group = Vec::new();
        let mut bytes = 0;
        if let Some(waiting) = &mut *self.waiting.lock() {
            while waiting.front().is_some_and(|next| group.is_empty() || bytes + next.encoded.len() <= GROUP_BYTES)
                && let Some(write) = waiting.pop_front()
            {
                bytes += write.encoded.len();
                group.push(write);
            }
        }
        group
    }

    /// Refuses the growing writes that would leave too little room to drain or that the format version may not cover, and returns the others.
    fn admit(&self, group: Vec<Write>) -> Vec<Write> {
        if !group.iter().any(|write| write.is_growing) {
            return group;
        }
        let data = &self.shared.data;
        if let Err(error) = data.migration.finish() {
            let error = data.error("write to", &self.shared.options.data, &error);
            let (growing, others): (Vec<_>, _) = group.into_iter().partition(|write| write.is_growing);
            growing.into_iter().for_each(|write| drop(write.done.send(Err(error.clone()))));
            return others;
        }
        let wanted: u64 = group.iter().filter(|write| write.is_growing).map(|write| write.encoded.len() as u64).sum();
        let (free_bytes, mut left) = loop {
            let Ok(free_bytes) = data.disk.free_bytes(&self.queue_dir) else { return group };
            let left = data.drain_room.left(free_bytes, journal_bytes(&self.shared));
            if left >= wanted || !data.make_room(&self.queue_dir) {
                break (free_bytes, left);
            }
        };
        let mut admitted = Vec::with_capacity(group.len());
        for write in group {
            let growth = if write.is_growing { write.encoded.len() as u64 } else { 0 };
            if growth <= left {
                left -= growth;
                admitted.push(write);
            } else {
                drop(write.done.send(Err(StoreError::NoSpace { path: self.dir(), free_bytes })));
            }
        }
        // No write may come to start the merge that makes room.
        if admitted.is_empty()
            && let State::Open(tree) = &*self.state.read()
        {
            tree.resume_merging();
        }
        admitted
    }

    fn commit(&self) {
        let mut changes = Vec::new();
        let mut replies = Vec::new();
        for write in self.admit(self.take_group()) {
            changes.push(write.encoded);
            replies.push(write.done);
        }
        let result = if changes.iter().all(Bytes::is_empty) { Ok(()) } else { self.with_tree(true, |tree| tree.write(changes)) };
        if matches!(result, Err(StoreError::NoSpace { .. })) {
            // The callers try again.
            self.shared.data.make_room(&self.queue_dir);
        }
        replies.into_iter().for_each(|done| drop(done.send(result.clone())));
        self.shared.caches.delayed.enforce(&self.shared.budgets().journals);
        if self.waiting.lock().take_if(|waiting| waiting.is_empty()).is_none() {
            self.schedule_commit();
        }
    }

    /// Waits for the writes that are queued, whose callers may have been cancelled.
    async fn drain(&self) {
        let is_busy = self.waiting.lock().is_some();
        if is_busy {
            drop(self.write(0, Vec::new()).await);
        }
    }

    /// Undoes a failed write. On a full disk, waiting messages must stay readable, so that is left to their next write.
    fn repair(&self) -> Result<(), StoreError> {
        self.with_tree(false, |tree| match tree.repair() {
            Err(error) if self.kind == TableKind::Waiting && is_no_space(&error) => Ok(()),
            repaired => repaired,
        })
    }

    /// Needs no free space.
    fn delete_files(&self) -> Result<(), StoreError> {
        let mut state = self.state.write();
        match &*state {
            State::Open(tree) => {
                tree.close();
                tree.view().runs().iter().for_each(|run| self.shared.data.index.remove_run_index(self.uid, run.info().id));
            }
            State::Closed => return Err(StoreError::Closed),
            State::Unopened => {}
        }
        *state = State::Unopened;
        let remove = |()| folder::remove_table(&*self.shared.data.disk, &self.queue_dir, self.kind);
        self.shared.data.manifest.remove_table(self.uid, self.kind).and_then(remove).map_err(|error| self.error(&error))
    }
}

impl DelayTable for LocalTable {
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<i16>, StoreError>> {
        self.run(|table| table.with_tree(false, |tree| tree.partitions()))
    }

    fn acquire(&self, _: i16) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            self.drain().await;
            self.run(Self::repair).await
        })
    }

    fn scan(&self, partition: i16, keys: Range<Bytes>, limit: usize) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        self.run(move |table| {
            let keys = key_in(partition, &keys.start)..key_in(partition, &keys.end);
            let rows = table.with_tree(false, |tree| tree.scan(&keys, limit))?;
            Ok(rows.into_iter().map(|(key, value)| (key.slice(size_of::<i16>()..), value)).collect())
        })
    }

    fn get_many(&self, partition: i16, keys: Vec<Bytes>) -> BoxFuture<'_, Result<Vec<Option<Bytes>>, StoreError>> {
        let keys = keys_in(partition, &keys);
        self.run(move |table| {
            let mut values = table.with_tree(false, |tree| tree.get_many(&keys))?;
            // The list is empty if there is no table yet.
            values.resize(keys.len(), None);
            Ok(values)
        })
    }

    fn write(&self, partition: i16, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        self.enqueue(partition, changes, false)
    }

    fn write_growing(&self, partition: i16, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        self.enqueue(partition, changes, true)
    }

    fn generation(&self) -> u64 {
        self.generation.load(SeqCst)
    }

    fn clear(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async {
            self.drain().await;
            self.run(Self::delete_files).await
        })
    }

    /// Reopening the log decides a failed append for all readers.
    fn retract<'a>(&'a self, _: i16, _: &'a IdRuns) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(std::future::ready(Ok(())))
    }
}
