//! Creates, alters and removes the table of a history along with that of its queue. A failure here never fails the queue's command.

use std::sync::Arc;

use uuid::Uuid;

use crate::gateway::GatewayError;
use crate::store::marker;
use crate::store::queue_table::QueueTable;
use crate::store::record::FAMILY;
use crate::store::shared::Shared;
use crate::table::{self, MayGoOn, TableName, TableSpec};

const PREFIX: &str = "hqueue.history.";
/// The attribute with the queue's name.
const QUEUE: &str = "hqueue.queue";

pub(super) fn name(shared: &Shared, incarnation: Uuid) -> TableName {
    TableName::new(&shared.options.namespace, &format!("{PREFIX}{}", incarnation.simple()))
}

/// Makes sure that the table exists, is enabled and has the TTL of the queue's table. Other brokers may do the same concurrently.
pub(super) async fn prepare(queue: &QueueTable) -> Result<(), GatewayError> {
    let gateways = &queue.shared.gateways;
    let deadline = queue.shared.table_deadline();
    let history = name(&queue.shared, queue.identity.incarnation);
    let messages = table::describe(gateways, &queue.name, deadline).await?;
    let Some(messages) = messages.filter(|found| found.identity == Some(queue.identity)) else {
        return Err(GatewayError::Failed { message: format!("table {} is missing", queue.name), can_retry: true });
    };
    if !table::exists(gateways, &history, deadline).await? {
        let spec = TableSpec {
            ttl_seconds: messages.ttl_seconds,
            families: vec![FAMILY.to_vec()],
            attributes: [(QUEUE.to_owned(), queue.name.name.clone())].into(),
            ..TableSpec::default()
        };
        table::create(gateways, &history, &spec, queue.identity.uid, deadline).await?;
    }
    table::set_enabled(gateways, &history, true, deadline).await?;
    table::set_ttl(gateways, &history, messages.ttl_seconds, deadline).await
}

/// Gives the history, if there is one, the TTL that the queue's table has now.
pub(in crate::store) async fn follow_ttl(shared: &Shared, queue: &TableName) {
    let deadline = shared.table_deadline();
    let followed = async {
        let Some(messages) = table::describe(&shared.gateways, queue, deadline).await? else { return Ok(()) };
        if let Some(history) = messages.identity.map(|identity| name(shared, identity.incarnation))
            && table::exists(&shared.gateways, &history, deadline).await?
        {
            table::set_ttl(&shared.gateways, &history, messages.ttl_seconds, deadline).await?;
        }
        Ok::<_, GatewayError>(())
    };
    if let Err(error) = followed.await {
        tracing::warn!(table = %queue, %error, "a queue's history keeps its former TTL until it is next written");
    }
}

pub(in crate::store) async fn truncate(queue: &QueueTable, has_lock: MayGoOn<'_>) {
    let gateways = &queue.shared.gateways;
    let deadline = queue.shared.table_deadline();
    let history = name(&queue.shared, queue.identity.incarnation);
    let truncated = match table::exists(gateways, &history, deadline).await {
        Ok(true) => table::truncate(gateways, &history, deadline, has_lock).await,
        other => other.map(drop),
    };
    if let Err(error) = truncated {
        tracing::warn!(table = %history, %error, "the history of truncated messages stays until it expires");
    }
}

pub(in crate::store) async fn remove(shared: &Shared, incarnation: Uuid) {
    let history = name(shared, incarnation);
    if let Err(error) = remove_if_orphaned(shared, &history).await {
        tracing::warn!(table = %history, %error, "the history of a dropped queue stays until the next start");
    }
}

/// Removes the histories whose queue has been dropped. It runs once after each start.
pub(in crate::store) async fn remove_orphans(shared: Arc<Shared>) {
    let names = match table::list(&shared.gateways, &shared.options.namespace, shared.table_deadline()).await {
        Ok(names) => names,
        Err(error) => return tracing::debug!(%error, "cannot look for the history of dropped queues"),
    };
    for incarnation in names.iter().filter_map(|name| Uuid::try_parse(name.strip_prefix(PREFIX)?).ok()) {
        remove(&shared, incarnation).await;
    }
}

/// A queue has been dropped if both its table and its marker are gone. Either alone can be missing during a restore.
async fn remove_if_orphaned(shared: &Shared, history: &TableName) -> Result<(), GatewayError> {
    let deadline = shared.table_deadline();
    let Some(found) = table::describe(&shared.gateways, history, deadline).await? else { return Ok(()) };
    let Some((identity, queue)) = found.identity.zip(found.attributes.get(QUEUE)) else { return Ok(()) };
    let queue = TableName::new(&history.namespace, queue);
    let current = match marker::read(shared, &queue, identity.uid).await? {
        None => table::describe(&shared.gateways, &queue, deadline).await?.and_then(|found| Some(found.identity?.incarnation)),
        marked => marked,
    };
    if current.is_some_and(|incarnation| name(shared, incarnation) == *history) {
        return Ok(());
    }
    table::remove(&shared.gateways, history, identity.incarnation, deadline).await
}
