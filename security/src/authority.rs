//! The certificate authority of `hqueue auth`. Keys are ECDSA P-256 in PKCS#8, which every Thrift library's TLS stack reads.

use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use hqueue_protocol::tls::BROKER_UNIT;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use rustls::pki_types::ServerName;
use time::OffsetDateTime;

use crate::{Digest, Name, SecurityError, files};

const CA_LIFETIME: Duration = Duration::from_secs(3650 * 86_400);
/// Certificates are backdated for hosts whose clocks are slow.
const CLOCK_SKEW: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateKind {
    /// Serves clients, and calls other brokers and subscribers.
    Broker,
    /// Authenticates a principal. It cannot serve.
    Client,
    /// Serves a push endpoint. It cannot authenticate to a broker.
    Subscriber,
}

/// A DNS name, a `*.` wildcard or an IP address.
#[derive(Clone, Debug)]
pub struct Host(String);

impl FromStr for Host {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let host = text.trim().trim_start_matches('[').trim_end_matches([']', '.']).to_ascii_lowercase();
        if host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
            return Err("give the name or address that peers connect to, not the listen address");
        }
        ServerName::try_from(host.strip_prefix("*.").unwrap_or(&host))
            .map_err(|_| "expected a host name or IP address, without a scheme or port")?;
        Ok(Self(host))
    }
}

#[derive(Clone, Debug)]
pub struct CertificateRequest {
    pub(crate) name: Name,
    pub(crate) kind: CertificateKind,
    hosts: Vec<Host>,
    lifetime: Duration,
}

impl CertificateRequest {
    pub const fn new(name: Name, kind: CertificateKind, hosts: Vec<Host>, lifetime: Duration) -> Self {
        Self { name, kind, hosts, lifetime }
    }
}

/// A new certificate and its key.
pub(crate) struct Issued {
    certificate: rcgen::Certificate,
    key_pem: String,
}

impl Issued {
    pub(crate) fn fingerprint(&self) -> Digest {
        Digest::of(self.certificate.der())
    }

    pub(crate) fn write(&self, certificate: &Path, key: &Path) -> Result<(), SecurityError> {
        files::write(key, &self.key_pem, files::SECRET)?;
        files::write(certificate, &self.certificate.pem(), files::PUBLIC)
    }
}

pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    not_after: OffsetDateTime,
}

impl Authority {
    pub(crate) fn generate() -> Result<(Self, Issued), SecurityError> {
        let key = KeyPair::generate()?;
        // The name is unique, so that an old and a new authority can share a trust store.
        let name = format!("HQueue CA {:016x}", Digest::of(key.public_key_raw()).prefix());
        let mut params = parameters(&name, &[], CA_LIFETIME)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let issued = Issued { certificate: params.self_signed(&key)?, key_pem: key.serialize_pem() };
        Ok((Self { not_after: params.not_after, issuer: Issuer::new(params, key) }, issued))
    }

    /// Loads `ca.key` and the certificate in `ca.pem` that belongs to it.
    pub(crate) fn load(dir: &Path) -> Result<Self, SecurityError> {
        let path = dir.join(files::CA_KEY);
        if path.try_exists().is_ok_and(|exists| !exists) {
            return Err(SecurityError::file(&path, "not found; issue certificates in the directory that `auth init` created"));
        }
        let key = KeyPair::from_pem(&files::read_text(&path)?).map_err(|_| SecurityError::file(&path, "not a PKCS#8 key"))?;
        for certificate in files::read_certificates(&dir.join(files::CA))? {
            if let Ok((_, parsed)) = x509_parser::parse_x509_certificate(certificate.der())
                && *parsed.public_key().subject_public_key.data == *key.public_key_raw()
                && parsed.validity().is_valid()
            {
                let not_after = parsed.validity().not_after.to_datetime();
                return Ok(Self { issuer: Issuer::from_ca_cert_der(&certificate.der().into(), key)?, not_after });
            }
        }
        Err(SecurityError::file(&path, "ca.pem has no unexpired certificate for this key"))
    }

    pub(crate) fn issue(&self, request: &CertificateRequest) -> Result<Issued, SecurityError> {
        let (unit, usages) = match request.kind {
            CertificateKind::Broker => (BROKER_UNIT, vec![ServerAuth, ClientAuth]),
            CertificateKind::Client => ("hqueue-client", vec![ClientAuth]),
            CertificateKind::Subscriber => ("hqueue-subscriber", vec![ServerAuth]),
        };
        let mut params = parameters(&request.name.0, &request.hosts, request.lifetime)?;
        params.distinguished_name.push(DnType::OrganizationalUnitName, unit);
        params.not_after = params.not_after.min(self.not_after);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages;
        // Strict RFC 5280 verification, the default since Python 3.13, needs both key identifiers.
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        Ok(Issued { certificate: params.signed_by(&key, &self.issuer)?, key_pem: key.serialize_pem() })
    }
}

fn parameters(name: &str, hosts: &[Host], lifetime: Duration) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(hosts.iter().map(|host| host.0.clone()).collect::<Vec<_>>())?;
    params.distinguished_name.push(DnType::CommonName, name);
    let now = OffsetDateTime::now_utc();
    (params.not_before, params.not_after) = (now - CLOCK_SKEW, now + lifetime.min(CA_LIFETIME));
    Ok(params)
}
