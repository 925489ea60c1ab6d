//! The audit log: one line per change or denial.

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_protocol::generated::TErrorCode;
use hqueue_security::{Principal, PrincipalId};
use tokio::time::Instant;

use super::limiter::Limiter;
use super::role::Role;
use super::rules::Rule;
use crate::refusal::Refusal;

const TARGET: &str = "hqueue::audit";

#[derive(Debug, Default)]
pub struct AuditCounters {
    pub unauthenticated: AtomicU64,
    pub forbidden: AtomicU64,
    pub suppressed: AtomicU64,
    pub plaintext_connections: AtomicU64,
}

/// Who asked for what, and from where.
#[derive(Clone, Copy, Debug)]
pub(super) struct Event<'a> {
    pub(super) role: &'a Role,
    pub(super) peer: SocketAddr,
    pub(super) method: &'a str,
    pub(super) rule: Rule<'a>,
}

/// An administrator's changes are always logged. Other lines are rate-limited separately by kind, so that a flood of one kind
/// neither fills the disk nor hides the others.
#[derive(Debug, Default)]
pub(super) struct Audit {
    counters: AuditCounters,
    strangers: Limiter<IpAddr>,
    plaintext: Limiter<IpAddr>,
    denials: Limiter<(PrincipalId, String)>,
    changes: Limiter<(PrincipalId, String)>,
}

impl Audit {
    pub(super) const fn counters(&self) -> &AuditCounters {
        &self.counters
    }

    pub(super) fn denied(&self, Event { role, peer, method, rule }: Event<'_>, refusal: &Refusal) {
        let is_forbidden = refusal.code == TErrorCode::FORBIDDEN;
        (if is_forbidden { &self.counters.forbidden } else { &self.counters.unauthenticated }).fetch_add(1, Relaxed);
        // The caller chooses the name of an `owner:` method, so they share one limit.
        let kind = method.split(':').next().unwrap_or_default();
        let admitted = match role.principal() {
            Some(principal) => self.denials.admit((principal.id(), kind.to_owned()), Instant::now()),
            None => self.strangers.admit(peer.ip(), Instant::now()),
        };
        if self.count(admitted) {
            let (principal, resource, reason) = (role.name(), rule.resource(), &refusal.message);
            tracing::warn!(target: TARGET, principal, %peer, method, resource, reason, "audit: denied");
        }
    }

    /// Starts the record of a permitted change.
    pub(super) fn change<'a>(&self, event: Event<'a>, details: String) -> Option<Change<'a>> {
        let admit = |principal: &Principal| {
            event.rule.is_administered_by(principal)
                || self.changes.admit((principal.id(), event.method.to_owned()), Instant::now())
        };
        self.count(event.role.principal().is_none_or(admit)).then(|| Change { event, details, result: "interrupted".to_owned() })
    }

    pub(super) fn plaintext_connection(&self, peer: SocketAddr) {
        self.counters.plaintext_connections.fetch_add(1, Relaxed);
        if self.count(self.plaintext.admit(peer.ip(), Instant::now())) {
            tracing::warn!(target: TARGET, %peer, "audit: plaintext connection");
        }
    }

    fn count(&self, admitted: bool) -> bool {
        self.counters.suppressed.fetch_add(u64::from(!admitted), Relaxed);
        admitted
    }
}

/// Logged when it is dropped, so a client cannot avoid the record by disconnecting.
#[derive(Debug)]
pub(super) struct Change<'a> {
    event: Event<'a>,
    details: String,
    result: String,
}

impl Change<'_> {
    /// Records only the code of an error, whose text may quote a secret argument.
    pub(super) fn finish(mut self, error: Option<&Refusal>) {
        self.result = error.map_or_else(|| "ok".to_owned(), |refusal| format!("error {}", refusal.code.0));
    }
}

impl Drop for Change<'_> {
    fn drop(&mut self) {
        let Event { role, peer, method, rule } = self.event;
        let (principal, resource, result) = (role.name(), rule.resource(), &self.result);
        let details = Some(self.details.as_str()).filter(|details| !details.is_empty());
        tracing::info!(target: TARGET, principal, %peer, method, resource, details, result, "audit: allowed");
    }
}
