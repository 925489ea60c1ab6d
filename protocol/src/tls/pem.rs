//! Trusted CAs and private keys, read from PEM.

use std::fmt;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::certificate::{Certificate, Chain, without_bom};
use super::error::TlsError;
use super::provider::provider;

/// The certificate authorities that are trusted to sign a peer's certificate.
#[derive(Clone, Debug)]
pub struct Roots(Arc<RootCertStore>);

impl Roots {
    /// Trusts every certificate in `pem`.
    pub fn from_pem(pem: &[u8]) -> Result<Self, TlsError> {
        let mut store = RootCertStore::empty();
        for certificate in certificates(pem)? {
            store.add(certificate).map_err(|error| TlsError::new(error).context("invalid CA certificate"))?;
        }
        Ok(Self(Arc::new(store)))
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
            store.add_parsable_certificates(found.certs);
            Roots(Arc::new(store))
        });
        SYSTEM.clone()
    }

    /// Also trusts the [system's](Self::system) CAs. Not for client certificates: anyone can get one from a public CA.
    #[must_use]
    pub fn with_system(&self) -> Self {
        Self(Arc::new(self.0.roots.iter().chain(&Self::system().0.roots).cloned().collect()))
    }

    pub(super) fn into_store(self) -> Arc<RootCertStore> {
        self.0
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
        let key = PrivateKeyDer::from_pem_slice(without_bom(key))
            .map_err(|_| TlsError::new("expected an unencrypted PEM private key"))?;
        let key = CertifiedKey::from_der(certificates(chain)?, key, &provider()).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => TlsError::new("the private key does not match the certificate"),
            other => TlsError::new(other),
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
        Arc::new(Arc::clone(&self.key).into())
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").field("common_name", &self.certificate.common_name()).finish_non_exhaustive()
    }
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(without_bom(pem)).collect();
    parsed.ok().filter(|all| !all.is_empty()).ok_or_else(|| TlsError::new("expected one or more PEM certificates"))
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    std::fs::read(path).map_err(|error| TlsError::new(format!("cannot read {}: {error}", path.display())))
}
