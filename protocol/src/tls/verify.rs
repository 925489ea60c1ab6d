//! Verifies certificates as rustls does, and also accepts one that is itself among the trusted ones.
//!
//! `openssl req -x509` marks its certificates as authorities, which rustls rejects in a peer. The handshake still proves that the peer
//! has the private key.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use x509_parser::extensions::ExtendedKeyUsage;
use x509_parser::time::ASN1Time;

use super::certificate::Certificate;
use super::error::{NO_HOSTS, TlsError};
use super::pem::{Identity, Roots};
use super::provider::provider;

impl Roots {
    /// Checks that a client with these roots would accept a server with `identity`, at one of the hosts that it names.
    pub fn check_server(&self, identity: &Identity) -> Result<(), TlsError> {
        let (own, intermediates) = identity.chain().0.split_first().ok_or_else(|| TlsError::new("the certificate is missing"))?;
        let verifier = ServerVerifier::new(self.clone());
        verifier.check_trust(own, intermediates, UnixTime::now()).map_err(|error| TlsError::of_certificate(&error))?;
        if identity.certificate().names_a_host() { Ok(()) } else { Err(TlsError::new(format!("the certificate {NO_HOSTS}"))) }
    }

    /// Verifies servers against these roots. Not part of the stable API.
    #[doc(hidden)]
    #[must_use]
    pub fn rustls_verifier(&self) -> Arc<dyn ServerCertVerifier> {
        Arc::new(ServerVerifier::new(self.clone()))
    }
}

#[derive(Debug)]
pub(super) struct ServerVerifier {
    roots: Roots,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerVerifier {
    pub(super) fn new(roots: Roots) -> Self {
        Self { roots, algorithms: provider().signature_verification_algorithms }
    }

    /// Checks everything except the host name.
    pub(super) fn check_trust(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(own)?;
        if self.roots.contains(own) {
            return check_usable(own, now, |usage| usage.server_auth);
        }
        verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots.store(), intermediates, now, self.algorithms.all)
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_trust(end_entity, intermediates, now)?;
        if self.roots.contains(end_entity) && Certificate::from_der(end_entity).is_ok_and(|own| own.has_host_in_subject(name)) {
            return Ok(ServerCertVerified::assertion());
        }
        verify_server_name(&ParsedCertificate::try_from(end_entity)?, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub(super) standard: Arc<dyn ClientCertVerifier>,
    pub(super) roots: Roots,
    /// If set, other clients are rejected during the handshake, so that they get an alert and never reach a handler. An empty list
    /// stands for all certificates that are marked as a broker's.
    pub(super) brokers: Option<Vec<String>>,
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.brokers.is_some()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.roots.contains(end_entity) {
            check_usable(end_entity, now, |usage| usage.client_auth)?;
        } else {
            self.standard.verify_client_cert(end_entity, intermediates, now)?;
        }
        let Some(names) = &self.brokers else { return Ok(ClientCertVerified::assertion()) };
        let certificate = Certificate::from_der(end_entity).map_err(|_| CertificateError::BadEncoding)?;
        let is_broker =
            if names.is_empty() { certificate.is_broker() } else { names.iter().any(|name| certificate.has_name(name)) };
        if is_broker { Ok(ClientCertVerified::assertion()) } else { Err(CertificateError::ApplicationVerificationFailure.into()) }
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.standard.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}

/// Checks the validity period and the extended key usage of a trusted certificate.
fn check_usable(der: &[u8], time: UnixTime, allows: fn(&ExtendedKeyUsage<'_>) -> bool) -> Result<(), Error> {
    let (_, parsed) = x509_parser::parse_x509_certificate(der).map_err(|_| CertificateError::BadEncoding)?;
    let unix = |at: ASN1Time| UnixTime::since_unix_epoch(std::time::Duration::from_secs(at.timestamp().max(0).unsigned_abs()));
    let (not_before, not_after) = (unix(parsed.validity().not_before), unix(parsed.validity().not_after));
    let usage = parsed.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    if time < not_before {
        Err(CertificateError::NotValidYetContext { time, not_before }.into())
    } else if time > not_after {
        Err(CertificateError::ExpiredContext { time, not_after }.into())
    } else if usage.is_some_and(|usage| !allows(usage.value)) {
        Err(CertificateError::InvalidPurpose.into())
    } else {
        Ok(())
    }
}
