//! What the releasers of one queue share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};

use hqueue_protocol::names::QueueName;
use hqueue_storage::delayed::Declarations;
use hqueue_storage::store::QueueStore;
use tokio::sync::{RwLock, Semaphore};
use tokio_util::sync::CancellationToken;

use super::history::PutHistory;
use crate::cluster::Ownership;
use crate::memory::ReleaseBudget;

#[derive(Debug)]
pub(super) struct Context {
    pub(super) queue: QueueName,
    pub(super) store: Arc<dyn QueueStore>,
    pub(super) history: Arc<PutHistory>,
    pub(super) declarations: Arc<Declarations>,
    pub(super) ownership: Arc<Ownership>,
    pub(super) disabled: Arc<AtomicBool>,
    /// Cancelled when the queue closes or the broker stops.
    pub(super) stop: CancellationToken,
    /// Read-locked by each step of a releaser, and write-locked to truncate.
    pub(super) steps: RwLock<()>,
    /// Limits this queue's concurrent releases.
    pub(super) releases: Semaphore,
    pub(super) memory: Arc<ReleaseBudget>,
    pub(super) ttl_ms: AtomicI64,
    /// Messages from before this time expired under an earlier, shorter TTL.
    pub(super) former_cutoff_ms: AtomicI64,
    pub(super) key_window_ms: AtomicI64,
    /// This broker's share of the queue's size limit.
    pub(super) max_bytes: AtomicU64,
    /// Of all partitions, including the puts that are being written.
    pub(super) pending_bytes: AtomicU64,
    pub(super) released: AtomicU64,
    pub(super) cancelled: AtomicU64,
}
