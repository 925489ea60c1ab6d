//! Connects with the environment variables of the `hqueue` command.

use std::env::{self, VarError};
use std::error::Error as StdError;

use crate::tls::{Identity, Roots, TlsConnector};
use crate::{ConnectOptions, Credentials, Error, HQueue};

const DEFAULT_URL: &str = "hqueue://127.0.0.1:9190";
const OFF: [&str; 6] = ["0", "n", "no", "f", "false", "off"];

type Loaded<T> = Result<T, Box<dyn StdError + Send + Sync>>;

pub(super) async fn connect() -> Result<HQueue, Error> {
    let (url, credentials) = settings().map_err(|error| Error::Invalid(error.to_string()))?;
    HQueue::connect_secured(&url, ConnectOptions::default(), credentials).await
}

fn settings() -> Loaded<(String, Credentials)> {
    // An empty address is an error, because the default would hide a broken template.
    let url = match env::var("HQUEUE_CONNECT") {
        Err(VarError::NotPresent) => DEFAULT_URL.to_owned(),
        url => url.ok().filter(|url| !url.is_empty()).ok_or("HQUEUE_CONNECT is empty or not UTF-8")?,
    };
    let is_on = variable("HQUEUE_TLS")?.is_some_and(|value| !OFF.contains(&value.trim().to_lowercase().as_str()));
    if is_on || variable("HQUEUE_TLS_CA")?.is_some() || identity()?.is_some() {
        Ok((url, Credentials::reloading(credentials)?))
    } else if token()?.is_some() {
        Err("a token is never sent in plaintext: set HQUEUE_TLS_CA or HQUEUE_TLS, or unset HQUEUE_TOKEN".into())
    } else {
        Ok((url, Credentials::default()))
    }
}

fn credentials() -> Loaded<Credentials> {
    let roots =
        variable("HQUEUE_TLS_CA")?.map(Roots::from_file).transpose().map_err(|error| format!("HQUEUE_TLS_CA: {error}"))?;
    let connector = TlsConnector::new(roots.unwrap_or_else(Roots::system), identity()?.as_ref())?;
    Ok(token()?.into_iter().fold(Credentials::tls(connector), Credentials::with_token))
}

fn identity() -> Loaded<Option<Identity>> {
    match (variable("HQUEUE_TLS_CERT")?, variable("HQUEUE_TLS_KEY")?) {
        (None, None) => Ok(None),
        // The error of a missing file would show the key.
        (_, Some(key)) if key.contains("-----BEGIN") => Err("HQUEUE_TLS_KEY takes a file name, not the key".into()),
        (Some(certificate), Some(key)) => Ok(Some(Identity::from_files(certificate, key)?)),
        _ => Err("HQUEUE_TLS_CERT and HQUEUE_TLS_KEY must be set together".into()),
    }
}

fn token() -> Loaded<Option<String>> {
    // The error leaves out the file name, which may be the token itself by mistake.
    let token = match variable("HQUEUE_TOKEN_FILE")? {
        Some(file) => Some(std::fs::read_to_string(file).map_err(|error| format!("cannot read HQUEUE_TOKEN_FILE: {error}"))?),
        None => variable("HQUEUE_TOKEN")?,
    };
    Ok(token.map(|token| token.trim().to_owned()))
}

/// An empty variable counts as unset.
fn variable(name: &str) -> Loaded<Option<String>> {
    match env::var(name) {
        Ok(value) => Ok(Some(value).filter(|value| !value.is_empty())),
        Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(_)) => Err(format!("{name} is not UTF-8").into()),
    }
}
