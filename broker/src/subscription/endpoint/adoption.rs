//! Turns the jobs that a worker has named into calls in flight.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::Unadopted;
use hqueue_protocol::id::MessageId;
use tokio::time::{Instant, sleep};

use super::conclusion::conclude;
use super::context::SenderContext;
use super::dispatcher::Dispatcher;
use super::flight::Flight;
use super::server::Endpoint;
use super::source::Source;
use super::supervisor::{CHECK_INTERVAL, HUNG_AFTER, Supervisor};
use crate::subscription::outcome::Outcome;
use crate::subscription::transport::{EndpointSpec, Job, Link, NamedJob};
use crate::time::Moment;

/// How long another call may be in the way of a job. That may be the job's own call on a broken stream, which then takes it over.
const PATIENCE: Duration = Duration::from_secs(2);

/// Adopts the job, cancels it, or leaves it for a later try. `endpoint` is one that takes no other calls.
pub async fn adopt(
    dispatcher: &Arc<Dispatcher>,
    endpoint: &Arc<Endpoint>,
    link: &Arc<Link>,
    source: Arc<dyn Source>,
    named: NamedJob,
) {
    let SenderContext { gate, scope, .. } = &dispatcher.context;
    let Some(ownership) = gate.ownership.enter_call(named.partition) else { return };
    let age = named.age.saturating_add(named.named_at.elapsed());
    let began = Moment(Moment::now().0.saturating_sub(age.as_millis().try_into().unwrap_or(i64::MAX)).max(0));
    let mut batch = match Arc::clone(&source).adopt(named.ids, named.attempt, Arc::clone(&endpoint.address), began).await {
        Ok(batch) => batch,
        Err(Unadopted::NotYet) if named.named_at.elapsed() < PATIENCE || gate.is_leaving(named.partition) => return,
        Err(_) if dispatcher.context.options().relaxes_key_order() => {
            // The job is in no lane, so any push could have its key.
            if let Some(handle) = link.take_named_exclusively(named.id) {
                scope.spawn(handle.cancel(HUNG_AFTER));
            }
            return;
        }
        Err(_) => return drop(link.take_named(named.id)),
    };
    let handle = link.take_named(named.id);
    let mut active = endpoint.scheduler().begin_adopted(batch.messages);
    let dispatcher = Arc::clone(dispatcher);
    let endpoint = Arc::clone(endpoint);
    scope.spawn(async move {
        let context = &dispatcher.context;
        let endpoint = &endpoint;
        let source = &source;
        let flight =
            Flight { context, endpoint, source, batch: &mut batch, active: &mut active, rooms: &mut [], dispatch: &|| () };
        let supervisor = Supervisor(flight);
        let (mut outcome, mut acknowledged) = match handle {
            Some(handle) => {
                supervisor.follow(Job { handle, unread: None }, named.age.saturating_add(named.named_at.elapsed())).await
            }
            None => (Outcome::GivenBack, 0),
        };
        if batch.has_overtaken && !matches!(outcome, Outcome::Moved) {
            outcome = Outcome::GivenBack;
            acknowledged = 0;
        }
        conclude(context, endpoint, source, batch, &active, &outcome, acknowledged).await;
        endpoint.scheduler().connections.take_back(None, 0);
        endpoint.sender_exited.notify_waiters();
        drop(ownership);
    });
}

/// Keeps the jobs that a partition's previous owner has recorded for their workers, if those have not reported since `since`.
///
/// Each such job becomes a call on a stream that has ended, so it is found again or lost like any other. If a worker's jobs are not
/// listed, this returns only once it has reported or `--worker-timeout` has passed.
pub async fn await_workers(
    dispatcher: &Arc<Dispatcher>,
    source: &Arc<dyn Source>,
    jobs: &BTreeMap<u64, Vec<MessageId>>,
    since: Instant,
) {
    let context = &dispatcher.context;
    let SenderContext { attached, reporter, gate, .. } = context;
    let partition = source.partition();
    let is_absent = |worker| !attached.of_worker(worker, &reporter.queue, &reporter.name).iter().any(|link| link.is_responsive());
    for (worker, ids) in jobs.iter().filter(|(worker, _)| is_absent(**worker)) {
        for id in ids {
            let job =
                NamedJob { id: -1, partition, ids: [*id].into(), named_at: Instant::now(), age: Duration::ZERO, attempt: 0 };
            let link = Arc::new(Link::absent(*worker, job.clone(), since));
            let endpoint = context.endpoint(EndpointSpec::attached(&format!("absent-worker-{worker:x}"), 0));
            adopt(dispatcher, &endpoint, &link, Arc::clone(source), job).await;
        }
    }
    while jobs.iter().any(|(worker, ids)| ids.is_empty() && is_absent(*worker))
        && since.elapsed() < context.options().worker_timeout()
        && !gate.is_leaving(partition)
    {
        sleep(CHECK_INTERVAL).await;
    }
}
