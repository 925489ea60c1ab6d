//! Authentication and authorization for every transport.
//!
//! ```text
//! AccessControl --token or certificate--> Caller --rule for the arguments--> RequestContext --> handler --> filter, audit log
//! ```
//!
//! Every handler takes a [`RequestContext`] and only this module can create one, so a front end cannot skip the check.

mod audit;
mod caller;
mod control;
mod details;
mod filter;
mod limiter;
mod role;
mod rules;

use std::net::SocketAddr;

use hqueue_security::PrincipalId;

pub use self::caller::Caller;
pub use self::control::AccessControl;
use crate::memory::Tenant;
use crate::peer::Origin;

/// An authorized request.
#[derive(Clone, Copy, Debug)]
pub struct RequestContext {
    pub origin: Origin,
    pub peer: SocketAddr,
    principal: Option<PrincipalId>,
}

impl RequestContext {
    /// `None` for a caller without restrictions: another broker, or a client on an accepted plaintext connection.
    pub const fn principal(&self) -> Option<PrincipalId> {
        self.principal
    }

    /// Whom the request's work on this queue is charged to.
    pub fn tenant(&self, queue: &[u8]) -> Tenant {
        self.principal.map_or_else(|| Tenant::anonymous(Some(self.peer), queue), |id| Tenant::principal(id, self.peer))
    }

    /// For the events of the `notify` option, whose grant is checked when the option is set. Puts keep their order per peer, so the
    /// address differs from that of the outbox relay.
    pub(super) fn for_notifications() -> Self {
        Self { origin: Origin::Client, peer: ([0, 0, 0, 0], 1).into(), principal: None }
    }

    #[cfg(test)]
    pub fn for_tests() -> Self {
        Self { origin: Origin::Client, peer: ([127, 0, 0, 1], 1).into(), principal: None }
    }
}

/// Who opened a scanner or registration, and what it reads. Its id is checked against this at every use.
#[derive(Debug)]
pub struct Holder {
    principal: Option<PrincipalId>,
    queue: Vec<u8>,
    subscriber: Option<Vec<u8>>,
}

impl Holder {
    pub fn new(context: RequestContext, queue: &[u8], subscriber: Option<&[u8]>) -> Self {
        Self { principal: context.principal, queue: queue.to_vec(), subscriber: subscriber.map(<[u8]>::to_vec) }
    }
}
