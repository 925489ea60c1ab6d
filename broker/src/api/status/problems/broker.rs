//! The problems of this broker, its store and its cluster.

use std::time::Duration;

use hqueue_protocol::generated::TProblem;
use hqueue_storage::store::StoredQueue;

use crate::api::context::Context;
use crate::api::known_outboxes;
use crate::catalog::Loss;
use crate::placement::Placement;
use crate::problem::{Kind, Severity};

/// Work takes turns for memory all the time, but a turn comes within milliseconds. Reads give up after 8 s.
const MAX_MEMORY_WAIT: Duration = Duration::from_secs(5);

/// The problems that the status of every queue shows.
pub fn of_all_queues(context: &Context) -> Vec<TProblem> {
    let name = &context.identity.name;
    let mut all = Vec::new();
    let mut add = |kind: Kind, text: String| all.push(TProblem { broker: Some(name.clone()), ..kind.of_all_queues(text) });
    if context.hold_delivery {
        let expiry = "messages older than their TTL are kept until a start without it";
        add(Kind::Held, format!("{name} pushes nothing, because it was started with --hold-delivery; {expiry}"));
    }
    let budgets = context.memory.waited_for(MAX_MEMORY_WAIT);
    if !budgets.is_empty() {
        let advice = "look for clients that read slowly, or raise --memory-limit";
        add(Kind::Memory, format!("work on {name} is waiting for memory ({}): {advice}", budgets.join(", ")));
    }
    if let Some(reason) = context.store.outage() {
        add(Kind::Unavailable, format!("{name} cannot reach the message store: {reason}"));
    }
    if let Some(outage) = context.proxy.as_ref().and_then(|proxy| proxy.outage()) {
        add(Kind::Unavailable, format!("{name} cannot send webhooks, which wait without using attempts: {outage}"));
    }
    for text in lost_session(context).into_iter().chain(context.router.conflict()) {
        add(Kind::Unavailable, text);
    }
    for text in context.outboxes.relay_warnings(name) {
        add(Kind::Outbox, text);
    }
    if let Err(refusal) = context.router.placement().require_upgraded("keeping unfinished messages past the TTL") {
        all.push(Kind::Upgrading.of_all_queues(refusal.message));
    }
    for database in known_outboxes::without_relay(context) {
        let advice = "start a broker with --outbox or, if that outbox has moved or is no longer used, run: hqueue outbox forget";
        all.push(
            Kind::NoRelay.of_all_queues(format!("no running broker relays the outbox in {database}, so its rows wait: {advice}")),
        );
    }
    all
}

pub fn lost_session(context: &Context) -> Option<String> {
    let consequence = "it accepts no puts, and its view of other brokers may be stale";
    (!context.router.has_session()).then(|| format!("{}: {consequence}", context.router.lease().cut_off()))
}

/// The problems that only the status of the cluster shows in this form.
pub fn of_installation(context: &Context) -> Vec<TProblem> {
    let name = &context.identity.name;
    let mut all = context.inspected.lock().clone();
    for text in context.access.warnings().into_iter().chain(context.registry.footprint.warning()) {
        all.push(TProblem { broker: Some(name.clone()), ..Kind::Settings.problem(format!("{name}: {text}")) });
    }
    for (queue, _) in context.registry.losses.recent().into_iter().filter(|(_, loss)| *loss == Loss::Vanished) {
        let cause = "a restore has lost acknowledged messages, or its metadata was deleted (docs/recovery.md)";
        all.push(Kind::MessagesLost.of_queue(&queue, format!("queue {queue} has vanished without a drop: {cause}")));
    }
    all.extend(context.outboxes.row_problems(|queue| context.registry.get(queue.as_bytes()).is_some()));
    all
}

/// Another broker is down, and only its disk has its partitions.
pub fn of_pinned(context: &Context, broker: &str) -> Option<TProblem> {
    let Placement::Pinned(cluster) = context.router.placement() else { return None };
    if !context.router.has_session() || broker.is_empty() || cluster.members.brokers().contains_key(broker) {
        return None;
    }
    let text = format!("{broker} is down: start it again or, if its data is permanently lost, run: hqueue decommission {broker}");
    Some(TProblem { broker: Some(broker.to_owned()), ..Kind::Unavailable.problem(text) })
}

/// Examines the data directory and the database. [`of_installation`] returns what was found.
pub async fn inspect(context: &Context) {
    let mut found = of_unserved_data(context, None).await;
    if context.store.outage().is_none() {
        let (warnings, notices) = tokio::join!(context.store.inspect(), context.store.inspect_for_notices());
        found.extend(warnings.into_iter().map(|text| Kind::Storage.problem(text)));
        for text in notices {
            let mut notice = Kind::Settings.problem(text);
            Severity::Notice.assign(&mut notice);
            found.push(notice);
        }
    }
    *context.inspected.lock() = found;
}

/// Data on this broker's disk that no queue serves, optionally for one queue name.
pub async fn of_unserved_data(context: &Context, only: Option<&[u8]>) -> Vec<TProblem> {
    let Context { store, registry, identity, .. } = context;
    let broker = &identity.name;
    let stored = match only {
        Some(name) => store.stored_queues_named(&String::from_utf8_lossy(name)).await,
        None => store.stored_queues().await,
    };
    let stored = match stored {
        Ok(stored) => stored,
        Err(error) => return vec![Kind::Storage.problem(format!("the data directory of {broker} cannot be listed: {error}"))],
    };
    let is_known =
        |name: &str| registry.get_opening(name.as_bytes()).is_some() || registry.unavailable().iter().any(|q| q.name == name);
    let describe = |StoredQueue { name, path, bytes, quarantined, .. }| {
        let what = if quarantined { "quarantined data of an earlier queue" } else { "data of an unknown queue" };
        let advice = "restore it with create --adopt (docs/recovery.md), or delete it";
        Kind::Storage.problem(format!("{} on {broker} is {what} {name} ({bytes} bytes): {advice}", path.display()))
    };
    stored.into_iter().filter(|data| data.quarantined || !is_known(&data.name)).map(describe).collect()
}
