//! Where the database is, and how to log in.

mod parse;
pub(crate) mod password;
#[cfg(test)]
mod tests;
mod unsupported;

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use tokio_postgres::config::{ChannelBinding, SslNegotiation};

type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// What a URL is used for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Cluster,
    /// An outbox has a fixed schema, so the settings that select the application's schema are irrelevant.
    Outbox,
}

/// A connection URL in libpq's syntax, completed from the `PG*` environment variables.
///
/// `Display` and `Debug` show the user, the hosts, the database and the schema, and never the password.
#[derive(Clone, PartialEq, Eq)]
pub struct PostgresUrl {
    pub(crate) hosts: Vec<Host>,
    pub(crate) user: String,
    pub(crate) database: String,
    pub(crate) schema: String,
    pub(crate) password: password::Source,
    pub(crate) tls: TlsOptions,
    /// For each host.
    pub(crate) connect_timeout: Duration,
    pub(crate) application_name: String,
    pub(crate) options: Option<String>,
    /// The most that a broker has open, including that of its session.
    pub(crate) connections: usize,
    ignored: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Host {
    /// A name, an address, or the directory of a Unix socket.
    pub(crate) name: String,
    pub(crate) port: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TlsOptions {
    pub(crate) mode: SslMode,
    /// `None` stands for the system's CAs.
    pub(crate) roots: Option<PathBuf>,
    /// The client's certificate and key.
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
    pub(crate) channel_binding: ChannelBinding,
    pub(crate) negotiation: SslNegotiation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SslMode {
    Disable,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// Why a URL is invalid. It quotes no value, because a badly escaped password can end up in any part.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid {}: {reason}", .variable.map_or("PostgreSQL URL".to_owned(), |name| format!("environment variable {name}")))]
pub struct UrlError {
    reason: String,
    /// The variable without which the URL would be valid.
    variable: Option<&'static str>,
}

impl UrlError {
    const fn new(reason: String) -> Self {
        Self { reason, variable: None }
    }
}

impl FromStr for PostgresUrl {
    type Err = UrlError;

    fn from_str(url: &str) -> Result<Self, UrlError> {
        parse::parse(url, &|name| std::env::var(name).ok(), Purpose::Cluster)
    }
}

impl PostgresUrl {
    /// Parses the URL of an application's database. Unlike [`from_str`](Self::from_str), it accepts any `search_path`.
    pub fn of_outbox(url: &str) -> Result<Self, UrlError> {
        parse::parse(url, &|name| std::env::var(name).ok(), Purpose::Outbox)
    }

    /// The parameters, variables and files that libpq would act on, but that have no effect here.
    #[must_use]
    pub fn ignored_settings(&self) -> &[String] {
        &self.ignored
    }

    /// The servers that are reached over TCP, as `host:port`.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        self.hosts.iter().filter(|host| !host.is_socket()).map(Host::to_string).collect()
    }
}

impl Host {
    pub(crate) fn is_socket(&self) -> bool {
        self.name.starts_with('/')
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, port } = self;
        if name.contains(':') { write!(f, "[{name}]:{port}") } else { write!(f, "{name}:{port}") }
    }
}

impl fmt::Display for PostgresUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hosts: Vec<_> = self.hosts.iter().map(Host::to_string).collect();
        let text = format!("{}@{}/{}, schema {}", self.user, hosts.join(","), self.database, self.schema);
        f.write_str(&hqueue_protocol::text::escaped(text.as_bytes()))
    }
}

impl fmt::Debug for PostgresUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PostgresUrl({self})")
    }
}
