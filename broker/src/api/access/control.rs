//! Identifies callers.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::server::Session;
use hqueue_protocol::tls::TlsAcceptor;
use hqueue_security::{Action, Digest, PrincipalId, Security};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use super::audit::{Audit, AuditCounters};
use super::limiter::Limiter;
use super::role::{Credential, Role};
use super::rules::Rule;
use super::{Caller, Holder, RequestContext};
use crate::refusal::Refusal;

/// The delay of a rejection, once its address has failed too often. A valid token is never delayed, so one misconfigured client
/// cannot lock out others behind the same address.
const FAILURE_DELAY: Duration = Duration::from_secs(1);
/// A delayed rejection occupies a connection, so only this many wait at a time.
static DELAY_SLOTS: Semaphore = Semaphore::const_new(64);

/// The default allows everything, as a broker without `--security` does.
#[derive(Debug, Default)]
pub struct AccessControl {
    security: Option<Arc<Security>>,
    allow_plaintext: bool,
    audit: Arc<Audit>,
    failures: Limiter<IpAddr>,
}

impl AccessControl {
    pub fn new(security: Option<Arc<Security>>, allow_plaintext: bool) -> Self {
        Self { security, allow_plaintext, ..Self::default() }
    }

    pub fn security(&self) -> Option<&Security> {
        self.security.as_deref()
    }

    pub const fn is_secured(&self) -> bool {
        self.security.is_some()
    }

    pub const fn accepts_plaintext(&self) -> bool {
        self.allow_plaintext || !self.is_secured()
    }

    pub fn http_tls(&self) -> Option<TlsAcceptor> {
        self.security().map(|security| security.http_acceptor().clone())
    }

    pub fn counters(&self) -> &AuditCounters {
        self.audit.counters()
    }

    /// Conditions that need an operator's attention.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = self.security().map(Security::warnings).unwrap_or_default();
        if self.is_secured() && self.allow_plaintext {
            warnings.push("--allow-plaintext gives plaintext clients full access".to_owned());
        }
        warnings
    }

    /// The caller of a new Thrift connection.
    pub fn connect(&self, session: &Session) -> Caller {
        let credential = match session.certificate() {
            Some(_) => Credential::Certificate(session.clone()),
            None if self.is_secured() && self.allow_plaintext && !session.is_tls() => {
                self.audit.plaintext_connection(session.peer());
                Credential::Plaintext
            }
            None => Credential::None,
        };
        self.caller(session.peer(), credential)
    }

    /// The caller for work that the broker does on behalf of a configured principal.
    #[cfg(feature = "postgres")]
    pub fn acting_as(&self, principal: Option<&str>) -> Caller {
        self.caller(([0, 0, 0, 0], 0).into(), Credential::Name(principal.unwrap_or_default().to_owned()))
    }

    /// Identifies a caller by a token from now on. After a failure it is unauthenticated.
    pub async fn authenticate(&self, caller: &Caller, token: &str) -> Result<(), Refusal> {
        caller.present(Credential::Token(Digest::of_token(token)));
        let result = caller.authorize("authenticate", Rule::Authenticated).map(drop);
        if result.is_err()
            && !self.failures.admit(caller.peer().ip(), Instant::now())
            && let Ok(_slot) = DELAY_SLOTS.try_acquire()
        {
            sleep(FAILURE_DELAY).await;
        }
        result
    }

    /// The caller of an HTTP request. A secured broker needs the token even while it accepts plaintext.
    pub async fn bearer(&self, peer: SocketAddr, token: Option<&str>) -> Result<Caller, Refusal> {
        let caller = self.caller(peer, Credential::None);
        match token {
            Some(token) => self.authenticate(&caller, token).await?,
            None => caller.authorize("authenticate", Rule::Authenticated).map(drop)?,
        }
        Ok(caller)
    }

    /// Metrics name every queue. Scrapers without a token keep working for as long as plaintext is accepted.
    pub async fn authorize_metrics(&self, peer: SocketAddr, token: Option<&str>) -> Result<(), Refusal> {
        if token.is_none() && self.accepts_plaintext() {
            return Ok(());
        }
        self.bearer(peer, token).await?.authorize("metrics", Rule::Cluster(Action::Monitor)).map(drop)
    }

    /// Fails unless the principal is the holder and still has the grant that it needed to become one.
    pub fn check_holder(&self, principal: Option<PrincipalId>, holder: &Holder) -> Result<(), Refusal> {
        let (Some(id), Some(security)) = (principal, self.security()) else { return Ok(()) };
        let Some(principal) = security.policy().by_id(id).filter(|_| holder.principal == Some(id)).cloned() else {
            return Err(Refusal::new(TErrorCode::FORBIDDEN, "permission denied: this id belongs to another principal"));
        };
        Role::Principal(principal).check(match &holder.subscriber {
            Some(subscriber) => Rule::Subscriber(Action::Consume, &holder.queue, subscriber),
            None => Rule::Queue(Action::Consume, &holder.queue),
        })
    }

    /// Fails unless the request's principal may put into the queue.
    pub fn check_producer(&self, context: RequestContext, queue: &str) -> Result<(), Refusal> {
        self.check_rule(context, Rule::Queue(Action::Produce, queue.as_bytes()))
    }

    /// Fails unless it may create the queue.
    pub fn check_admin(&self, context: RequestContext, queue: &[u8]) -> Result<(), Refusal> {
        self.check_rule(context, Rule::Queue(Action::Admin, queue))
    }

    /// Fails unless it may take this action as one of the queue's subscribers.
    pub fn check_subscriber(
        &self,
        context: RequestContext,
        action: Action,
        queue: &str,
        subscriber: &str,
    ) -> Result<(), Refusal> {
        self.check_rule(context, Rule::Subscriber(action, queue.as_bytes(), subscriber.as_bytes()))
    }

    fn check_rule(&self, context: RequestContext, rule: Rule<'_>) -> Result<(), Refusal> {
        let (Some(id), Some(security)) = (context.principal(), self.security()) else { return Ok(()) };
        let role = security.policy().by_id(id).cloned().map_or(Role::Unknown("the principal was removed"), Role::Principal);
        role.check(rule)
    }

    fn caller(&self, peer: SocketAddr, credential: Credential) -> Caller {
        Caller::new(self.security.clone(), Arc::clone(&self.audit), peer, credential)
    }
}
