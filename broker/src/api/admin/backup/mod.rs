//! Backups of a running standalone broker. The client reads the files and stores them, so the broker writes nothing.
//!
//! Each queue's log and delayed messages are pinned together, between two commits, so a release in progress is recovered as after
//! a crash. If a queue is dropped or grows after the metadata was pinned, the capture is repeated. The index is not copied.

mod capture;

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::{TBackup, TBackupPart, TErrorCode, TPartialBackup};
use hqueue_protocol::rpc;
use hqueue_storage::backup::Snapshot;
use tokio::sync::Mutex;

use self::capture::{Skipped, WhenOffline, blocking, capture};
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::api::leases::Leases;
use crate::memory::{Budget, Reservation, Share, cost};
use crate::refusal::Refusal;
use crate::wire::{to_i32, to_i64};

const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
const MAX_BACKUPS: usize = 4;
const REPLY_BYTES: usize = 512 << 10;
/// The client syncs each file before it calls again, which has to fit into the timeout.
const REPLY_PARTS: usize = 32;

#[derive(Debug)]
pub struct Backups {
    broker: Arc<Context>,
    slots: Budget,
    memory: Budget,
    open: Arc<Leases<i64, Arc<Mutex<Backup>>>>,
}

#[derive(Debug)]
struct Backup {
    snapshot: Snapshot,
    _slot: Reservation,
    _memory: Reservation,
}

impl Backups {
    pub fn new(broker: Arc<Context>, memory: Budget) -> Self {
        let open = Leases::start(IDLE_TIMEOUT, &broker.scope, |_| async {
            tracing::warn!("a backup was abandoned by its client, and its files are released");
        });
        Self { broker, slots: Budget::new(MAX_BACKUPS, Share::All), memory, open }
    }

    pub async fn open(&self, context: RequestContext, _: rpc::OpenBackupArgs) -> Result<TBackup, Refusal> {
        Ok(self.begin(context, WhenOffline::Fail).await?.0)
    }

    pub async fn open_partial(&self, context: RequestContext, _: rpc::OpenPartialBackupArgs) -> Result<TPartialBackup, Refusal> {
        let (backup, skipped) = self.begin(context, WhenOffline::Skip).await?;
        Ok(TPartialBackup::new(backup, skipped))
    }

    async fn begin(&self, context: RequestContext, when_offline: WhenOffline) -> Result<(TBackup, Skipped), Refusal> {
        self.check_standalone()?;
        let (tenant, seconds) = (context.tenant(b""), IDLE_TIMEOUT.as_secs());
        let slot = self.slots.try_fit(tenant, 1).map_err(|_| {
            Refusal::busy(format!("{MAX_BACKUPS} backups are running already; an interrupted one ends after {seconds} s"))
        })?;
        let (snapshot, skipped) = capture(&self.broker, when_offline).await?;
        for (queue, reason) in &skipped {
            tracing::warn!(queue, reason, "an offline queue is left out of a backup");
        }
        let (files, bytes) = (snapshot.files(), snapshot.bytes());
        tracing::info!(peer = %context.peer, files, bytes, "a backup has started");
        let backup = Arc::new(Mutex::new(Backup { snapshot, _slot: slot, _memory: self.memory.count(tenant, cost::BACKUP) }));
        loop {
            let id = fastrand::i64(1..);
            if self.open.insert(id, Arc::clone(&backup)) {
                return Ok((TBackup::new(id, to_i32(files), to_i64(bytes)), skipped));
            }
        }
    }

    pub async fn read(&self, _: RequestContext, args: rpc::ReadBackupArgs) -> Result<Vec<TBackupPart>, Refusal> {
        let backup = self.open.renew(args.id).ok_or_else(|| {
            Refusal::not_found(format!(
                "the backup has ended: the broker restarted, or it was not read for {} s",
                IDLE_TIMEOUT.as_secs()
            ))
        })?;
        let mut backup = backup.lock_owned().await;
        let read = blocking(move || {
            let (mut parts, mut room) = (Vec::new(), REPLY_BYTES);
            while room > 0
                && parts.len() < REPLY_PARTS
                && let Some(part) = backup.snapshot.read(room)?
            {
                room -= part.data.len();
                parts.push(TBackupPart::new(part.path, to_i64(part.file_len), to_i64(part.offset), part.data));
            }
            Ok(parts)
        });
        // A failure loses the parts that were read before it, so the backup must not continue.
        read.await.inspect_err(|_| self.release(args.id))
    }

    pub async fn close(&self, _: RequestContext, args: rpc::CloseBackupArgs) -> Result<(), Refusal> {
        self.release(args.id);
        Ok(())
    }

    /// Ends a backup whose client has gone.
    pub fn release(&self, id: i64) {
        self.open.remove(id);
    }

    fn check_standalone(&self) -> Result<(), Refusal> {
        let store = self.broker.store.capabilities();
        let advice = if store.is_shared {
            format!("use the backup tools of {}", store.name)
        } else if self.broker.router.placement().cluster().is_some() {
            "back up ZooKeeper, then take a snapshot of each broker's disk".to_owned()
        } else {
            return Ok(());
        };
        Err(Refusal::new(
            TErrorCode::WRONG_STATE,
            format!("only a standalone broker with the log store can back itself up: {advice}"),
        ))
    }
}
