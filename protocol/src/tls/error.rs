//! Configuration errors, and connection errors worded for operators.

use std::fmt::Display;
use std::io;

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};

pub(super) const NO_HOSTS: &str = "lists no hosts; issue it with a subjectAltName";

/// A certificate or key cannot be used. The text never contains key material.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(String);

impl TlsError {
    pub(super) fn new(reason: impl Display) -> Self {
        Self(reason.to_string())
    }

    pub(super) fn of_certificate(error: &Error) -> Self {
        match error {
            Error::InvalidCertificate(problem) => Self(format!("the certificate {}", certificate_problem(problem))),
            other => Self::new(other),
        }
    }

    pub(super) fn context(self, source: impl Display) -> Self {
        Self(format!("{source}: {self}"))
    }
}

/// The peer did not accept our certificate. In TLS 1.3 a client learns this only from its first read.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Rejection(&'static str);

impl Rejection {
    /// The rejection in an error that [`explain`] has returned.
    pub(super) fn of(error: &io::Error) -> Option<Self> {
        error.get_ref()?.downcast_ref().copied()
    }

    /// Like [`of`](Self::of), during a handshake. TLS 1.2 has no alert of its own for a missing certificate.
    pub(super) fn of_handshake(error: &io::Error) -> Option<Self> {
        match error.get_ref()?.downcast_ref() {
            Some(Error::AlertReceived(AlertDescription::HandshakeFailure)) => {
                rejection(AlertDescription::CertificateRequired).map(Self)
            }
            _ => Self::of(error),
        }
    }
}

impl From<Rejection> for io::Error {
    fn from(rejection: Rejection) -> Self {
        Self::new(io::ErrorKind::InvalidData, rejection)
    }
}

/// Whether the peer rejected the handshake, and so has processed nothing that was sent.
pub(crate) fn is_rejection(error: &io::Error) -> bool {
    Rejection::of(error).is_some()
}

/// Whether bytes from a plaintext connection start with a TLS alert record.
pub(crate) fn is_alert(bytes: &[u8]) -> bool {
    bytes.starts_with(&[0x15, 0x03])
}

/// Replaces a rustls error by one that names the cause. Other errors pass through.
pub(super) fn explain(error: io::Error) -> io::Error {
    let text = match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(Error::AlertReceived(alert)) => {
            return rejection(*alert).map_or(error, |reason| Rejection(reason).into());
        }
        Some(Error::InvalidCertificate(problem)) => format!("the peer's certificate {}", certificate_problem(problem)),
        Some(Error::NoCertificatesPresented) => "the peer presented no certificate".to_owned(),
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => "the peer uses plaintext, not TLS".to_owned(),
        _ => return error,
    };
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Advice for a client whose handshake may have failed because the server has no version or cipher in common with it.
pub(super) fn incompatibility(error: &io::Error) -> Option<&'static str> {
    match error.get_ref()?.downcast_ref()? {
        Error::PeerIncompatible(_) | Error::AlertReceived(AlertDescription::ProtocolVersion) => {
            Some("the server's TLS is too old: it must enable TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM or ChaCha20")
        }
        // Servers also send the first alert for a name that they do not serve.
        Error::AlertReceived(AlertDescription::HandshakeFailure | AlertDescription::InsufficientSecurity) => Some(
            "the server may have only old ciphers, or no certificate for this name: \
             it must enable TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM or ChaCha20",
        ),
        _ => None,
    }
}

fn rejection(alert: AlertDescription) -> Option<&'static str> {
    Some(match alert {
        AlertDescription::UnknownCA => "the peer does not trust the CA that signed our certificate",
        AlertDescription::DecryptError => "the peer does not trust the CA that signed our certificate (bad signature)",
        AlertDescription::CertificateExpired => "the peer reports that our certificate has expired or is not valid yet",
        AlertDescription::CertificateRequired => "the peer requires a client certificate",
        AlertDescription::AccessDenied => "the peer denies access to our certificate; it may accept brokers only",
        AlertDescription::UnsupportedCertificate => "the peer rejected our certificate; check its extended key usage",
        AlertDescription::BadCertificate | AlertDescription::CertificateUnknown | AlertDescription::CertificateRevoked => {
            "the peer rejected our certificate; check its host names and its CA"
        }
        _ => return None,
    })
}

fn certificate_problem(problem: &CertificateError) -> String {
    match problem {
        CertificateError::UnknownIssuer => "is not signed by a trusted CA".to_owned(),
        CertificateError::BadSignature => "is not signed by a trusted CA (one has the issuer's name, but another key)".to_owned(),
        CertificateError::ExpiredContext { not_after, .. } => format!("expired at {}", date(*not_after)),
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("is not valid before {}; check the clocks", date(*not_before))
        }
        CertificateError::NotValidForNameContext { expected, presented } if presented.is_empty() => {
            format!("is not valid for host {}: it {NO_HOSTS}", expected.to_str())
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let hosts: Vec<_> = presented.iter().map(|name| bare_name(name)).collect();
            format!("is not valid for host {}; it lists [{}]", expected.to_str(), hosts.join(", "))
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "is not issued for this use: a server's extended key usage needs serverAuth, and a client's clientAuth".to_owned()
        }
        CertificateError::BadEncoding => "is not valid X.509".to_owned(),
        CertificateError::Expired => "has an invalid validity period".to_owned(),
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "uses an unsupported algorithm, such as SHA-1 or the curve P-521".to_owned()
        }
        CertificateError::Other(other) => match other.0.downcast_ref() {
            Some(problem) => chain_problem(problem),
            None => format!("is invalid: {other}"),
        },
        CertificateError::ApplicationVerificationFailure => "does not belong to a broker".to_owned(),
        other => format!("is invalid: {other}"),
    }
}

fn chain_problem(problem: &webpki::Error) -> String {
    let words = match problem {
        webpki::Error::CaUsedAsEndEntity => "is self-signed or a CA's, and is not itself among the trusted certificates",
        webpki::Error::EndEntityUsedAsCa => "is signed by a certificate that is not a CA's",
        webpki::Error::UnsupportedCertVersion => "is not X.509 version 3; issue it again with a subjectAltName",
        webpki::Error::UnsupportedCriticalExtension => "has an unsupported critical extension",
        webpki::Error::NameConstraintViolation => "lists a host that its CA may not certify",
        webpki::Error::PathLenConstraintViolated | webpki::Error::MaximumPathDepthExceeded => "has too many intermediate CAs",
        other => return format!("is invalid: {other}"),
    };
    words.to_owned()
}

/// rustls formats a name as `DnsName("a")` or `IpAddress(::1)`.
fn bare_name(name: &str) -> &str {
    name.split_once('(').map_or(name, |(_, rest)| rest.trim_matches(['"', ')']))
}

fn date(time: UnixTime) -> jiff::Timestamp {
    jiff::Timestamp::from_second(time.as_secs().cast_signed()).unwrap_or(jiff::Timestamp::MAX)
}
