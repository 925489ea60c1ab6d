//! What the services of one broker share.

use std::path::PathBuf;
use std::sync::Arc;

use hqueue_metadata::MetadataStore;
use hqueue_protocol::generated::TProblem;
use hqueue_storage::admin::StoreAdmin;
use parking_lot::Mutex;

use super::access::AccessControl;
use super::known_outboxes::KnownOutboxes;
use super::outbox_report::OutboxReports;
use crate::catalog::QueueRegistry;
use crate::dead_letters::DeadLetters;
use crate::memory::Budget;
use crate::memory::Ledger;
use crate::peer::Origin;
use crate::peer::Router;
use crate::peer::job_calls::{ChangeLetters, ChangedLetters, LetterChange};
use crate::refusal::Refusal;
use crate::subscription::{CheckpointUpdater, Transports};
use crate::tasks::TaskScope;
use crate::webhook::ProxyClient;

/// This broker's name, advertised address and data directory.
#[derive(Debug)]
pub struct BrokerIdentity {
    pub name: String,
    pub address: String,
    pub data: PathBuf,
    /// What `identify` reports.
    pub cluster_id: String,
    /// The databases in `--outbox`.
    pub outboxes: Vec<String>,
}

#[derive(Debug)]
pub struct Context {
    pub identity: BrokerIdentity,
    pub access: Arc<AccessControl>,
    pub metadata: MetadataStore,
    pub registry: Arc<QueueRegistry>,
    pub router: Arc<Router>,
    pub store: Arc<dyn StoreAdmin>,
    pub memory: Ledger,
    pub outboxes: Arc<OutboxReports>,
    pub known_outboxes: KnownOutboxes,
    /// The problems that the latest inspection of the store has found. It is too slow to repeat for every scrape.
    pub inspected: Mutex<Vec<TProblem>>,
    pub checkpoints: Arc<CheckpointUpdater>,
    /// How deliveries reach their endpoints.
    pub transports: Arc<dyn Transports>,
    /// The broker was started with `--hold-delivery`.
    pub hold_delivery: bool,
    /// Its `--webhook-proxy`.
    pub proxy: Option<Arc<ProxyClient>>,
    pub scope: TaskScope,
    pub dead_letters: DeadLetters,
    /// The memory of redrives and retries.
    pub redrives: Budget,
}

impl Context {
    pub async fn change_letters(&self, origin: Origin, question: ChangeLetters) -> Result<ChangedLetters, Refusal> {
        self.dead_letters.change(origin, &self.redrives, question).await
    }

    /// Makes the retried jobs of one subscriber, or of all, dead again. It follows a command that has succeeded, and so cannot fail it.
    pub async fn end_retries(&self, queue: &str, subscriber: Option<&str>) {
        let question = ChangeLetters {
            queue: queue.to_owned(),
            subscriber: subscriber.map(str::to_owned),
            change: LetterChange::EndRetries,
        };
        if let Err(refusal) = self.change_letters(Origin::Client, question).await {
            tracing::warn!(queue, subscriber, "dead jobs that were being retried may still run: {refusal}");
        }
    }
}
