//! A broker's `--security` flags, and the reload on SIGHUP.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use hqueue_broker::ProcessOptions;
use hqueue_security::Security;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::task::AbortOnDropHandle;

use crate::failure::Failure;

#[derive(Args, Debug)]
pub(super) struct SecurityFlags {
    /// Require TLS, authentication and grants, using a directory created by `hqueue auth init`. SIGHUP reloads it.
    #[arg(long, value_name = "DIR")]
    security: Option<PathBuf>,
    /// With --security: also accept plaintext connections, with full access. Only for securing a running cluster.
    #[arg(long, requires = "security")]
    allow_plaintext: bool,
}

impl SecurityFlags {
    /// Loads the directory into `process`, and returns the task that reloads it.
    pub(super) fn apply(&self, process: &mut ProcessOptions) -> Result<Option<AbortOnDropHandle<()>>, Failure> {
        let Some(dir) = &self.security else { return Ok(None) };
        let mut hangups = signal(SignalKind::hangup())?;
        let security = Arc::new(Security::load(dir).map_err(|error| Failure::failed(format_args!("--security: {error}")))?);
        (process.security, process.allow_plaintext) = (Some(Arc::clone(&security)), self.allow_plaintext);
        Ok(Some(AbortOnDropHandle::new(tokio::spawn(async move {
            while hangups.recv().await.is_some() {
                match tokio::task::block_in_place(|| security.reload()) {
                    Ok(()) => tracing::info!(target: "hqueue::audit", "audit: security reloaded"),
                    Err(error) => tracing::error!("security reload failed, keeping the previous settings: {error}"),
                }
            }
        }))))
    }
}
