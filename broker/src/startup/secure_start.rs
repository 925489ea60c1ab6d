//! The steps that `--security` adds to a broker's start.

use std::io;
use std::net::SocketAddr;

use hqueue_coordination::zookeeper::ZooKeeperCoordinator;
use hqueue_coordination::{CoordinationError, Coordinator};
use hqueue_metadata::paths;
use hqueue_protocol::server::{Plaintext, Server, ServerSecurity};

use super::peers::peers;
use super::start_error::StartError;
use crate::api::AccessControl;
use crate::cluster::retry_startup;

/// Warns about settings that leave the broker open.
pub fn warn_if_open(access: &AccessControl) {
    let Some(security) = access.security() else { return };
    access.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
    security.exposed_files().iter().for_each(|path| tracing::warn!("{} is accessible to every local user", path.display()));
}

/// Checks that this broker and the others will accept each other, and then closes the znodes to everyone else.
pub async fn secure_cluster(
    access: &AccessControl,
    coordinator: &dyn Coordinator,
    zookeeper: Option<&ZooKeeperCoordinator>,
    name: &str,
    address: SocketAddr,
    advertised: &str,
) -> Result<(), StartError> {
    let Some(security) = access.security() else {
        // In ZooKeeper, the ACLs of the znodes keep such a broker out.
        if zookeeper.is_none() {
            retry_startup(|| check_unsecured(coordinator, name)).await?;
        }
        return Ok(());
    };
    security
        .require_cluster_identity(advertised)
        .map_err(|error| StartError::Listen { address, error: io::Error::other(error) })?;
    if access.accepts_plaintext() {
        return Ok(());
    }
    retry_startup(|| check_peers(coordinator, name)).await?;
    let Some(zookeeper) = zookeeper else { return Ok(()) };
    let restricted = retry_startup(|| zookeeper.restrict_access(paths::TOP_LEVEL)).await?;
    if restricted > 0 {
        tracing::warn!("removed world access from {restricted} znodes");
    }
    Ok(())
}

async fn check_peers(coordinator: &dyn Coordinator, own_name: &str) -> Result<(), CoordinationError> {
    let Some((name, _)) = peers(coordinator, own_name).await?.into_iter().find(|(_, peer)| !peer.tls) else { return Ok(()) };
    Err(CoordinationError::Failed(format!(
        "{name} is running without --security and would be locked out: use --allow-plaintext until every broker is secured"
    )))
}

/// A broker that the others cannot call would take its share of the partitions offline.
async fn check_unsecured(coordinator: &dyn Coordinator, own_name: &str) -> Result<(), CoordinationError> {
    let peers = peers(coordinator, own_name).await?;
    if peers.is_empty() || peers.iter().any(|(_, peer)| !peer.tls) {
        return Ok(());
    }
    Err(CoordinationError::Failed("every running broker of this cluster uses --security: pass it to this one too".to_owned()))
}

pub fn secure_server(access: &AccessControl, server: Server) -> Server {
    let Some(security) = access.security() else { return server };
    let mut settings = ServerSecurity::new(security.thrift_acceptor().clone());
    if access.accepts_plaintext() {
        settings.plaintext = Plaintext::Accept;
    }
    server.secured(settings)
}
