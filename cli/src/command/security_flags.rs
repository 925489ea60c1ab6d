//! A broker's `--security` flags, and the reload on SIGHUP or when a certificate changes.

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use hqueue_broker::Options;
use hqueue_security::Security;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::task::AbortOnDropHandle;

use crate::failure::Failure;
use crate::paths;
use crate::reload::{Cause, Watcher};

#[derive(Args, Debug)]
pub(super) struct SecurityFlags {
    /// Require TLS, authentication and grants, using a directory from `hqueue auth init`.
    ///
    /// SIGHUP or a renewed certificate reloads the directory. By default, traffic is not encrypted, and anyone who can connect
    /// has full access.
    #[arg(long, value_name = "DIR", value_parser = paths::directory())]
    security: Option<PathBuf>,
    /// Listen on addresses that other machines can reach, without --security.
    ///
    /// Anyone who can connect can then read, change or drop every queue. By default, such a broker refuses to start.
    #[arg(long)]
    pub(super) insecure: bool,
    /// With --security, also accept plaintext connections.
    ///
    /// They have full access, so use this only while you move the clients of a running cluster to TLS. By default, they are
    /// refused.
    #[arg(long, requires = "security", hide_short_help = true)]
    allow_plaintext: bool,
}

impl SecurityFlags {
    pub(super) const fn is_on(&self) -> bool {
        self.security.is_some()
    }

    /// Loads the directory into `options`, and returns the task that reloads it. From now on SIGHUP does not end the process.
    pub(super) fn apply(&self, options: &mut Options) -> Result<AbortOnDropHandle<()>, Failure> {
        let hangups = signal(SignalKind::hangup())?;
        let Some(dir) = &self.security else { return Ok(AbortOnDropHandle::new(tokio::spawn(ignore(hangups)))) };
        let watcher = Watcher::new(["ca.pem", "broker.pem", "broker.key"].map(|name| dir.join(name)));
        let security = Arc::new(Security::load(dir).map_err(invalid)?);
        check_certificate(&security);
        options.security = Some(Arc::clone(&security));
        options.allow_plaintext = self.allow_plaintext;
        Ok(AbortOnDropHandle::new(tokio::spawn(keep_current(security, hangups, watcher))))
    }

    /// Fails if a running broker could not reload the directory, or a new one not start with it.
    pub(super) fn check(&self, advertised: Option<&str>) -> Result<Option<Arc<Security>>, Failure> {
        let Some(dir) = &self.security else { return Ok(None) };
        let security = Security::load(dir).map_err(invalid)?;
        check_certificate(&security);
        advertised.map_or(Ok(()), |address| security.require_cluster_identity(address)).map_err(invalid)?;
        Ok(Some(Arc::new(security)))
    }
}

fn invalid(error: impl Display) -> Failure {
    Failure::failed(format_args!("--security: {error}"))
}

async fn ignore(mut hangups: Signal) {
    while hangups.recv().await.is_some() {
        tracing::info!("SIGHUP ignored: there is nothing to reload without --security");
    }
}

async fn keep_current(security: Arc<Security>, mut hangups: Signal, mut watcher: Watcher) {
    loop {
        let cause = tokio::select! {
            Some(()) = hangups.recv() => Cause::Signal,
            () = watcher.changed() => Cause::Files,
        };
        match watcher.reload(cause, || security.reload()) {
            Some(Ok(())) => {
                check_certificate(&security);
                tracing::info!(target: "hqueue::audit", ?cause, "audit: security reloaded");
            }
            Some(Err(error)) => tracing::error!(
                ?cause,
                event = "security_reload_failed",
                "security reload failed, keeping the previous settings: {error}"
            ),
            None => {}
        }
    }
}

fn check_certificate(security: &Security) {
    if let Some(problem) = security.certificate_problem() {
        tracing::warn!("clients that trust ca.pem will reject this broker: {problem}");
    }
}
