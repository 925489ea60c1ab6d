//! Turns the jobs that a worker has named into calls in flight.

use std::sync::Arc;
use std::time::Duration;

use hqueue_delivery::Unadopted;

use super::conclusion::conclude;
use super::context::SenderContext;
use super::dispatcher::Dispatcher;
use super::flight::Flight;
use super::server::Endpoint;
use super::source::Source;
use super::supervisor::{HUNG_AFTER, Supervisor};
use crate::subscription::outcome::Outcome;
use crate::subscription::transport::{Job, Link, NamedJob};
use crate::time::Moment;

/// How long another call may be in the way of a job. That may be the job's own call on a broken stream, which then takes it over.
const PATIENCE: Duration = Duration::from_secs(2);
/// The same at the end of a hold, while the whole partition waits, if that call has another message. An earlier job of its key that has
/// ended is out of the way at once. One that is still running shows that this job does not fit a new order.
const HOLD_PATIENCE: Duration = Duration::from_millis(400);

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
    let age = named.present_age();
    let began = Moment(Moment::now().0.saturating_sub(age.as_millis().try_into().unwrap_or(i64::MAX)).max(0));
    let patience = || if named.was_postponed && source.is_behind_another(&named) { HOLD_PATIENCE } else { PATIENCE };
    let adopted = Arc::clone(&source).adopt(named.clone(), Arc::clone(&endpoint.address), began).await;
    let is_ahead = adopted.as_ref().map(|batch| batch.has_overtaken);
    tracing::debug!(named.partition, id = ?named.ids.first(), has_ended = named.has_ended(), ?is_ahead, "a job is claimed");
    let mut batch = match adopted {
        Ok(batch) => batch,
        Err(Unadopted::Later) => return link.postpone(named.id),
        Err(Unadopted::NotYet) if link.note_blocked(named.id) < patience() || gate.is_leaving(named.partition) => return,
        Err(_) if dispatcher.context.options().relaxes_key_order() => {
            // The job is in no lane, so any push could have its key.
            if let Some(handle) = link.take_named_exclusively(named.id) {
                scope.spawn(handle.cancel(HUNG_AFTER));
            }
            return;
        }
        Err(_) => return drop(link.take_named(named.id)),
    };
    // The hold may end before the task below runs, and the next checkpoint has to list the job.
    Arc::clone(&source).note_job(&batch, link.worker().map(|worker| worker.id));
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
        let (outcome, acknowledged) = match handle {
            Some(handle) => supervisor.follow(Job::new(handle, None), named.present_age()).await,
            None => (Outcome::GivenBack, 0),
        };
        conclude(context, endpoint, source, batch, &active, &outcome, acknowledged).await;
        endpoint.scheduler().connections.take_back(None, 0);
        endpoint.sender_exited.notify_waiters();
        drop(ownership);
    });
}
