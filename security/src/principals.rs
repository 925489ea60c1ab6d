//! The format of `principals.toml`.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::path::Path;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{Digest, Grant, SecurityError, files};

const HEADER: &str = "# Who may use this HQueue cluster. After a change, copy this file to every broker and send SIGHUP.
# `hqueue auth` rewrites it without comments, so keep notes in a principal's `description`.\n\n";

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct PrincipalsFile {
    /// If not empty, these certificates are the brokers, whatever their organizational unit.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) brokers: Vec<CertificateMatch>,
    pub(crate) principals: BTreeMap<Name, PrincipalRecord>,
}

/// One principal's entry. Credentials are listed oldest first.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PrincipalRecord {
    pub description: Option<String>,
    pub grants: Vec<Grant>,
    pub tokens: Vec<Digest>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CertificateMatch>,
}

impl PrincipalsFile {
    pub(crate) fn read(path: &Path) -> Result<Self, SecurityError> {
        let text = files::read_text(path)?.replace("\r\n", "\n").replace('\r', "\n");
        let file: Self = toml::from_str(&text).map_err(|error| SecurityError::file(path, describe(&error, &text)))?;
        file.check().map_err(|reason| SecurityError::file(path, reason))?;
        Ok(file)
    }

    pub(crate) fn write(&self, path: &Path) -> Result<(), SecurityError> {
        self.check().map_err(SecurityError::Rejected)?;
        let text = toml::to_string(self).map_err(|error| SecurityError::file(path, error))?;
        files::write(path, &format!("{HEADER}{text}"), files::SECRET)
    }

    pub(crate) fn get_mut(&mut self, name: &Name) -> Result<&mut PrincipalRecord, SecurityError> {
        self.principals.get_mut(name).ok_or_else(|| SecurityError::Rejected(format!("there is no principal {name}")))
    }

    fn check(&self) -> Result<(), String> {
        // An empty file is usually one that is being copied. Loading it would lock everyone out.
        if self.principals.is_empty() {
            return Err("at least one principal is required".to_owned());
        }
        let mut owners = HashMap::new();
        for (name, record) in &self.principals {
            let tokens = record.tokens.iter().copied().map(String::from);
            for credential in tokens.chain(record.certificates.iter().cloned().map(String::from)) {
                if let Some(other) = owners.insert(credential, name).filter(|other| *other != name) {
                    return Err(format!("principals {other} and {name} have the same token or certificate"));
                }
            }
            if record.tokens.contains(&Digest::of_token("")) {
                return Err(format!("principal {name} has the hash of an empty token"));
            }
        }
        Ok(())
    }
}

/// The line and the reason. Someone may have pasted a token into the file, so the line is not quoted and long words are masked.
fn describe(error: &toml::de::Error, text: &str) -> String {
    let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
    let words: Vec<_> = error.message().split(' ').map(|word| if word.len() > 32 { "..." } else { word }).collect();
    format!("line {}: {}", before.matches('\n').count() + 1, words.join(" "))
}

/// Selects certificates, among those that a trusted authority has signed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum CertificateMatch {
    Fingerprint(Digest),
    /// A common name, or a DNS or URI alternative name.
    Name(String),
}

impl TryFrom<String> for CertificateMatch {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        match text.trim() {
            "" => Err("expected a certificate's name or sha256: fingerprint"),
            trimmed if trimmed.to_ascii_lowercase().starts_with("sha256:") => text.try_into().map(Self::Fingerprint),
            name => Ok(Self::Name(name.to_owned())),
        }
    }
}

impl From<CertificateMatch> for String {
    fn from(value: CertificateMatch) -> Self {
        match value {
            CertificateMatch::Fingerprint(digest) => digest.into(),
            CertificateMatch::Name(name) => name,
        }
    }
}

/// The name of a principal or certificate. It is safe in a file name and in a log line.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Name(pub(crate) String);

impl FromStr for Name {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_valid = text.len() <= 64
            && text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || "_.-@".contains(c));
        let expected = "a name has 1 to 64 characters from A-Z, a-z, 0-9 and _.-@, and starts with a letter or digit";
        is_valid.then(|| Self(text.to_owned())).ok_or(expected)
    }
}

impl TryFrom<String> for Name {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Name> for String {
    fn from(name: Name) -> Self {
        name.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}
