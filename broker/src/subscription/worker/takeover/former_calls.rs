//! Lets a slow call outlast a handover, so that only its own subscriber waits for it.
//!
//! ```text
//! former owner                              next owner
//! creates the ephemeral node `calls`
//! stores a token in the checkpoint
//! hands over                                finds the token, and sends nothing
//! the calls end: stores `results`
//! deletes `calls`                           applies the results that have the token, and goes on
//! ```
//!
//! So only an owner writes the checkpoint and the record. Without results, as after a crash, the calls are repeated. A worker whose
//! partition stays after all is its own next owner.

use std::sync::Arc;
use std::time::Duration;

use hqueue_coordination::{BoxFuture, CoordinationError, Coordinator, Node, NodeKind, Purpose, claim};
use hqueue_delivery::{Event, HoldEvent, Unadopted};
use hqueue_metadata::paths;
use tokio::sync::{Notify, oneshot};
use tokio::time::{sleep, timeout};

use super::call_results::{CallResults, Outlasting};
use super::claims::{await_regrouping, claim_results};
use crate::cluster::Lease;
use crate::subscription::worker::dead_letters::removal;
use crate::subscription::worker::subscription_worker::SubscriptionWorker;

/// After an error of a store, or while the partition is not ours to act on.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// After this many tries in all, repeating the messages is better than holding the subscriber any longer.
const MAX_TRIES: u32 = 20;
/// A watch does not report a node that came and went between two snapshots, so the node is also read this often.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A shutdown that has cut the calls off still has time to store what they had finished.
const LAST_WRITES: Duration = Duration::from_secs(1);
/// A former owner that has a new session deletes `calls` and creates it with its next request. So unless there are results, the node
/// has to be missing for this long.
const RENEWAL_TIME: Duration = Duration::from_secs(1);
/// The subscriber waits no longer for the stack traces. A working store takes milliseconds.
const RECALL_PATIENCE: Duration = Duration::from_secs(1);

impl SubscriptionWorker {
    pub fn has_calls(&self) -> bool {
        !self.is_resting() && !self.lock().calls().is_empty()
    }

    /// Whether it has calls that may be jobs, which their workers take to the next owner themselves.
    pub fn has_jobs(&self) -> bool {
        self.has_calls() && self.lock().delivery.hold().may_have_jobs()
    }

    /// Returns true if the next owner is going to wait for the calls in flight, once the checkpoint is stored.
    pub async fn leave_calls(self: &Arc<Self>) -> bool {
        let (announce, announced) = oneshot::channel();
        let known = self.update(|state| match &state.takeover.outlasting {
            _ if state.calls().is_empty() => Some(true),
            Some(own) => Some(own.is_announced),
            None if state.awaits_former_owner() => Some(false),
            None => {
                let token = fastrand::u64(1..);
                let call_ended = Arc::new(Notify::new());
                let results = CallResults { token, ..CallResults::default() };
                let own = Outlasting { results, call_ended: Arc::clone(&call_ended), is_announced: false };
                state.takeover.outlasting = Some(Box::new(own));
                state.handle(Event::Hold(HoldEvent::FormerCalls(Some(token))));
                self.context.scope.spawn(outlast(Arc::clone(self), token, call_ended, announce));
                None
            }
        });
        match known {
            Some(known) => known,
            None => announced.await == Ok(true),
        }
    }

    /// Starts the wait for the calls that the checkpoint names, if there are any.
    pub fn await_former_calls(self: &Arc<Self>) {
        if !self.is_resting() && self.lock().delivery.hold().awaits_former_calls() {
            self.context.scope.spawn_until_stop(take_over(Arc::clone(self)));
        }
    }

    fn coordinator(&self) -> &dyn Coordinator {
        &**self.context.dispatcher.context.metadata.coordinator()
    }

    fn checkpoint_path(&self) -> String {
        paths::checkpoint(&self.context.reporter.queue, self.partition(), &self.context.reporter.name)
    }
}

/// The former owner's part.
async fn outlast(worker: Arc<SubscriptionWorker>, token: u64, call_ended: Arc<Notify>, announce: oneshot::Sender<bool>) {
    let work = async {
        let lease = Lease::new(worker.coordinator());
        let mut session = lease.last_session();
        let path = paths::former_calls(&worker.checkpoint_path());
        let mark = format!("{token:x}").into_bytes();
        let quota = worker.coordinator().ephemeral_quota().reserve([path.clone()], Purpose::Registration);
        let is_announced = quota.is_ok() && worker.coordinator().create(&path, &mark, NodeKind::Ephemeral).await.is_ok();
        if let Some(own) = &mut worker.lock().takeover.outlasting {
            own.is_announced = is_announced;
        }
        // The handover may have been cancelled.
        let _ = announce.send(is_announced);
        while worker.has_calls() {
            tokio::select! {
                () = call_ended.notified() => {}
                () = lease.other_than(session) => {
                    session = lease.last_session();
                    // If this fails, the node expires and the calls are repeated.
                    let _ = renew(worker.coordinator(), &path, &mark, session).await;
                }
            }
        }
        let own = worker.lock().takeover.outlasting.take();
        let results = own.map(|own| own.results).filter(|results| !results.calls.is_empty()).map(CallResults::into_payload);
        worker.context.reporter.calls.store().await;
        removal::flush(&worker).await;
        while publish(&worker, &mark, results.as_deref()).await.is_err_and(|error| error != CoordinationError::Closed) {
            sleep(RETRY_DELAY).await;
        }
        worker.await_former_calls();
    };
    let cut_off = async {
        worker.context.scope.abort.cancelled().await;
        sleep(LAST_WRITES).await;
    };
    tokio::select! {
        () = work => {}
        () = cut_off => {}
    }
}

/// Moves the node `calls` to a new session, unless it has expired and the next owner has gone on.
async fn renew(coordinator: &dyn Coordinator, path: &str, mark: &[u8], session: Option<i64>) -> Result<(), CoordinationError> {
    let is_left = |node: &Node| node.payload == mark && node.owner_session != session;
    if session.is_some() && coordinator.get(path).await?.as_ref().is_some_and(is_left) {
        claim(coordinator, path, mark, is_left).await?;
    }
    Ok(())
}

/// Stores the results and deletes `calls`, unless that has gone with the session or the subscriber.
async fn publish(worker: &SubscriptionWorker, mark: &[u8], results: Option<&[u8]>) -> Result<(), CoordinationError> {
    let coordinator = worker.coordinator();
    let calls = paths::former_calls(&worker.checkpoint_path());
    let Some(node) = coordinator.get(&calls).await?.filter(|node| node.payload == mark) else { return Ok(()) };
    if let Some(results) = results {
        let path = paths::former_results(&worker.checkpoint_path());
        match coordinator.create(&path, results, NodeKind::Persistent).await {
            Err(CoordinationError::NodeExists(_)) => coordinator.set(&path, results, None).await.map(drop)?,
            created => created.map(drop)?,
        }
    }
    coordinator.delete(&calls, Some(node.version)).await
}

async fn has_results(worker: &SubscriptionWorker) -> bool {
    let path = paths::former_results(&worker.checkpoint_path());
    matches!(worker.coordinator().get(&path).await, Ok(Some(_)))
}

/// The next owner's part.
fn take_over(worker: Arc<SubscriptionWorker>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let path = paths::former_calls(&worker.checkpoint_path());
        let mut changes = worker.coordinator().watch_node(&path);
        let mut has_waited = false;
        while !worker.is_closed() {
            // The watch's snapshot can be older than the node.
            let node = worker.coordinator().get(&path).await;
            has_waited &= matches!(node, Ok(None));
            if matches!(node, Ok(Some(_))) {
                tokio::select! {
                    biased;
                    _ = timeout(CHECK_INTERVAL, changes.changed()) => {}
                    () = worker.until(|state| state.is_closed()) => {}
                }
            } else if node.is_ok() && !has_waited && !has_results(&worker).await {
                has_waited = true;
                sleep(RENEWAL_TIME).await;
            } else if node.is_ok() && conclude(&worker).await.is_some() {
                return;
            } else {
                sleep(RETRY_DELAY).await;
            }
        }
    })
}

/// Applies the results and ends the wait. Returns `None` if that has to be tried again, which counts nothing twice.
async fn conclude(worker: &Arc<SubscriptionWorker>) -> Option<()> {
    let context = &worker.context;
    if context.gate.is_leaving(worker.partition()) {
        return None;
    }
    let _stay = context.gate.ownership.enter_call(worker.partition())?;
    let path = paths::former_results(&worker.checkpoint_path());
    let node = worker.coordinator().get(&path).await.ok()?;
    let results = node.as_ref().map(|node| CallResults::from_payload(&node.payload)).unwrap_or_default();
    let finished = results.finished();
    // A result may make a dead letter, which gets the stack trace of its failure.
    if finished.iter().any(|result| !result.error.is_empty()) {
        let _ = timeout(RECALL_PATIENCE, Box::pin(context.reporter.calls.recall(worker.partition()))).await;
    }
    for _ in 0..MAX_TRIES {
        match claim_results(worker, &finished, &[]).await.1 {
            None => break,
            Some(Unadopted::NotYet) => await_regrouping(worker, RETRY_DELAY).await,
            Some(_) => sleep(RETRY_DELAY).await,
        }
    }
    if let Some(failure) = finished.iter().rfind(|result| !result.error.is_empty()) {
        context.reporter.note_error(&failure.error);
    }
    if context.gate.is_leaving(worker.partition()) {
        return None;
    }
    worker.update(|state| {
        state.handle(Event::Hold(HoldEvent::FormerCalls(None)));
        state.expiry.review_give_up();
    });
    if let Some(node) = node
        && context.checkpoints.write_progress(std::slice::from_ref(worker)).await
        && !worker.is_closed()
    {
        // A node that stays is ignored, and overwritten the next time.
        let _ = worker.coordinator().delete(&path, Some(node.version)).await;
    }
    Some(())
}
