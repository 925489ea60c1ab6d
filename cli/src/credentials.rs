//! The TLS and token flags of clients.

use std::ffi::{OsStr, OsString};
use std::io::Read;
use std::path::Path;

use clap::builder::{StringValueParser, TypedValueParser};
use clap::{Arg, Args};
use encoding_rs_io::DecodeReaderBytes;
use hqueue::Credentials;
use hqueue::tls::{Identity, Roots, TlsConnector};
use hqueue_protocol::text::trim;

use crate::failure::Failure;
use crate::paths;
use crate::typography::is_quote;

const HEADING: &str = "TLS and authentication";
const MAX_TOKEN_BYTES: usize = 4096;

/// The certificates of a TLS client. An empty value counts as absent, so that it can override the environment.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TlsFiles {
    /// Use TLS, and trust the CAs in this PEM file.
    ///
    /// For certificates from `hqueue auth`, this is ca.pem. By default, TLS trusts the system's CAs.
    #[arg(long, value_name = "FILE", env = "HQUEUE_TLS_CA", help_heading = HEADING, hide_short_help = true)]
    tls_ca: Option<OsString>,
    /// Use TLS, and present this PEM client certificate.
    ///
    /// It needs --tls-key. A broker accepts it in place of a token. By default, no certificate is presented.
    #[arg(long, value_name = "FILE", env = "HQUEUE_TLS_CERT", help_heading = HEADING, hide_short_help = true)]
    tls_cert: Option<OsString>,
    /// Read the private key of --tls-cert from this PEM file.
    ///
    /// The key must not be encrypted.
    #[arg(long, value_name = "FILE", env = "HQUEUE_TLS_KEY", hide_env_values = true, help_heading = HEADING)]
    #[arg(hide_short_help = true)]
    tls_key: Option<OsString>,
}

impl TlsFiles {
    pub(crate) fn ca(&self) -> Result<Option<Roots>, Failure> {
        let Some(file) = self.ca_file() else { return Ok(None) };
        check_path("--tls-ca", file)?;
        Roots::from_file(file).map(Some).map_err(|error| Failure::failed(format!("--tls-ca: {error}")))
    }

    pub(crate) fn ca_file(&self) -> Option<&Path> {
        path(self.tls_ca.as_deref())
    }

    pub(crate) fn identity(&self) -> Result<Option<Identity>, Failure> {
        match (path(self.tls_cert.as_deref()), path(self.tls_key.as_deref())) {
            (None, None) => Ok(None),
            (_, Some(key)) if key.to_string_lossy().contains("-----BEGIN") => {
                Err(Failure::usage("--tls-key takes a file name, not the key"))
            }
            (Some(certificate), Some(key)) => {
                check_path("--tls-cert", certificate).and_then(|()| check_path("--tls-key", key))?;
                Identity::from_files(certificate, key).map(Some).map_err(Failure::failed)
            }
            _ => Err(Failure::usage("--tls-cert and --tls-key must be given together")),
        }
    }
}

/// How a command secures its connections to brokers.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CredentialFlags {
    /// Use TLS and, without --tls-ca, trust the system's CAs.
    ///
    /// By default, the connection is plaintext, which a broker with --security refuses.
    #[arg(long, env = "HQUEUE_TLS", value_parser = StringValueParser::new().map(|text| is_on(&text)), help_heading = HEADING)]
    #[arg(hide_short_help = true)]
    tls: bool,
    #[command(flatten)]
    pub(crate) files: TlsFiles,
    /// Authenticate with the token in this file.
    ///
    /// By default, the token is taken from HQUEUE_TOKEN. It is never sent without TLS.
    #[arg(long, value_name = "FILE", env = "HQUEUE_TOKEN_FILE", hide_env_values = true, help_heading = HEADING)]
    #[arg(hide_short_help = true)]
    token_file: Option<OsString>,
}

impl CredentialFlags {
    /// Whether `arg` is one of these flags.
    pub(crate) fn contains(arg: &Arg) -> bool {
        arg.get_help_heading() == Some(HEADING)
    }

    /// The value of one of these flags, for the lines of a shell to inherit.
    pub(crate) fn value_of(&self, arg: &Arg) -> Option<OsString> {
        match arg.get_id().as_str() {
            "tls" => self.tls.then(|| "true".into()),
            "tls_ca" => self.files.tls_ca.clone(),
            "tls_cert" => self.files.tls_cert.clone(),
            "tls_key" => self.files.tls_key.clone(),
            "token_file" => self.token_file.clone(),
            _ => None,
        }
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.tls || path(self.files.tls_ca.as_deref()).is_some() || path(self.files.tls_cert.as_deref()).is_some()
    }

    pub(crate) fn load(&self) -> Result<Credentials, Failure> {
        let (identity, token) = (self.files.identity()?, self.token()?);
        if !self.uses_tls() {
            return match token {
                Some(_) => {
                    Err(Failure::usage("a token is never sent in plaintext: set --tls-ca or --tls, or unset HQUEUE_TOKEN"))
                }
                None => Ok(Credentials::default()),
            };
        }
        let (roots, flags) = (self.files.ca()?, self.clone());
        // The first call uses what has just been read, so that its errors are reported as usual.
        let mut is_first = true;
        let load = move || {
            let (Self { files, token_file, .. }, is_first) = (&flags, std::mem::take(&mut is_first));
            let rereads = |file: &Option<OsString>| !is_first && !is_stream(file.as_deref());
            let roots = if rereads(&files.tls_ca) { files.ca()? } else { roots.clone() };
            let identity = if rereads(&files.tls_cert) && rereads(&files.tls_key) { files.identity()? } else { identity.clone() };
            let token = if rereads(token_file) { flags.token()? } else { token.clone() };
            let connector = TlsConnector::new(roots.unwrap_or_else(Roots::system), identity.as_ref()).map_err(Failure::failed)?;
            Ok(token.into_iter().fold(Credentials::tls(connector), Credentials::with_token))
        };
        Credentials::reloading(load)
    }

    fn token(&self) -> Result<Option<String>, Failure> {
        // Errors leave out the file name, which may be the token itself by mistake.
        let (source, token) = match (path(self.token_file.as_deref()), std::env::var_os("HQUEUE_TOKEN")) {
            (Some(file), _) => ("--token-file", paths::open(file).and_then(read_token)),
            (None, Some(value)) if !value.is_empty() => ("HQUEUE_TOKEN", read_token(value.as_encoded_bytes())),
            (None, _) => return Ok(None),
        };
        token.map(Some).map_err(|error| Failure::failed(format!("cannot read {source}: {error}")))
    }
}

fn path(value: Option<&OsStr>) -> Option<&Path> {
    value.filter(|value| !value.is_empty()).map(Path::new)
}

/// A pipe or a terminal can be read only once.
fn is_stream(file: Option<&OsStr>) -> bool {
    path(file).and_then(|file| file.metadata().ok()).is_some_and(|metadata| !metadata.is_file())
}

fn check_path(flag: &str, file: &Path) -> Result<(), Failure> {
    paths::check(file).map_err(|cause| Failure::failed(format!("cannot read {flag}: {cause}")))
}

/// Any value other than a spelling of "false" turns a switch on.
fn is_on(text: &str) -> bool {
    let text = trim(text.trim().trim_matches(is_quote));
    !text.is_empty() && crate::values::boolean(text) != Ok(false)
}

/// Accepts UTF-8, and the UTF-16 that a redirection in Windows PowerShell writes.
fn read_token(source: impl Read) -> std::io::Result<String> {
    let mut text = String::new();
    let length = DecodeReaderBytes::new(source).take(MAX_TOKEN_BYTES as u64).read_to_string(&mut text)?;
    // An environment file passes quotes on.
    let token = trim(&text);
    let token = token.strip_prefix(is_quote).and_then(|rest| rest.strip_suffix(is_quote)).unwrap_or(token);
    if token.is_empty() || length == MAX_TOKEN_BYTES || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(std::io::Error::other("expected one token and nothing else"));
    }
    Ok(token.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_as_editors_save_it() {
        let utf16: Vec<u8> = "\u{feff}hq_a-1\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [&b"hq_a-1"[..], b" hq_a-1\n\n", b"\"hq_a-1\"\n", "\u{feff}hq_a-1\r\n".as_bytes(), &utf16] {
            assert_eq!(read_token(saved).unwrap(), "hq_a-1");
        }
    }

    #[test]
    fn anything_else_is_rejected_without_being_shown() {
        for saved in [&b""[..], b"\n", b"hq_a\nhq_b\n", b"token = hq_a", b"hq_\xff", &[b'a'; 5000]] {
            assert!(!read_token(saved).unwrap_err().to_string().contains("hq_"));
        }
    }
}
