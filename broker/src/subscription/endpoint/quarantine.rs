//! Keeps apart the messages that may be crashing their consumer, so that the next crash has only one suspect.
//!
//! One process can consume from several queues and brokers, so the suspects meet in the metadata store. Each creates an ephemeral
//! node for its call, and then looks for a rival's. Of two that arrive together, at least one sees the other.
//!
//! Only a crash in quarantine counts as an attempt, so a message that kills its consumer could not become a dead letter without it
//! (`simulation::tests::everything_is_delivered_or_dead_lettered`).

use std::time::Duration;

use hqueue_coordination::{CoordinationError, NodeKind, SharedCoordinator, create_all};
use hqueue_metadata::paths::SUSPECTS;
use tokio::time::{sleep, timeout};

use super::server::Endpoint;
use crate::subscription::report::Reporter;
use crate::subscription::transport::Worker;
use crate::tasks::TaskScope;

/// The partition waits for the metadata store meanwhile.
const ENTRY_TIMEOUT: Duration = Duration::from_secs(2);
/// A node that stays behind would keep other suspects waiting for as long as the broker's session lasts.
const REMOVAL_RETRY: Duration = Duration::from_secs(1);
/// Ends the name of a node whose call has the consumer to itself.
pub(super) const ALONE: &str = ",alone";
/// Follows the subscriber in the name of a node whose call runs in a task's own slots.
const OWN_SLOTS: &str = ":slots";

/// Another suspect is running on the consumer.
#[derive(Debug)]
pub struct Occupied;

/// Keeps other suspects away from the consumer until it is dropped.
#[derive(Debug)]
pub struct Quarantine {
    path: String,
    coordinator: SharedCoordinator,
    scope: TaskScope,
}

impl Quarantine {
    /// The caller then creates the node. This comes first, because a failed or cancelled request may still create it.
    pub(super) fn named(name: &str, coordinator: &SharedCoordinator, scope: &TaskScope) -> Self {
        Self { path: format!("{SUSPECTS}/{name}"), coordinator: coordinator.clone(), scope: scope.clone() }
    }

    pub(super) fn path(&self) -> &str {
        &self.path
    }

    pub(super) fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    /// Returns `None` if the metadata store fails. The message is then sent anyway, and a crash does not count against it.
    ///
    /// `name` comes from [`node_name`]. With `is_alone`, the node also reserves the consumer.
    pub async fn enter(
        name: String,
        is_alone: bool,
        coordinator: &SharedCoordinator,
        scope: &TaskScope,
    ) -> Result<Option<Self>, Occupied> {
        let name = if is_alone { name + ALONE } else { name };
        match timeout(ENTRY_TIMEOUT, Self::try_enter(&name, coordinator, scope)).await {
            Ok(Ok(entered)) => entered.map(Some).ok_or(Occupied),
            Ok(Err(_)) | Err(_) => Ok(None),
        }
    }

    async fn try_enter(
        name: &str,
        coordinator: &SharedCoordinator,
        scope: &TaskScope,
    ) -> Result<Option<Self>, CoordinationError> {
        let has_rival = |others: Vec<String>| others.iter().any(|other| are_rivals(name, other));
        match coordinator.children(SUSPECTS).await?.map(has_rival) {
            Some(true) => return Ok(None),
            Some(false) => {}
            None => create_all(&**coordinator, SUSPECTS).await?,
        }
        let entered = Self::named(name, coordinator, scope);
        coordinator.create(&entered.path, &[], NodeKind::Ephemeral).await?;
        let is_occupied = coordinator.children(SUSPECTS).await?.is_some_and(has_rival);
        Ok((!is_occupied).then_some(entered))
    }
}

impl Drop for Quarantine {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.path);
        let coordinator = self.coordinator.clone();
        self.scope.spawn_until_stop(async move {
            while coordinator.delete(&path, None).await.is_err_and(|error| error.is_retryable()) {
                sleep(REMOVAL_RETRY).await;
            }
        });
    }
}

/// `PLACE,QUEUE,SUBSCRIBER,WORKER,RANDOM`.
pub(super) fn node_name(reporter: &Reporter, endpoint: &Endpoint) -> String {
    let worker = endpoint.worker.as_ref().and_then(|link| link.worker());
    let place = worker.map_or_else(|| endpoint.address.to_string(), |worker| worker.process.clone());
    let place = place.replace(|letter: char| !(letter.is_ascii_alphanumeric() || ".:-".contains(letter)), "_");
    format!("{place},{},{},{:x}", reporter.queue, subscriber_and_worker(&reporter.name, worker), fastrand::u64(..))
}

/// All attachments of a process go by the id of the main one.
///
/// A task's own slots appear as another subscriber, so that [`are_rivals`] pairs them with the main worker.
fn subscriber_and_worker(subscriber: &str, worker: Option<&Worker>) -> String {
    let suffix = if worker.is_some_and(Worker::has_own_slots) { OWN_SLOTS } else { "" };
    let main_id = worker.map_or(0, |worker| worker.main_id);
    format!("{subscriber}{suffix},{main_id:x}")
}

/// Whether the calls of two nodes may run in the same process.
pub(super) fn are_rivals(own: &str, other: &str) -> bool {
    let mut differences = own.split(',').zip(other.split(',')).map(|(own, other)| own != other);
    let first_difference = differences.position(|differs| differs);
    // Two main workers of one subscriber are two processes.
    matches!(first_difference, Some(1 | 2 | 4))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rivals_are_the_other_calls_that_may_share_a_process() {
        let others = ["h,q,s,1,a", "g,q,s,1,b", "h,q,s,2,b", "h,q,s,1,b", "h,r,s,2,b", "h,q,t,2,b"];
        assert_eq!(others.map(|other| are_rivals("h,q,s,1,a", other)), [false, false, false, true, true, true]);
    }

    fn node(id: &str, main_id: Option<&str>) -> String {
        let worker = Worker::new(id, main_id, "h-1-a", [127, 0, 0, 1].into());
        format!("h,q,{},{:x}", subscriber_and_worker("s", Some(&worker)), fastrand::u64(..))
    }

    #[test]
    fn the_attachments_of_a_process_are_rivals() {
        let export = node("export", Some("main"));
        assert!(are_rivals(&export, &node("main", None)));
        assert!(are_rivals(&export, &node("reset", Some("main"))));
        assert!(!are_rivals(&export, &node("other-export", Some("other"))));
    }

    #[test]
    fn own_slots_are_rivals_of_the_nodes_of_a_broker_that_ignores_the_main_id() {
        for id in ["export", "reset"] {
            assert!(are_rivals(&node("export", Some("main")), &node(id, None)));
        }
    }
}
