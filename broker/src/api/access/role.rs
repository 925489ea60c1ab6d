//! What a caller has presented, and who that makes it.

use std::sync::Arc;

use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::server::Session;
use hqueue_security::{Digest, Principal, Security};

use super::rules::Rule;
use crate::refusal::Refusal;

#[derive(Debug)]
pub(super) enum Credential {
    None,
    /// Nothing is required: the broker is unsecured, or accepts this plaintext connection.
    Plaintext,
    Token(Digest),
    /// A part of the broker acts as the principal of this name.
    #[cfg(feature = "postgres")]
    Name(String),
    /// The session's client certificate.
    Certificate(Session),
}

impl Credential {
    pub(super) fn resolve(&self, security: Option<&Security>) -> Role {
        let Some(security) = security else { return Role::Plaintext };
        let policy = security.policy();
        let known = |found: Option<&Arc<Principal>>, reason| found.cloned().map_or(Role::Unknown(reason), Role::Principal);
        match self {
            Self::None => Role::Unknown("authentication required: give a token or a client certificate"),
            Self::Plaintext => Role::Plaintext,
            #[cfg(feature = "postgres")]
            Self::Name(name) => known(policy.by_name(name), "the configured principal does not exist"),
            Self::Token(digest) => {
                known(policy.by_token(digest), "invalid token: it is wrong, revoked, or newer than the broker's last reload")
            }
            Self::Certificate(session) => {
                match session.certificate().filter(|_| security.thrift_acceptor().trusts(session.peer_chain())) {
                    None => Role::Unknown("the client certificate has expired or is no longer trusted"),
                    Some(certificate) if policy.is_broker(certificate) => {
                        Role::Broker(format!("broker:{}", certificate.common_name().unwrap_or_default()).into())
                    }
                    Some(certificate) => {
                        known(policy.by_certificate(certificate), "the client certificate belongs to no principal")
                    }
                }
            }
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Role {
    /// Not authenticated, for the given reason.
    Unknown(&'static str),
    Plaintext,
    Broker(Arc<str>),
    Principal(Arc<Principal>),
}

impl Role {
    /// The one place where a request is allowed or denied.
    pub(super) fn check(&self, rule: Rule<'_>) -> Result<(), Refusal> {
        match self {
            Self::Unknown(reason) => Err(Refusal::new(TErrorCode::UNAUTHENTICATED, reason)),
            Self::Plaintext | Self::Broker(_) => Ok(()),
            Self::Principal(principal) if rule.allows(principal) => Ok(()),
            Self::Principal(principal) => {
                Err(Refusal::new(TErrorCode::FORBIDDEN, format_args!("permission denied: {} needs {rule}", principal.name())))
            }
        }
    }

    pub(super) fn principal(&self) -> Option<&Principal> {
        if let Self::Principal(principal) = self { Some(principal) } else { None }
    }

    /// The name in the audit log. Only a principal's is a valid principal name.
    pub(super) fn name(&self) -> &str {
        match self {
            Self::Unknown(_) => "(unauthenticated)",
            Self::Plaintext => "(plaintext)",
            Self::Broker(name) => name,
            Self::Principal(principal) => principal.name(),
        }
    }
}
