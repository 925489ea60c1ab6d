//! Pins a consistent set of files without stopping the broker.
//!
//! The metadata is pinned before the logs. Every checkpoint in the copy therefore refers to messages and dead letters that are in the
//! copy too, and a restore can repeat a delivery but not skip one.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};

use hqueue_coordination::embedded::JOURNAL_NAME;
use hqueue_metadata::QueueState;
use hqueue_protocol::generated::TErrorCode;
use hqueue_storage::backup::{PinnedFile, Snapshot};
use hqueue_storage::data_format::BROKER_NAME_FILE;
use hqueue_storage::disk::RealDisk;
use hqueue_storage::log::pin_skipped_queue;
use hqueue_storage::store::StoreError;
use uuid::Uuid;

use crate::api::context::Context;
use crate::refusal::Refusal;

const ATTEMPTS: usize = 10;
/// The files at the top of the data directory that are copied if they exist.
const OTHER_FILES: [&str; 2] = [BROKER_NAME_FILE, "cluster"];

/// A queue's uid and partition count, on which its record and its log must agree.
type Shape = (Uuid, i16);

/// The queues that were left out, by name, each with the reason.
pub(super) type Skipped = BTreeMap<String, String>;

/// What to do about a queue whose files cannot be pinned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WhenOffline {
    Fail,
    Skip,
}

pub(super) async fn capture(broker: &Context, when_offline: WhenOffline) -> Result<(Snapshot, Skipped), Refusal> {
    for subscription in broker.registry.queues().iter().flat_map(|queue| queue.subscriptions()).collect::<Vec<_>>() {
        subscription.store_records().await;
    }
    broker.checkpoints.flush().await;
    for _ in 0..ATTEMPTS {
        let Some((mut files, skipped)) = pin_queues(broker, when_offline).await? else { continue };
        let data = broker.identity.data.clone();
        let complete = move || {
            for name in OTHER_FILES {
                match PinnedFile::open(&RealDisk, &data.join(name)) {
                    Err(error) if error.kind() == ErrorKind::NotFound => {}
                    file => files.insert(0, file?),
                }
            }
            Ok((Snapshot::new(&data, files, skipped.keys().cloned().collect())?, skipped))
        };
        return blocking(complete).await;
    }
    Err(Refusal::busy("the backup cannot start while queues keep being created, dropped or resized; try again"))
}

/// Pins the metadata and the log of every queue in it. Returns `None` if a concurrent command may have made them disagree.
async fn pin_queues(broker: &Context, when_offline: WhenOffline) -> Result<Option<(Vec<PinnedFile>, Skipped)>, Refusal> {
    let (queues, journal) = (shapes(broker).await?, broker.identity.data.join("coordination").join(JOURNAL_NAME));
    let mut files = vec![blocking(move || PinnedFile::journal(&RealDisk, &journal)).await?];
    // After a restore, everything since the backup runs again, whatever the workers remember.
    for subscription in broker.registry.queues().iter().flat_map(|queue| queue.subscriptions()) {
        subscription.begin_new_epochs();
    }
    if shapes(broker).await? != queues {
        return Ok(None);
    }
    // Before any log, because a record calls a message finished once its dead letter is in another queue.
    for name in queues.keys() {
        // A queue that is missing or closed is reported below.
        let Ok(queue) = broker.registry.find(name.as_bytes()).await else { continue };
        match queue.store.pin_waiting_files().await {
            Err(StoreError::Closed) => {}
            pinned => files.extend(pinned?),
        }
    }
    let mut skipped = Skipped::new();
    for (name, expected) in queues {
        let pinned = pin_queue(broker, &name, expected.0).await;
        if shape(broker, &name).await? != Some(expected) {
            return Ok(None);
        }
        match pinned {
            Ok(pinned) => files.extend(pinned),
            // A queue that is still being opened is not offline.
            Err(error) if error.code == TErrorCode::BUSY => {
                return Err(Refusal::busy(format!("cannot back up queue {name}: {error}")));
            }
            Err(error) if when_offline == WhenOffline::Fail => {
                return Err(Refusal::new(
                    error.code,
                    format!("cannot back up queue {name}: {error}. --skip-offline leaves it out"),
                ));
            }
            Err(error) => {
                files.push(pin_skipped_queue(&broker.identity.data, &name, expected.0));
                skipped.insert(name, error.message);
            }
        }
    }
    Ok(Some((files, skipped)))
}

async fn pin_queue(broker: &Context, name: &str, uid: Uuid) -> Result<Vec<PinnedFile>, Refusal> {
    let queue = broker.registry.find(name.as_bytes()).await?;
    if queue.uid != uid {
        return Err(Refusal::busy("it is being created again"));
    }
    Ok(queue.store.pin_files().await?)
}

async fn shapes(broker: &Context) -> Result<BTreeMap<String, Shape>, Refusal> {
    let mut shapes = BTreeMap::new();
    for name in broker.metadata.queue_names().await? {
        shapes.extend(shape(broker, &name).await?.map(|shape| (name, shape)));
    }
    Ok(shapes)
}

async fn shape(broker: &Context, name: &str) -> Result<Option<Shape>, Refusal> {
    let record = broker.metadata.queue(name).await?.map(|stored| stored.record);
    Ok(record.filter(|record| record.state != QueueState::Dropping).map(|record| (record.uid, record.partitions)))
}

pub(super) async fn blocking<T: Send + 'static>(read: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T, Refusal> {
    let result = tokio::task::spawn_blocking(read).await.map_err(Refusal::failed)?;
    result.map_err(|error| Refusal::failed(format_args!("the broker cannot read its data directory: {error}")))
}
