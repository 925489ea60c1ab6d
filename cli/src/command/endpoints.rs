//! The flags that say where a subscriber's messages go.

use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::Args;
use hqueue_metadata::{SigningSecret, WebhookUrl, is_webhook};
use hqueue_protocol::text::trim;

use crate::failure::Failure;
use crate::input::{self, Mode};
use crate::values;

const MAX_LINE: usize = 4096;
/// The subscriber option that carries fixed webhook headers.
pub(super) const HEADERS_OPTION: &str = "webhook-headers";

#[derive(Args)]
pub(super) struct Endpoints {
    /// A Thrift server (HOST:PORT or tls://HOST:PORT) or a webhook (an http:// or https:// URL). Partitions are divided among
    /// several, which can be repeated or comma-separated.
    #[arg(long = "address", value_name = "ADDRESS", value_parser = split_addresses)]
    addresses: Vec<AddressList>,
    /// Sign webhook requests with each secret (whsec_...) in this file, one per line. "-" reads standard input.
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Send the headers in this file with every webhook request, one "Name: value" per line. "-" reads standard input.
    #[arg(long, value_name = "FILE")]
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
    pub(super) async fn secrets(&self) -> Result<Vec<String>, Failure> {
        secrets_in(self.secret_file.as_deref()).await
    }

    /// The option for `--header-file`, which the broker validates.
    pub(super) async fn headers(&self) -> Result<Option<(String, String)>, Failure> {
        Ok(headers_in(self.header_file.as_deref()).await?.map(|text| (HEADERS_OPTION.to_owned(), text)))
    }
}

/// The headers in the file, one per line.
pub(super) async fn headers_in(file: Option<&Path>) -> Result<Option<String>, Failure> {
    let Some(path) = file else { return Ok(None) };
    if path.to_string_lossy().contains(':') && !path.exists() {
        return Err(Failure::usage("--header-file takes the name of a file that contains the headers"));
    }
    let text = read_headers(path).await.map_err(|error| Failure::failed(format!("{}: {error}", path.display())))?;
    Ok(Some(text))
}

/// Empty without a file.
pub(super) async fn secrets_in(file: Option<&Path>) -> Result<Vec<String>, Failure> {
    let Some(path) = file else { return Ok(Vec::new()) };
    if SigningSecret::try_from(path.to_string_lossy().into_owned()).is_ok() {
        return Err(Failure::usage("--secret-file takes the name of a file that contains the secret"));
    }
    read_secrets(path).await.map_err(|error| Failure::failed(format!("{}: {error}", path.display())))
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

fn open(path: &Path) -> io::Result<Box<dyn Read + Send>> {
    Ok(if path == Path::new("-") { Box::new(io::stdin()) } else { Box::new(crate::paths::open(path)?) })
}

/// Skips blank lines, and lines that start with `#`.
async fn read_headers(path: &Path) -> io::Result<String> {
    let (mut batches, _reader) = input::read_lines(open(path)?, Mode::Text, 2 * MAX_LINE);
    let mut headers = Vec::new();
    while let Some(lines) = batches.recv().await {
        let lines = lines?.into_iter().map(|line| trim(&String::from_utf8_lossy(&line)).to_owned());
        headers.extend(lines.filter(|line| !line.is_empty() && !line.starts_with('#')));
    }
    if headers.is_empty() { Err(io::Error::other("the file contains no header")) } else { Ok(headers.join("\n")) }
}

/// Skips blank lines and `#` comments.
async fn read_secrets(path: &Path) -> io::Result<Vec<String>> {
    let (mut batches, _reader) = input::read_lines(open(path)?, Mode::Text, MAX_LINE);
    let (mut secrets, mut numbers) = (Vec::new(), 1..);
    while let Some(lines) = batches.recv().await {
        for (line, number) in lines?.iter().zip(&mut numbers) {
            let line = String::from_utf8_lossy(line);
            let text = trim(line.split('#').next().unwrap_or_default()).trim_matches(['"', '\'']);
            if !text.is_empty() {
                let secret =
                    SigningSecret::try_from(text.to_owned()).map_err(|why| io::Error::other(format!("line {number}: {why}")))?;
                secrets.push(secret.into());
            }
        }
    }
    if secrets.is_empty() { Err(io::Error::other("the file contains no secret")) } else { Ok(secrets) }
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
