//! Decides whether the address of a member leads to that member.
//!
//! An address is not an identity: it may have been reused, or be forwarded elsewhere. So each new connection starts with `identify`.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use hqueue_protocol::client::{ClientError, ConnectionCheck, Handshake};
use hqueue_protocol::rpc::{Identify, IdentifyArgs};
use parking_lot::Mutex;

use super::features::Release;
use super::members::Members;

pub(super) const ANY_QUEUE: IdentifyArgs = IdentifyArgs { queue_name: Vec::new() };

/// Whether the address is `0.0.0.0` or `[::]`, which older brokers could advertise. It leads to the machine that dials it.
pub(super) fn is_wildcard(address: &str) -> bool {
    address.parse::<SocketAddr>().is_ok_and(|address| address.ip().to_canonical().is_unspecified())
}

#[derive(Debug)]
pub struct Trust {
    pub(super) cluster_id: String,
    members: Arc<Members>,
    /// The sessions of members that run on another copy of the metadata.
    strangers: Mutex<BTreeSet<Option<i64>>>,
}

impl Trust {
    pub fn new(cluster_id: String, members: Arc<Members>) -> Self {
        Self { cluster_id, members, strangers: Mutex::default() }
    }

    /// Whether clients may be sent to this member's address.
    pub fn may_name(&self, address: &str) -> bool {
        !is_wildcard(address) && !self.is_stranger(address)
    }

    /// Returns true if this changes anything.
    pub(super) fn set_stranger(&self, session: Option<i64>, is_stranger: bool) -> bool {
        let mut strangers = self.strangers.lock();
        if is_stranger { strangers.insert(session) } else { strangers.remove(&session) }
    }

    fn is_stranger(&self, address: &str) -> bool {
        let (brokers, strangers) = (self.members.brokers(), self.strangers.lock());
        brokers.values().any(|broker| strangers.contains(&broker.session) && broker.address == address)
    }

    /// Returns the reason not to use the connection, if there is one.
    async fn objection(&self, handshake: &mut Handshake<'_>) -> Result<Option<String>, hqueue_protocol::client::ClientError> {
        let address = handshake.address;
        if self.is_stranger(address) {
            return Ok(Some("it does not know this broker, whose metadata may be a restored copy".to_owned()));
        }
        let (answer, brokers) = (handshake.call::<Identify>(&ANY_QUEUE).await, self.members.brokers());
        // A broker that has just left still finishes its calls, so nobody may be listed.
        let listed: Vec<_> = brokers.iter().filter(|(_, broker)| broker.address == address).collect();
        let identity = match answer {
            Err(error) if error.is_unknown_method() => {
                let is_old = listed.iter().any(|(_, broker)| Release::of_version(&broker.version) < Some(Release::V0_1_2));
                return Ok((!is_old).then(|| "it leads to a broker that is not a member of this cluster".to_owned()));
            }
            answer => answer?,
        };
        let name = identity.broker.unwrap_or_default();
        let is_expected = name != self.members.name() && (listed.is_empty() || listed.iter().any(|(listed, _)| **listed == name));
        Ok(if identity.cluster_i_d.as_ref() == Some(&self.cluster_id) {
            (!is_expected).then(|| format!("it leads to {name:?}, and not to the broker that advertises it"))
        } else {
            Some(format!("it leads to {name:?} of another cluster"))
        })
    }
}

impl ConnectionCheck for Trust {
    fn check<'a>(&'a self, mut handshake: Handshake<'a>) -> BoxFuture<'a, Result<(), ClientError>> {
        Box::pin(async move {
            let objection = self.objection(&mut handshake).await.unwrap_or_else(|error| Some(error.to_string()));
            objection.map_or(Ok(()), |reason| Err(handshake.reject(reason)))
        })
    }
}
