//! Decides whether the address of a member leads to that member.
//!
//! An address is not an identity: it may have been reused, or be forwarded elsewhere. So each new connection starts with `identify`.
//!
//! That does not expose a restored copy of the metadata, which has the original cluster's id and lists its brokers until their sessions
//! expire. So the members that this broker finds when it joins are in doubt until they have seen its session, or have written their node.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use hqueue_protocol::client::{ClientError, ConnectionCheck, Handshake};
use hqueue_protocol::rpc::{Identify, IdentifyArgs, Method, PingArgs};
use parking_lot::Mutex;

use super::members::{BrokerInfo, Members, hex};

pub(super) const ANY_QUEUE: IdentifyArgs = IdentifyArgs { queue_name: Vec::new() };

/// Returns the sessions of the brokers that the receiver knows.
#[derive(Debug)]
pub struct Greet;

impl Method for Greet {
    const NAME: &'static str = "greet";
    const AT_OWNER: &'static str = "owner:greet";
    type Args = PingArgs;
    type Success = Vec<String>;
}

/// Calls the `owner:` form of a method during a handshake.
struct AtOwner<M>(M);

impl<M: Method> Method for AtOwner<M> {
    const NAME: &'static str = M::AT_OWNER;
    const AT_OWNER: &'static str = M::AT_OWNER;
    type Args = M::Args;
    type Success = M::Success;
}

#[derive(Debug)]
pub struct Trust {
    members: Arc<Members>,
    /// The members that may run on another copy of the metadata, as they were first seen.
    doubted: Mutex<Vec<BrokerInfo>>,
}

impl Trust {
    pub fn new(members: Arc<Members>) -> Self {
        Self { members, doubted: Mutex::default() }
    }

    pub(super) fn cluster_id(&self) -> &str {
        &self.members.cluster_id
    }

    /// Call this once, when this broker has registered.
    pub fn doubt_present_members(&self) {
        let brokers = self.members.brokers();
        let others = brokers.iter().filter(|(name, _)| *name != self.members.name());
        *self.doubted.lock() = others.map(|(_, broker)| broker.clone()).collect();
    }

    /// Ends the doubt if the broker at this address has listed this broker's session, and returns whether it has.
    pub(super) fn confirm(&self, address: &str, sessions: &[String]) -> bool {
        let knows_us = self.members.session().is_some_and(|ours| sessions.contains(&hex(ours)));
        self.doubted.lock().retain(|doubted| !(knows_us && doubted.address == address));
        knows_us
    }

    /// The doubt outlasts the member's node, because a call may have been routed just before its session expired.
    pub fn doubts(&self, address: &str) -> bool {
        let brokers = self.members.brokers();
        let mut doubted = self.doubted.lock();
        let seen = doubted.clone();
        doubted.retain(|first| !brokers.values().any(|now| now.address == first.address && !seen.contains(now)));
        doubted.iter().any(|doubted| doubted.address == address)
    }

    /// Returns the reason not to use the connection, if there is one.
    async fn objection(&self, handshake: &mut Handshake<'_>) -> Result<Option<String>, ClientError> {
        let mismatch = self.mismatch(handshake).await?;
        let address = handshake.address;
        if mismatch.is_some() || !self.doubts(address) {
            return Ok(mismatch);
        }
        let sessions = handshake.call::<AtOwner<Greet>>(&PingArgs {}).await?;
        let reason = "it has not confirmed that it knows this broker, whose metadata may be a restored copy";
        Ok((!self.confirm(address, &sessions)).then(|| reason.to_owned()))
    }

    async fn mismatch(&self, handshake: &mut Handshake<'_>) -> Result<Option<String>, ClientError> {
        let address = handshake.address;
        let identity = handshake.call::<Identify>(&ANY_QUEUE).await?;
        let brokers = self.members.brokers();
        // A broker that has just left still finishes its calls, so nobody may be listed.
        let listed: Vec<_> = brokers.iter().filter(|(_, broker)| broker.address == address).collect();
        let name = identity.broker.unwrap_or_default();
        let is_expected = name != self.members.name() && (listed.is_empty() || listed.iter().any(|(listed, _)| **listed == name));
        Ok(if identity.cluster_i_d.as_deref() == Some(self.cluster_id()) {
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
