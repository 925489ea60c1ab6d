//! The principals file, indexed for lookups.

use std::collections::HashMap;
use std::sync::Arc;

use hqueue_protocol::tls::Certificate;

use crate::principals::PrincipalsFile;
use crate::{Action, CertificateMatch, Digest, Grant};

/// A hash of a principal's name, so it is the same on every broker and after a reload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PrincipalId(pub i64);

#[derive(Debug)]
pub struct Principal {
    id: PrincipalId,
    name: String,
    grants: Vec<Grant>,
}

impl Principal {
    pub const fn id(&self) -> PrincipalId {
        self.id
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn grants(&self) -> &[Grant] {
        &self.grants
    }

    /// Whether a grant allows the action on this queue, acting as `subscriber` if one is given.
    pub fn may(&self, action: Action, queue: &[u8], subscriber: Option<&[u8]>) -> bool {
        let (queue, subscriber) = (String::from_utf8_lossy(queue), subscriber.map(String::from_utf8_lossy));
        self.grants.iter().any(|grant| grant.allows(action, &queue, subscriber.as_deref()))
    }

    pub fn has_grant_on(&self, queue: &[u8]) -> bool {
        // Consume and admin include monitor.
        self.may(Action::Monitor, queue, None) || self.may(Action::Produce, queue, None)
    }

    /// Whether a grant allows the action on `*`.
    pub fn may_everywhere(&self, action: Action) -> bool {
        self.grants.iter().any(|grant| grant.allows_everywhere(action))
    }
}

/// Maps credentials to principals. A reload replaces the whole policy.
#[derive(Debug, Default)]
pub struct Policy {
    by_id: HashMap<PrincipalId, Arc<Principal>>,
    by_token: HashMap<Digest, Arc<Principal>>,
    by_fingerprint: HashMap<Digest, Arc<Principal>>,
    by_certificate_name: Vec<(String, Arc<Principal>)>,
    brokers: Vec<CertificateMatch>,
}

impl Policy {
    pub(crate) fn new(file: PrincipalsFile) -> Self {
        let mut policy = Self { brokers: file.brokers, ..Self::default() };
        for (name, record) in file.principals {
            let id = PrincipalId(Digest::of(name.0.as_bytes()).prefix());
            let principal = Arc::new(Principal { id, name: name.0, grants: record.grants });
            policy.by_token.extend(record.tokens.into_iter().map(|token| (token, Arc::clone(&principal))));
            for certificate in record.certificates {
                match certificate {
                    CertificateMatch::Fingerprint(digest) => drop(policy.by_fingerprint.insert(digest, Arc::clone(&principal))),
                    CertificateMatch::Name(name) => policy.by_certificate_name.push((name, Arc::clone(&principal))),
                }
            }
            policy.by_id.insert(id, principal);
        }
        policy
    }

    pub fn by_id(&self, id: PrincipalId) -> Option<&Arc<Principal>> {
        self.by_id.get(&id)
    }

    pub fn by_name(&self, name: &str) -> Option<&Arc<Principal>> {
        self.by_id.values().find(|principal| principal.name == name)
    }

    pub fn by_token(&self, token: &Digest) -> Option<&Arc<Principal>> {
        self.by_token.get(token)
    }

    /// The principal of a verified certificate. A fingerprint takes precedence over a name.
    pub fn by_certificate(&self, certificate: &Certificate) -> Option<&Arc<Principal>> {
        let by_name = || self.by_certificate_name.iter().find(|(name, _)| certificate.has_name(name)).map(|(_, found)| found);
        self.by_fingerprint.get(&Digest::of(certificate.der())).or_else(by_name)
    }

    /// Whether a verified certificate identifies a broker.
    pub fn is_broker(&self, certificate: &Certificate) -> bool {
        let fingerprint = Digest::of(certificate.der());
        let matches = |broker: &CertificateMatch| match broker {
            CertificateMatch::Fingerprint(digest) => *digest == fingerprint,
            CertificateMatch::Name(name) => certificate.has_name(name),
        };
        if self.brokers.is_empty() { certificate.is_broker() } else { self.brokers.iter().any(matches) }
    }
}
