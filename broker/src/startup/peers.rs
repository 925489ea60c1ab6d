//! The brokers that are running when this one starts.

use hqueue_coordination::{CoordinationError, Coordinator};
use hqueue_metadata::{MemberRecord, Record, paths};

use super::start_error::StartError;
use crate::cluster::{retry_startup, version};

/// The other members, by name.
pub async fn peers(coordinator: &dyn Coordinator, own_name: &str) -> Result<Vec<(String, MemberRecord)>, CoordinationError> {
    let mut peers = Vec::new();
    for name in coordinator.children(paths::BROKERS).await?.unwrap_or_default().into_iter().filter(|name| name != own_name) {
        let node = coordinator.get(&paths::broker(&name)).await?;
        peers.extend(node.and_then(|node| MemberRecord::from_payload(&node.payload).ok()).map(|record| (name, record)));
    }
    Ok(peers)
}

/// Fails if a member is older than the last release.
pub async fn check_versions(coordinator: &dyn Coordinator, own_name: &str) -> Result<(), StartError> {
    let peers = retry_startup(|| peers(coordinator, own_name)).await?;
    match peers.into_iter().find(|(_, peer)| version::is_older(&peer.version, version::LAST_RELEASE)) {
        Some((name, peer)) => Err(StartError::OldMember { name, address: peer.address, version: peer.version }),
        None => Ok(()),
    }
}
