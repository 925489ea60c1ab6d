//! Queue-level administration of a store.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use uuid::Uuid;

use crate::store::{CommitListener, MessageStore, QueueSpec, QueueStore, StoreError, StoredQueue};

/// Store-specific settings or properties of a queue, by key.
pub type Properties = BTreeMap<String, String>;

/// What the broker must know about a kind of store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// What messages to users call it.
    pub name: &'static str,
    /// All brokers see the same messages, so any of them can [acquire](QueueStore::acquire) any partition.
    pub is_shared: bool,
    /// Calls may take arbitrarily long, and are safe to cancel.
    pub may_hang: bool,
}

impl Capabilities {
    pub const LOCAL: Self = Self { name: "the store", is_shared: false, may_hang: false };

    /// A database that all brokers reach over the network.
    #[must_use]
    pub const fn shared(name: &'static str) -> Self {
        Self { name, is_shared: true, may_hang: true }
    }
}

/// The operations that depend on how a store lays out a queue. The defaults suit a store that is private to one broker.
pub trait StoreAdmin: MessageStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities::LOCAL
    }

    /// Rejects a size limit that the store cannot enforce, with advice for the user.
    fn check_size_limit(&self, _max_bytes: u64) -> Result<(), String> {
        Ok(())
    }

    /// What a user should know about valid settings, such as that one has no effect.
    fn notices(&self, settings: &Properties) -> Vec<String> {
        settings.keys().map(|key| format!("{key} is kept, but has no effect on the embedded log")).collect()
    }

    /// Validates the store-specific settings of a new queue.
    fn check_settings(&self, _settings: &Properties) -> Result<(), String> {
        Ok(())
    }

    /// Like [`MessageStore::open_queue`], applying `settings` if the queue is created.
    fn open_configured<'a>(
        &'a self,
        spec: QueueSpec,
        _settings: &'a Properties,
        listener: Arc<dyn CommitListener>,
    ) -> BoxFuture<'a, Result<Arc<dyn QueueStore>, StoreError>> {
        self.open_queue(spec, listener)
    }

    /// Records that the store has held this queue before, so that opening it fails if its data is missing.
    fn expect_queue(&self, _name: &str, _uid: Uuid) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(ready(Ok(())))
    }

    /// The part of [`MessageStore::stored_queues`] that has this name.
    fn stored_queues_named<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Vec<StoredQueue>, StoreError>> {
        Box::pin(async move { Ok(self.stored_queues().await?.into_iter().filter(|stored| stored.name == name).collect()) })
    }

    /// Releases this broker's handle to a queue and keeps its messages.
    fn detach<'a>(&'a self, _name: &'a str, _uid: Uuid) -> BoxFuture<'a, ()> {
        Box::pin(ready(()))
    }

    /// Deletes a queue's messages, whether or not it is open on this broker.
    fn destroy<'a>(&'a self, name: &'a str, uid: Uuid, _partitions: i16) -> BoxFuture<'a, Result<(), StoreError>> {
        self.remove_queue(name, uid)
    }

    /// Makes a queue writable again after an interrupted [`truncate_unowned`](Self::truncate_unowned).
    fn ensure_writable<'a>(&'a self, _name: &'a str) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(ready(Ok(())))
    }

    /// Deletes all messages of a shared queue while no broker owns a partition. Aborts once `has_lock` returns false.
    fn truncate_unowned<'a>(
        &'a self,
        name: &'a str,
        _uid: Uuid,
        _has_lock: &'a (dyn Fn() -> bool + Send + Sync),
    ) -> BoxFuture<'a, Result<(), StoreError>> {
        let reason = format!("the store of queue {name} is not shared between brokers");
        Box::pin(ready(Err(StoreError::Remote { what: "truncating a shared queue", reason, retryable: false })))
    }

    /// Updates the TTL by which a remote store deletes the queue's data on its own.
    fn set_storage_ttl<'a>(&'a self, _name: &'a str, _ttl_ms: i64) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(ready(Ok(())))
    }

    /// Store-specific properties for `describe`.
    fn properties<'a>(&'a self, _name: &'a str) -> BoxFuture<'a, Option<Properties>> {
        Box::pin(ready(None))
    }

    /// Problems to show in the status of an open queue.
    fn warnings(&self, _name: &str) -> Vec<String> {
        Vec::new()
    }

    /// Whether one of an open queue's [`warnings`](Self::warnings) is that acknowledged messages are missing.
    fn has_lost_messages(&self, _name: &str) -> bool {
        false
    }

    /// Examines the database behind the store, and returns problems to show in the status of the cluster.
    fn inspect(&self) -> BoxFuture<'_, Vec<String>> {
        Box::pin(ready(Vec::new()))
    }

    /// Like [`inspect`](Self::inspect), for what may be intended and so must not fail a check.
    fn inspect_for_notices(&self) -> BoxFuture<'_, Vec<String>> {
        Box::pin(ready(Vec::new()))
    }

    /// The host that stores each partition, or `None` if that is the owning broker.
    fn data_hosts<'a>(&'a self, _name: &'a str, _partitions: i16) -> BoxFuture<'a, Result<Option<Vec<String>>, StoreError>> {
        Box::pin(ready(Ok(None)))
    }
}
