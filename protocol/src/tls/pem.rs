//! Trusted CAs and private keys, read from PEM.

use std::fmt;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::certificate::{Certificate, Chain, certificates, normalize};
use super::error::TlsError;
use super::provider::provider;

/// The certificates that are trusted: to sign a peer's certificate, or as a peer's own.
#[derive(Clone, Debug)]
pub struct Roots {
    store: Arc<RootCertStore>,
    certificates: Arc<[CertificateDer<'static>]>,
}

impl Roots {
    /// Trusts every certificate in `pem`.
    pub fn from_pem(pem: &[u8]) -> Result<Self, TlsError> {
        let (mut store, certificates) = (RootCertStore::empty(), certificates(pem)?);
        for certificate in &certificates {
            store.add(certificate.clone()).map_err(|error| TlsError::of_certificate(&error))?;
        }
        Ok(Self { store: Arc::new(store), certificates: certificates.into() })
    }

    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, TlsError> {
        let path = path.as_ref();
        Self::from_pem(&read(path)?).map_err(|error| error.context(path.display()))
    }

    /// The operating system's CAs, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`. They are read once per process.
    #[must_use]
    pub fn system() -> Self {
        static SYSTEM: LazyLock<Roots> = LazyLock::new(|| {
            let found = rustls_native_certs::load_native_certs();
            if let Some(error) = found.errors.first() {
                tracing::warn!(%error, "cannot read all of the system's CA certificates");
            }
            let mut store = RootCertStore::empty();
            store.add_parsable_certificates(found.certs.iter().cloned());
            Roots { store: Arc::new(store), certificates: found.certs.into() }
        });
        SYSTEM.clone()
    }

    /// Also trusts the [system's](Self::system) CAs. Not for client certificates: anyone can get one from a public CA.
    #[must_use]
    pub fn with_system(&self) -> Self {
        let system = Self::system();
        Self {
            store: Arc::new(self.store.roots.iter().chain(&system.store.roots).cloned().collect()),
            certificates: self.certificates.iter().chain(system.certificates.iter()).cloned().collect(),
        }
    }

    pub(super) fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        self.certificates.iter().any(|trusted| trusted == certificate)
    }

    pub(super) fn store(&self) -> Arc<RootCertStore> {
        Arc::clone(&self.store)
    }
}

/// A certificate, its intermediates and its private key.
#[derive(Clone)]
pub struct Identity {
    key: Arc<CertifiedKey>,
    certificate: Certificate,
    chain: Chain,
}

impl Identity {
    /// `chain` starts with the certificate of `key`. The key is unencrypted PKCS#8, PKCS#1 or SEC1.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> Result<Self, TlsError> {
        let certificate = Certificate::from_pem(chain)?;
        // The parser's error may quote the file.
        let key = PrivateKeyDer::from_pem_slice(&normalize(key))
            .map_err(|_| TlsError::new("expected an unencrypted PEM private key"))?;
        let key = CertifiedKey::from_der(certificates(chain)?, key, &provider()).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => {
                TlsError::new("the private key does not match the certificate, which must be the first in its file")
            }
            rustls::Error::InvalidCertificate(_) => TlsError::of_certificate(&error),
            _ => TlsError::new("unsupported private key: use RSA with 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519"),
        })?;
        Ok(Self { chain: Chain(key.cert.clone()), key: Arc::new(key), certificate })
    }

    pub fn from_files(chain: impl AsRef<Path>, key: impl AsRef<Path>) -> Result<Self, TlsError> {
        let (chain, key) = (chain.as_ref(), key.as_ref());
        Self::from_pem(&read(chain)?, &read(key)?)
            .map_err(|error| error.context(format!("{}, {}", chain.display(), key.display())))
    }

    #[must_use]
    pub const fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    #[must_use]
    pub const fn chain(&self) -> &Chain {
        &self.chain
    }

    pub(super) fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(self.key().into())
    }

    pub(super) fn key(&self) -> Arc<CertifiedKey> {
        Arc::clone(&self.key)
    }

    /// Whether a certificate of the chain has one of these DER-encoded names as its issuer.
    pub(super) fn is_issued_by_any(&self, authorities: &[&[u8]]) -> bool {
        let mut chain = self.chain.0.iter().filter_map(|der| x509_parser::parse_x509_certificate(der).ok());
        chain.any(|(_, certificate)| authorities.contains(&certificate.issuer().as_raw()))
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").field("common_name", &self.certificate.common_name()).finish_non_exhaustive()
    }
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    std::fs::read(path).map_err(|error| TlsError::new(format!("cannot read {}: {error}", path.display())))
}
