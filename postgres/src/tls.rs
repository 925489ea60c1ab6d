//! TLS with the meaning that libpq gives to each `sslmode`.

use std::sync::Arc;

use hqueue_protocol::tls::{Identity, Roots, TlsConnector, TlsError};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, SignatureScheme};
use tokio_postgres_rustls::MakeRustlsConnect;
use webpki::RawPublicKeyEntity;

use crate::config::{SslMode, TlsOptions};
use crate::error::{Error, ErrorKind};

/// Reads the certificate files. Called for every connection, so renewed certificates need no restart.
pub(crate) fn connector(options: &TlsOptions) -> Result<MakeRustlsConnect, Error> {
    let invalid = |what: &'static str| move |error: TlsError| Error::new(ErrorKind::Configuration, format!("{what}: {error}"));
    let roots = match (&options.roots, options.mode) {
        (Some(path), SslMode::VerifyCa | SslMode::VerifyFull) => Roots::from_file(path).map_err(invalid("sslrootcert"))?,
        _ => Roots::system(),
    };
    let identity = options.identity.as_ref().map(|(certificate, key)| Identity::from_files(certificate, key));
    let identity = identity.transpose().map_err(invalid("sslcert and sslkey"))?;
    let full = roots.rustls_verifier();
    let mut config = TlsConnector::new(roots, identity.as_ref()).map_err(invalid("TLS"))?.rustls_config();
    let algorithms = config.crypto_provider().signature_verification_algorithms;
    config.dangerous().set_certificate_verifier(Arc::new(Verifier { mode: options.mode, full, algorithms }));
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    Ok(MakeRustlsConnect::new(config))
}

/// Leaves out the checks that the mode does not ask for. The handshake's signature is always checked: channel binding relies on it.
#[derive(Debug)]
struct Verifier {
    mode: SslMode,
    full: Arc<dyn ServerCertVerifier>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if !matches!(self.mode, SslMode::VerifyCa | SslMode::VerifyFull) {
            return Ok(ServerCertVerified::assertion());
        }
        match self.full.verify_server_cert(own, intermediates, name, ocsp, now) {
            // The name is checked last, so the chain is valid.
            Err(rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if self.mode == SslMode::VerifyCa => Ok(ServerCertVerified::assertion()),
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let key = public_key(certificate)?;
        let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
        let mut algorithms =
            self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signature.scheme).flat_map(|(_, all)| *all);
        let is_valid = algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signature.signature()).is_ok());
        if is_valid { Ok(HandshakeSignatureValid::assertion()) } else { Err(CertificateError::BadSignature.into()) }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// rustls cannot parse a version 1 certificate, which is what `openssl x509 -req` long produced. Its key is enough for `require`.
fn public_key<'a>(certificate: &'a CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'a>, CertificateError> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
    Ok(parsed.tbs_certificate.subject_pki.raw.into())
}
