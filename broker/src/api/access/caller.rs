//! The peer of one Thrift connection or HTTP request.

use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use hqueue_protocol::generated::TErrorCode;
use hqueue_security::{Action, Principal, Security};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use super::RequestContext;
use super::audit::{Audit, Event};
use super::details::shown;
use super::filter::Filter;
use super::role::{Credential, Role};
use super::rules::{Guarded, Rule};
use crate::memory::Tenant;
use crate::peer::Origin;
use crate::refusal::Refusal;

type Outcome<'a, T> = BoxFuture<'a, Result<T, Refusal>>;

/// Authorizes requests. The role is cached until the next reload, so a check neither allocates nor contends with other connections.
#[derive(Clone, Debug)]
pub struct Caller {
    origin: Origin,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    security: Option<Arc<Security>>,
    audit: Arc<Audit>,
    peer: SocketAddr,
    identity: Mutex<Identity>,
}

#[derive(Debug)]
struct Identity {
    credential: Credential,
    /// The role, and the generation of the security directory that it was resolved in.
    resolved: Option<(Role, u64)>,
}

impl Caller {
    pub(super) fn new(security: Option<Arc<Security>>, audit: Arc<Audit>, peer: SocketAddr, credential: Credential) -> Self {
        let identity = Mutex::new(Identity { credential, resolved: None });
        Self { origin: Origin::Client, shared: Arc::new(Shared { security, audit, peer, identity }) }
    }

    /// The same peer, for its `owner:` calls. They need a broker's identity instead of the method's rule.
    pub fn forwarding(&self) -> Self {
        Self { origin: Origin::Broker, shared: Arc::clone(&self.shared) }
    }

    pub const fn origin(&self) -> Origin {
        self.origin
    }

    pub fn is_authenticated(&self) -> bool {
        self.shared.security.is_none() || !matches!(*self.role(), Role::Unknown(_))
    }

    /// The principal's name, if the caller is one.
    pub fn name(&self) -> Option<String> {
        self.role().principal().map(|principal| principal.name().to_owned())
    }

    pub fn grants(&self) -> Vec<String> {
        match &*self.role() {
            Role::Unknown(_) => Vec::new(),
            Role::Plaintext | Role::Broker(_) => vec!["admin:*".to_owned()],
            Role::Principal(principal) => principal.grants().iter().map(ToString::to_string).collect(),
        }
    }

    /// Checks the rule for `args`, runs the handler, writes the audit log and filters the result.
    pub fn run<'a, A, T, F>(&'a self, args: A, handler: impl FnOnce(RequestContext, A) -> F + Send + 'a) -> Outcome<'a, T>
    where
        A: Guarded + Filter<T> + Clone + Send + Sync + 'a,
        T: Send + 'a,
        F: Future<Output = Result<T, Refusal>> + Send + 'a,
    {
        Box::pin(self.run_boxed(args, Box::new(|context, args| Box::pin(handler(context, args)))))
    }

    /// Compiled once per method, however many front ends call it.
    async fn run_boxed<'a, A: Guarded + Filter<T> + Clone, T>(
        &self,
        args: A,
        handler: Box<dyn FnOnce(RequestContext, A) -> Outcome<'a, T> + Send + 'a>,
    ) -> Result<T, Refusal> {
        let method = args.method();
        let rule = args.rule();
        let context = self.authorize(method, rule)?;
        // A forwarded request is audited and filtered by the broker that the client called.
        if self.shared.security.is_none() || self.origin == Origin::Broker {
            return handler(context, args).await;
        }
        let role = self.role().clone();
        // A reload may have come in between, and the result is filtered for this role.
        role.check(rule)?;
        let (event, details) = (Event { role: &role, peer: self.peer(), method, rule }, args.audit());
        let is_change = details.is_some();
        let change = details.and_then(|details| self.shared.audit.change(event, details));
        let mut result = handler(context, args.clone()).await;
        if let Some(change) = change {
            change.finish(result.as_ref().err());
        }
        match (&mut result, role.principal()) {
            (Err(refusal), _) if refusal.code == TErrorCode::FORBIDDEN => self.shared.audit.denied(event, refusal),
            (Ok(value), Some(principal)) => {
                // A long poll returns nothing to a caller that was revoked while it waited.
                if !is_change {
                    self.authorize(method, rule)?;
                }
                args.filter(principal, value);
            }
            _ => {}
        }
        result
    }

    /// Whom this caller's work on a queue is charged to.
    pub fn tenant(&self, queue: &[u8]) -> Tenant {
        let principal = self.role().principal().map(Principal::id);
        RequestContext { origin: self.origin, peer: self.peer(), principal }.tenant(queue)
    }

    /// Checks that a call that is still in effect would still be allowed.
    pub fn check<A: Guarded>(&self, args: &A) -> Result<(), Refusal> {
        self.authorize(args.method(), args.rule()).map(drop)
    }

    /// Authorizes a put or `publish`. It is synchronous, so that pipelined puts keep their order.
    pub fn authorize_put(&self, queue: &[u8]) -> Result<RequestContext, Refusal> {
        self.authorize("put", Rule::Queue(Action::Produce, queue))
    }

    /// Authorizes a read that has no Thrift method. Without a queue, it needs the action on all queues.
    pub fn authorize_read(&self, method: &str, action: Action, queue: Option<&str>) -> Result<RequestContext, Refusal> {
        self.authorize(method, queue.map_or(Rule::Cluster(action), |queue| Rule::Queue(action, queue.as_bytes())))
    }

    /// Authorizes a method that only brokers call.
    pub fn authorize_broker(&self, method: &[u8]) -> Result<RequestContext, Refusal> {
        self.authorize(&shown(method), Rule::Broker)
    }

    pub(super) fn authorize(&self, method: &str, rule: Rule<'_>) -> Result<RequestContext, Refusal> {
        let (origin, peer) = (self.origin, self.peer());
        if self.shared.security.is_none() {
            return Ok(RequestContext { origin, peer, principal: None });
        }
        let role = self.role();
        let (prefix, required) = if origin == Origin::Broker { ("owner:", Rule::Broker) } else { ("", rule) };
        role.check(required).inspect_err(|refusal| {
            self.shared.audit.denied(Event { role: &role, peer, method: &format!("{prefix}{method}"), rule }, refusal);
        })?;
        Ok(RequestContext { origin, peer, principal: role.principal().map(Principal::id) })
    }

    pub(super) fn present(&self, credential: Credential) {
        *self.shared.identity.lock() = Identity { credential, resolved: None };
    }

    pub(super) fn peer(&self) -> SocketAddr {
        self.shared.peer
    }

    fn role(&self) -> MappedMutexGuard<'_, Role> {
        let security = self.shared.security.as_deref();
        let generation = security.map_or(0, Security::generation);
        MutexGuard::map(self.shared.identity.lock(), |Identity { credential, resolved }| {
            resolved.take_if(|(_, resolved_in)| *resolved_in != generation);
            &mut resolved.get_or_insert_with(|| (credential.resolve(security), generation)).0
        })
    }
}
