//! The fields of an X.509 certificate that identify a peer.

use rustls::client::verify_server_name;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use x509_parser::extensions::GeneralName;

use super::error::TlsError;
use crate::address::host_of;

/// The organizational unit (OU) in the subject of a broker's certificate.
pub const BROKER_UNIT: &str = "hqueue-broker";

/// A parsed certificate. Parsing does not verify it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    der: CertificateDer<'static>,
    common_name: Option<String>,
    alternative_names: Vec<String>,
    not_after: i64,
    is_broker: bool,
    lists_hosts: bool,
    is_self_issued: bool,
}

impl Certificate {
    pub fn from_der(der: &[u8]) -> Result<Self, TlsError> {
        let (_, parsed) =
            x509_parser::parse_x509_certificate(der).map_err(|error| TlsError::new(error).context("invalid certificate"))?;
        let extension = parsed.subject_alternative_name().ok().flatten();
        let names = extension.iter().flat_map(|extension| &extension.value.general_names).filter_map(|name| match name {
            GeneralName::DNSName(name) | GeneralName::URI(name) => Some((*name).to_owned()),
            _ => None,
        });
        Ok(Self {
            der: der.to_vec().into(),
            common_name: parsed.subject().iter_common_name().next().and_then(|name| name.as_str().ok()).map(str::to_owned),
            alternative_names: names.collect(),
            not_after: parsed.validity().not_after.timestamp(),
            is_broker: parsed.subject().iter_organizational_unit().any(|unit| unit.as_str().ok() == Some(BROKER_UNIT)),
            lists_hosts: extension.is_some(),
            is_self_issued: parsed.subject() == parsed.issuer(),
        })
    }

    /// Parses the first certificate in `pem`.
    pub fn from_pem(pem: &[u8]) -> Result<Self, TlsError> {
        Self::from_der(&CertificateDer::from_pem_slice(&normalize(pem)).map_err(|_| TlsError::new("expected a PEM certificate"))?)
    }

    /// Parses all certificates in `pem`.
    pub fn all_from_pem(pem: &[u8]) -> Result<Vec<Self>, TlsError> {
        certificates(pem)?.iter().map(|der| Self::from_der(der)).collect()
    }

    #[must_use]
    pub fn der(&self) -> &[u8] {
        &self.der
    }

    #[must_use]
    pub fn common_name(&self) -> Option<&str> {
        self.common_name.as_deref()
    }

    /// Whether `name` equals the common name, or a DNS or URI alternative name. Wildcards are not expanded.
    #[must_use]
    pub fn has_name(&self, name: &str) -> bool {
        self.common_name.iter().chain(&self.alternative_names).any(|own| own == name)
    }

    /// Whether its names cover the host of `address` (`[tls://]host:port`), as a client requires.
    #[must_use]
    pub fn is_valid_for(&self, address: &str) -> bool {
        let Ok(name) = ServerName::try_from(host_of(address)) else { return false };
        self.has_host_in_subject(&name)
            || ParsedCertificate::try_from(&self.der).and_then(|parsed| verify_server_name(&parsed, &name)).is_ok()
    }

    /// The common name counts as the host of a self-signed certificate without alternative names, as in OpenSSL.
    pub(super) fn has_host_in_subject(&self, host: &ServerName<'_>) -> bool {
        self.is_self_issued
            && !self.lists_hosts
            && self.common_name().is_some_and(|name| name.eq_ignore_ascii_case(&host.to_str()))
    }

    pub(super) fn names_a_host(&self) -> bool {
        self.lists_hosts || (self.is_self_issued && self.common_name().is_some_and(|name| ServerName::try_from(name).is_ok()))
    }

    /// The expiry time, in Unix seconds.
    #[must_use]
    pub const fn not_after(&self) -> i64 {
        self.not_after
    }

    /// Whether the subject has the organizational unit [`BROKER_UNIT`].
    #[must_use]
    pub const fn is_broker(&self) -> bool {
        self.is_broker
    }
}

pub(super) fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&normalize(pem)).collect();
    parsed.ok().filter(|all| !all.is_empty()).ok_or_else(|| TlsError::new("expected one or more PEM certificates"))
}

/// Undoes what would hide a section from the parser: byte order marks, UTF-16, indentation, and files joined without a line break.
/// PEM is ASCII, so no other byte matters.
pub(super) fn normalize(pem: &[u8]) -> Vec<u8> {
    let text: String = pem.iter().filter(|byte| matches!(byte, 1..=0x7f)).map(|byte| char::from(*byte)).collect();
    let text = text.replace("----------BEGIN", "-----\n-----BEGIN");
    text.split(['\n', '\r']).flat_map(|line| [line.trim(), "\n"]).collect::<String>().into_bytes()
}

/// The certificates that a peer presented, its own first. Empty if it presented none.
#[derive(Clone, Debug, Default)]
pub struct Chain(pub(super) Vec<CertificateDer<'static>>);
