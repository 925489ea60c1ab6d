//! Tokens, and the SHA-256 digests that stand for tokens and certificates in the principals file.

use std::fmt;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;

use crate::SecurityError;

/// A new token: `hq_` and 256 random bits. It cannot be guessed, so a fast unsalted hash is enough to store it.
pub struct Token(String);

impl Token {
    pub(crate) fn generate() -> Result<Self, SecurityError> {
        let mut bytes = [0; 32];
        SystemRandom::new().fill(&mut bytes).map_err(|_| SecurityError::Random)?;
        Ok(Self(format!("hq_{}", BASE64_URL_SAFE_NO_PAD.encode(bytes))))
    }

    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

/// A SHA-256 digest, written as `sha256:HEX`. Equality takes constant time.
#[derive(Clone, Copy, Debug, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Digest([u8; 32]);

impl Digest {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        let mut digest = [0; 32];
        digest.copy_from_slice(ring::digest::digest(&ring::digest::SHA256, bytes).as_ref());
        Self(digest)
    }

    /// Ignores surrounding whitespace, such as the newline of a token file.
    pub fn of_token(token: &str) -> Self {
        Self::of(token.trim_start_matches('\u{feff}').trim().as_bytes())
    }

    pub(crate) fn prefix(self) -> i64 {
        i64::from_be_bytes(self.0.first_chunk().copied().unwrap_or_default())
    }
}

impl PartialEq for Digest {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_slice().ct_eq(&other.0).into()
    }
}

impl std::hash::Hash for Digest {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        state.write(&self.0);
    }
}

impl From<Digest> for String {
    fn from(digest: Digest) -> Self {
        format!("sha256:{}", digest.0.map(|byte| format!("{byte:02x}")).concat())
    }
}

impl TryFrom<String> for Digest {
    type Error = &'static str;

    /// Also accepts the upper case and colons that OpenSSL prints.
    fn try_from(text: String) -> Result<Self, Self::Error> {
        const EXPECTED: &str = "expected sha256: followed by 64 hexadecimal digits";
        let hex = text.trim().to_ascii_lowercase().strip_prefix("sha256:").ok_or(EXPECTED)?.replace(':', "");
        if hex.len() != 64 || !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(EXPECTED);
        }
        let byte = |n: usize| u8::from_str_radix(hex.get(2 * n..2 * n + 2)?, 16).ok();
        Ok(Self(std::array::from_fn(|n| byte(n).unwrap_or_default())))
    }
}
