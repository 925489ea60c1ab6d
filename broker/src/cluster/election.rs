//! Leader election for the balancer: the candidate with the lowest sequence number wins.

use std::sync::Arc;

use hqueue_coordination::{NodeKind, Watched, child_of};
use hqueue_metadata::{MetadataError, MetadataStore, paths};
use parking_lot::Mutex;

use super::sessions::SessionBook;

#[derive(Debug)]
pub(super) struct Election {
    store: MetadataStore,
    book: Arc<SessionBook>,
    broker: String,
    /// The path of our latest candidate node, which the watch may not show yet.
    candidate: Mutex<Option<String>>,
}

impl Election {
    pub(super) fn new(store: MetadataStore, book: Arc<SessionBook>, broker: String) -> Self {
        Self { store, book, broker, candidate: Mutex::default() }
    }

    /// Makes sure that this session is a candidate, and returns whether it is the leader.
    pub(super) async fn campaign(&self, watched: &mut Watched, session: i64) -> Result<bool, MetadataError> {
        let names = watched.children(paths::BALANCER).await?.unwrap_or_default();
        let nodes: Vec<String> = names.iter().map(|name| child_of(paths::BALANCER, name)).collect();
        for path in nodes.iter() {
            watched.expect_node(path);
        }
        let mut candidates = Vec::new();
        for path in nodes {
            match watched.node(&path).await?.and_then(|node| node.owner_session) {
                // One of our earlier sessions would otherwise lead until it expires.
                Some(owner) if owner != session && self.book.contains(owner) => drop(self.store.delete(&path).await?),
                owner => candidates.extend(owner),
            }
        }
        if !candidates.contains(&session) && !self.is_candidate(session).await? {
            self.store.create_node(paths::BALANCER, &[]).await?;
            let created =
                self.store.coordinator().create(paths::CANDIDATE, self.broker.as_bytes(), NodeKind::EphemeralSequential).await?;
            *self.candidate.lock() = Some(created.path);
        }
        Ok(candidates.first() == Some(&session))
    }

    pub(super) async fn resign(&self) {
        let Some(path) = self.candidate.lock().take() else { return };
        if let Err(error) = self.store.delete(&path).await {
            tracing::debug!(path, "cannot delete the election znode; it expires with the session: {error}");
        }
    }

    async fn is_candidate(&self, session: i64) -> Result<bool, MetadataError> {
        let Some(path) = self.candidate.lock().clone() else { return Ok(false) };
        Ok(self.store.coordinator().get(&path).await?.is_some_and(|node| node.owner_session == Some(session)))
    }
}
