//! The security directory: `hqueue auth` writes it through [`Directory`], and a broker reads it through [`Security`].
//!
//! ```text
//! ca.pem           the trusted certificate authorities
//! ca.key           signs new certificates; brokers never read it
//! broker.pem       this broker's certificate chain
//! broker.key       its private key
//! principals.toml  grants, token hashes and client certificates
//! ```

mod authority;
mod digest;
mod directory;
mod error;
mod files;
mod grant;
mod policy;
mod principals;
mod security;
#[cfg(test)]
mod tests;

pub use authority::{CertificateKind, CertificateRequest, Host};
pub use digest::{Digest, Token};
pub use directory::Directory;
pub use error::SecurityError;
pub use grant::{Action, Grant};
pub use policy::{Policy, Principal, PrincipalId};
pub use principals::{CertificateMatch, Name, PrincipalRecord};
pub use security::{Expiry, Security};
