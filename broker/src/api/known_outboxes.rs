//! Remembers the outboxes that this cluster has relayed, to notice when no running broker has one of them in `--outbox`.

use std::collections::BTreeSet;

use hqueue_coordination::{Node, Observed, create_all};
use hqueue_metadata::{MetadataError, MetadataStore, Record, paths};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::context::Context;
use crate::refusal::Refusal;

const PATH: &str = "/store/outboxes";

#[derive(Default, Deserialize, Serialize)]
struct OutboxesRecord {
    databases: BTreeSet<String>,
}

impl Record for OutboxesRecord {}

#[derive(Debug)]
pub struct KnownOutboxes {
    metadata: MetadataStore,
    node: watch::Receiver<Observed<Option<Node>>>,
}

impl KnownOutboxes {
    pub fn watch(metadata: MetadataStore) -> Self {
        Self { node: metadata.coordinator().watch_node(PATH), metadata }
    }

    #[cfg_attr(not(feature = "postgres"), allow(dead_code))]
    pub async fn remember(&self, database: &str) -> Result<(), MetadataError> {
        if self.databases().contains(database) {
            return Ok(());
        }
        create_all(&**self.metadata.coordinator(), paths::STORE).await?;
        self.metadata.create(PATH, &OutboxesRecord::default()).await?;
        let insert = |record: &mut OutboxesRecord| {
            record.databases.insert(database.to_owned());
            Ok(())
        };
        self.metadata.update(PATH, insert).await.map(drop)
    }

    fn databases(&self) -> BTreeSet<String> {
        let Observed::Seen(Some(node)) = &*self.node.borrow() else { return BTreeSet::new() };
        OutboxesRecord::from_payload(&node.payload).unwrap_or_default().databases
    }
}

/// The known outboxes that no running broker has. It is empty if this broker cannot tell.
pub fn without_relay(context: &Context) -> BTreeSet<String> {
    let known = context.known_outboxes.databases();
    of_running_brokers(context).map(|configured| &known - &configured).unwrap_or_default()
}

/// Forgets the outboxes that no running broker has, and returns them. One that is relayed again is also remembered again.
pub async fn forget(context: &Context) -> Result<Vec<String>, Refusal> {
    let configured = of_running_brokers(context)?;
    let mut forgotten = Vec::new();
    let remove = |record: &mut OutboxesRecord| {
        forgotten = record.databases.difference(&configured).cloned().collect();
        record.databases.retain(|database| configured.contains(database));
        Ok::<_, Refusal>(())
    };
    context.metadata.update(PATH, remove).await?;
    Ok(forgotten)
}

/// Fails if the list of brokers may be stale.
fn of_running_brokers(context: &Context) -> Result<BTreeSet<String>, Refusal> {
    context.router.require_session()?;
    let members = context.router.placement().cluster().map(|cluster| cluster.members.brokers()).unwrap_or_default();
    Ok(members.values().flat_map(|member| &member.outboxes).chain(&context.identity.outboxes).cloned().collect())
}
