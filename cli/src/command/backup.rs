//! `hqueue backup`

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use hqueue::Admin;
use hqueue_protocol::generated::{TBackup, TBackupPart};
use hqueue_protocol::rpc;
use hqueue_storage::backup::{Destination, Part, omission};
use hqueue_storage::disk::RealDisk;
use indicatif::{HumanBytes, ProgressBar};
use serde_json::json;

use crate::confirm::done;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::print_json;
use crate::signals::Signals;
use crate::stderr::warn;
use crate::{paths, progress};

/// A backup holds messages and webhook secrets.
const OWNER_ONLY: u32 = 0o700;

/// Copy a running standalone broker to a directory on this machine.
///
/// The copy has everything that was acknowledged before the command began, including subscribers, delayed messages and dead letters.
/// Puts and deliveries continue meanwhile. To restore it, give it to `hqueue standalone --data`. No broker starts on an incomplete copy.
#[derive(Args, Debug)]
pub(crate) struct Backup {
    /// A new or empty directory.
    #[arg(value_name = "DIR", value_parser = paths::directory())]
    dir: PathBuf,
    /// Leave out the messages of offline queues, instead of failing.
    ///
    /// The copy keeps their settings and subscribers, and they are offline in it too.
    #[arg(long)]
    skip_offline: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Backup {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let dir = self.dir.display();
        check_empty(&self.dir).map_err(|error| Failure::failed(format_args!("cannot back up to {dir}: {error}")))?;
        let admin = self.connection.open().await?.admin();
        let (backup, skipped) = self.open(&admin).await?;
        for (queue, reason) in &skipped {
            warn(format_args!("queue {queue} is left out: {reason}"));
        }
        let bytes = unsigned(backup.total_bytes);
        let (bar, mut signals) = (progress::bytes(Some(bytes)), Signals::new()?);
        let copied = tokio::select! {
            copied = copy(&admin, &backup, &self.dir, &bar) => copied,
            signal = signals.next() => Err(Failure::failed(format_args!("interrupted by {signal}"))),
        };
        bar.finish_and_clear();
        // If this fails, the broker releases the files after a timeout.
        let close = rpc::CloseBackupArgs { id: backup.id.unwrap_or_default() };
        signals.or_end(async { drop(admin.call::<rpc::CloseBackup>(&close).await) }).await;
        copied.map_err(|cause| Failure::failed(format_args!("the backup in {dir} is incomplete and cannot be used: {cause}")))?;
        done(format_args!("backed up {} to {dir}", HumanBytes(bytes)));
        let summary = json!({"directory": dir.to_string(), "bytes": bytes, "skipped_queues": Vec::from_iter(skipped.keys())});
        if self.connection.is_json() { print_json(&summary) } else { Ok(()) }
    }

    /// Also returns the queues that are left out, each with the reason.
    async fn open(&self, admin: &Admin) -> Result<(TBackup, BTreeMap<String, String>), Failure> {
        if !self.skip_offline {
            return Ok((admin.call::<rpc::OpenBackup>(&rpc::OpenBackupArgs {}).await?, BTreeMap::new()));
        }
        let partial = admin.call::<rpc::OpenPartialBackup>(&rpc::OpenPartialBackupArgs {}).await?;
        let backup = partial.backup.ok_or_else(|| Failure::failed("the broker returned no backup"))?;
        Ok((backup, partial.skipped_queues.unwrap_or_default()))
    }
}

fn check_empty(dir: &Path) -> io::Result<()> {
    match fs::read_dir(dir).map(|entries| entries.flatten().all(|entry| entry.file_name() == "lost+found")) {
        Ok(false) => Err(io::Error::other("the directory is not empty")),
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Writes each reply while the next one is being fetched.
async fn copy(admin: &Admin, backup: &TBackup, dir: &Path, bar: &ProgressBar) -> Result<(), Failure> {
    DirBuilder::new().recursive(true).mode(OWNER_ONLY).create(dir)?;
    if let Err(error) = fs::set_permissions(dir, Permissions::from_mode(OWNER_ONLY)) {
        warn(format_args!("other users may be able to read {}: {error}", dir.display()));
    }
    let mut destination = Destination::create(Arc::new(RealDisk), dir, backup.files.unwrap_or_default().unsigned_abs() as usize)?;
    let args = rpc::ReadBackupArgs { id: backup.id.unwrap_or_default() };
    let mut parts = admin.call::<rpc::ReadBackup>(&args).await?;
    while !parts.is_empty() {
        bar.inc(parts.iter().flat_map(|part| &part.data).map(|data| data.len() as u64).sum());
        for part in parts.iter().filter(|part| unsigned(part.offset) == 0) {
            if let Some(warning) = part.path.as_deref().and_then(omission) {
                bar.suspend(|| warn(warning));
            }
        }
        let write = move || parts.into_iter().try_for_each(|part| destination.write(&from_wire(part))).map(|()| destination);
        let (written, next) = tokio::join!(tokio::task::spawn_blocking(write), admin.call::<rpc::ReadBackup>(&args));
        destination = written.map_err(Failure::failed)??;
        if destination.is_complete() {
            return Ok(());
        }
        parts = next?;
    }
    Err(Failure::failed("the last files did not arrive"))
}

fn from_wire(part: TBackupPart) -> Part {
    let (path, data) = (part.path.unwrap_or_default(), part.data.unwrap_or_default());
    Part { path, file_len: unsigned(part.file_bytes), offset: unsigned(part.offset), data }
}

fn unsigned(field: Option<i64>) -> u64 {
    field.unwrap_or_default().unsigned_abs()
}
