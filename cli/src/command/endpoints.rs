//! The flags that say where a subscriber's messages go.

use std::fmt;
use std::path::{Path, PathBuf};

use clap::Args;
use hqueue_metadata::{SigningSecret, WebhookUrl, is_webhook};
use hqueue_protocol::text::trim;

use crate::failure::Failure;
use crate::text_file::TextFile;
use crate::{secrets, values};

/// The subscriber option that carries fixed webhook headers.
pub(super) const HEADERS_OPTION: &str = "webhook-headers";

#[derive(Args)]
pub(super) struct Endpoints {
    /// Push to this webhook URL or Thrift server.
    ///
    /// A webhook starts with http:// or https://, and a Thrift server is HOST:PORT or tls://HOST:PORT. Can be repeated or
    /// comma-separated. Several addresses divide the partitions among them. A subscriber without an address keeps its messages
    /// for a consumer that connects or polls.
    #[arg(long = "address", value_name = "ADDRESS", value_parser = split_addresses)]
    addresses: Vec<AddressList>,
    /// Sign webhook requests with the secrets in this file.
    ///
    /// The file has one secret (whsec_...) per line, and "-" reads standard input. Without a secret, requests are unsigned, so
    /// the receiver cannot verify who sent them.
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Add the headers in this file to every webhook request.
    ///
    /// The file has one "Name: value" per line, and "-" reads standard input. Use it for a receiver that needs a token.
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    header_file: Option<PathBuf>,
}

#[derive(Clone, Debug)]
struct AddressList(Vec<String>);

impl Endpoints {
    /// URLs are validated here, because clap's errors would repeat their credentials.
    pub(super) fn addresses(&self) -> Result<Vec<String>, Failure> {
        let all: Vec<String> = self.addresses.iter().flat_map(|list| list.0.clone()).collect();
        all.iter()
            .filter(|address| is_url(address))
            .try_for_each(|url| WebhookUrl::parse(url).map(drop))
            .map_err(Failure::usage)?;
        Ok(all)
    }

    /// Empty without `--secret-file`.
    pub(super) fn secrets(&self) -> Result<Vec<String>, Failure> {
        secrets_in(self.secret_file.as_deref())
    }

    /// The option for `--header-file`, which the broker validates.
    pub(super) fn headers(&self) -> Result<Option<(String, String)>, Failure> {
        Ok(headers_in(self.header_file.as_deref())?.map(|text| (HEADERS_OPTION.to_owned(), text)))
    }
}

/// The headers in the file, one per line.
pub(super) fn headers_in(file: Option<&Path>) -> Result<Option<String>, Failure> {
    let Some(path) = file else { return Ok(None) };
    if path.to_string_lossy().contains(':') && !path.exists() {
        return Err(Failure::usage("--header-file takes the name of a file that contains the headers"));
    }
    Ok(Some(secrets::headers(&TextFile::read(path, 1)?)?.join("\n")))
}

/// Empty without a file.
pub(super) fn secrets_in(file: Option<&Path>) -> Result<Vec<String>, Failure> {
    let Some(path) = file else { return Ok(Vec::new()) };
    if SigningSecret::try_from(path.to_string_lossy().into_owned()).is_ok() {
        return Err(Failure::usage("--secret-file takes the name of a file that contains the secret"));
    }
    secrets::signing_secrets(&TextFile::read(path, 1)?)
}

impl fmt::Debug for Endpoints {
    /// Shows one list, whether the flag was repeated or comma-separated.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoints")
            .field("addresses", &self.addresses())
            .field("secret_file", &self.secret_file)
            .field("header_file", &self.header_file)
            .finish()
    }
}

pub(super) fn is_url(address: &str) -> bool {
    is_webhook(address) || address.contains(['@', '?'])
}

/// A comma after a URL is part of that URL, unless another address follows it.
fn split_addresses(text: &str) -> Result<AddressList, String> {
    let mut addresses: Vec<String> = Vec::new();
    for part in text.split(',') {
        match addresses.last_mut() {
            Some(url) if is_url(url) && !is_webhook(part) && (url.contains('?') || values::endpoint(part).is_err()) => {
                url.extend([",", part])
            }
            _ if is_url(part) => addresses.push(trim(part).to_owned()),
            _ => addresses.push(values::endpoint(part).map_err(|expected| format!("{expected}, or an http:// or https:// URL"))?),
        }
    }
    Ok(AddressList(addresses))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_separate_addresses_but_not_the_parts_of_a_url() {
        let all = ["a:1", "http://b/x,y", "c:2", "https://d/?ids=1,e:3", "http://f"];
        assert_eq!(split_addresses(&all.join(",")).unwrap().0, all);
    }
}
