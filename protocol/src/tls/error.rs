//! Configuration errors, and connection errors worded for operators.

use std::fmt::Display;
use std::io;

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};

/// A certificate or key cannot be used. The text never contains key material.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(String);

impl TlsError {
    pub(super) fn new(reason: impl Display) -> Self {
        Self(reason.to_string())
    }

    pub(super) fn context(self, source: impl Display) -> Self {
        Self(format!("{source}: {self}"))
    }
}

/// The peer did not accept our certificate. In TLS 1.3 a client learns this only from its first read.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Rejection(&'static str);

/// Whether the peer rejected the handshake, and so has processed nothing that was sent.
pub(crate) fn is_rejection(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<Rejection>())
}

/// Whether bytes from a plaintext connection start with a TLS alert record.
pub(crate) fn is_alert(bytes: &[u8]) -> bool {
    bytes.starts_with(&[0x15, 0x03])
}

/// Replaces a rustls error by one that names the cause. Other errors pass through.
pub(super) fn explain(error: io::Error) -> io::Error {
    let text = match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(Error::AlertReceived(alert)) => {
            return rejection(*alert).map_or(error, |reason| io::Error::new(io::ErrorKind::InvalidData, Rejection(reason)));
        }
        Some(Error::InvalidCertificate(problem)) => format!("the peer's certificate {}", certificate_problem(problem)),
        Some(Error::NoCertificatesPresented) => "the peer presented no certificate".to_owned(),
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => "the peer uses plaintext, not TLS".to_owned(),
        _ => return error,
    };
    io::Error::new(io::ErrorKind::InvalidData, text)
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
        CertificateError::NotValidForNameContext { expected, presented } => {
            format!("is not valid for host {}; it lists [{}]", expected.to_str(), presented.join(", "))
        }
        CertificateError::ApplicationVerificationFailure => "does not belong to a broker".to_owned(),
        other => format!("is invalid: {other}"),
    }
}

fn date(time: UnixTime) -> jiff::Timestamp {
    jiff::Timestamp::from_second(time.as_secs().cast_signed()).unwrap_or(jiff::Timestamp::MAX)
}
