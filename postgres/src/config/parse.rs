//! Parses `postgres[ql]://[user[:password]@][host[:port][,...]][/database][?name=value&...]`.
//!
//! The parser of `tokio-postgres` knows neither `verify-full` nor the certificate and password files.

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use tokio_postgres::config::{ChannelBinding, SslNegotiation};

use super::password::Source;
use super::{Environment, Host, PostgresUrl, Purpose, SslMode, TlsOptions, UrlError, unsupported};

const DEFAULT_PORT: u16 = 5432;
const DEFAULT_CONNECTIONS: usize = 9;
const DEFAULT_SCHEMA: &str = "hqueue";
const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The server silently truncates longer identifiers.
const MAX_IDENTIFIER_BYTES: usize = 63;
const ESCAPE_HINT: &str = "percent-encode any / ? @ & or % in the password, or set PGPASSWORD instead";

/// Each parameter, and the environment variable that supplies its default.
const PARAMETERS: [(&str, Option<&str>); 19] = [
    ("host", Some("PGHOST")),
    ("port", Some("PGPORT")),
    ("user", Some("PGUSER")),
    ("password", Some("PGPASSWORD")),
    ("passfile", Some("PGPASSFILE")),
    ("dbname", Some("PGDATABASE")),
    ("schema", None),
    ("connections", None),
    ("sslmode", Some("PGSSLMODE")),
    ("sslrootcert", Some("PGSSLROOTCERT")),
    ("sslcert", Some("PGSSLCERT")),
    ("sslkey", Some("PGSSLKEY")),
    ("sslnegotiation", Some("PGSSLNEGOTIATION")),
    ("channel_binding", Some("PGCHANNELBINDING")),
    ("gssencmode", None),
    ("connect_timeout", Some("PGCONNECT_TIMEOUT")),
    ("target_session_attrs", None),
    ("application_name", None),
    ("options", None),
];

/// Accepted so that a URL can be shared with other applications. HQueue sets its own keepalives, and always uses UTF-8.
const IGNORED: [&str; 6] =
    ["keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count", "tcp_user_timeout", "client_encoding"];

/// Decoded values, none of them empty.
#[derive(Default)]
struct Parameters(HashMap<&'static str, String>);

pub(super) fn parse(url: &str, environment: Environment<'_>, purpose: Purpose) -> Result<PostgresUrl, UrlError> {
    let is_to_blame = |variable: &&str| {
        let without = |name: &str| environment(name).filter(|_| name != *variable);
        parse_with(url, &without, purpose).is_ok()
    };
    let variables = || PARAMETERS.into_iter().filter_map(|(_, variable)| variable);
    parse_with(url, environment, purpose).map_err(|error| UrlError { variable: variables().find(is_to_blame), ..error })
}

fn parse_with(url: &str, environment: Environment<'_>, purpose: Purpose) -> Result<PostgresUrl, UrlError> {
    let mut given = Parameters::of(url.trim(), purpose)?;
    for (name, variable) in PARAMETERS {
        if !given.0.contains_key(name) {
            given.set(name, variable.and_then(environment).unwrap_or_default());
        }
    }
    if environment("PGREQUIRESSL").is_some_and(|value| value.starts_with('1')) {
        given.0.entry("sslmode").or_insert_with(|| "require".to_owned());
    }
    let home = environment("HOME").map(PathBuf::from);
    let user = given.take("user").or_else(|| environment("USER")).ok_or_else(|| invalid("it names no user"))?;
    let schema = given.take("schema").unwrap_or_else(|| DEFAULT_SCHEMA.to_owned());
    if schema.len() > MAX_IDENTIFIER_BYTES || schema == "$user" || schema.starts_with("pg_") {
        return Err(invalid("schema must have at most 63 bytes, and cannot be $user or start with pg_"));
    }
    given.choice("target_session_attrs", &[("read-write", ()), ("primary", ()), ("any", ())])?;
    given.choice("gssencmode", &[("disable", ()), ("prefer", ())])?;
    let connect_timeout = match given.take("connect_timeout").map(|seconds| seconds.parse::<u16>()) {
        None | Some(Ok(0)) => DEFAULT_CONNECT_TIMEOUT,
        Some(Ok(seconds)) => Duration::from_secs(seconds.into()),
        Some(Err(_)) => return Err(invalid("connect_timeout must be a number of seconds")),
    };
    let connections = match given.take("connections").map(|count| count.parse()) {
        None => DEFAULT_CONNECTIONS,
        Some(Ok(count @ 4..=100)) => count,
        Some(_) => return Err(invalid("connections must be a number from 4 to 100")),
    };
    let mut url = PostgresUrl {
        hosts: given.hosts()?,
        database: given.take("dbname").unwrap_or_else(|| user.clone()),
        user,
        schema,
        password: match (given.take("password"), given.take("passfile"), &home) {
            (Some(password), _, _) => Source::Given(password),
            (None, Some(path), _) => Source::File(path.into()),
            (None, None, Some(home)) => Source::DefaultFile(home.join(".pgpass")),
            (None, None, None) => Source::None,
        },
        tls: given.tls(home)?,
        connect_timeout,
        application_name: given.take("application_name").unwrap_or_else(|| "hqueue".to_owned()),
        options: given.take("options"),
        connections,
        ignored: IGNORED.into_iter().filter(|name| given.0.contains_key(name)).map(str::to_owned).collect(),
    };
    url.ignored.extend(unsupported::check(&url, environment)?);
    if purpose == Purpose::Cluster {
        unsupported::check_schema(&url, environment)?;
    }
    Ok(url)
}

impl Parameters {
    fn of(url: &str, purpose: Purpose) -> Result<Self, UrlError> {
        let rest = ["postgres://", "postgresql://"].iter().find_map(|scheme| url.strip_prefix(scheme));
        let rest = rest.ok_or_else(|| invalid("it must start with postgres:// or postgresql://"))?;
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
        if database.contains('@') {
            return Err(invalid(format!("the database name contains an @; {ESCAPE_HINT}")));
        }
        let (credentials, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
        let (names, ports): (Vec<_>, Vec<_>) = hosts.split(',').map(split_port).unzip();
        let mut parameters = Self::default();
        let (names, ports) = (names.join(","), ports.join(","));
        let ports = if ports.bytes().all(|byte| byte == b',') { "" } else { &ports };
        for (name, value) in [("user", user), ("password", password), ("host", &names), ("port", ports), ("dbname", database)] {
            parameters.set(name, decode(value)?);
        }
        parameters.add_query(query, purpose)?;
        Ok(parameters)
    }

    fn add_query(&mut self, query: &str, purpose: Purpose) -> Result<(), UrlError> {
        let may_hold_password = query.contains('@') || query.contains("password=");
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = match pair.split_once('=') {
                Some(("ssl", "true")) => ("sslmode", "require"),
                Some(("schema" | "currentSchema" | "search_path", _)) if purpose == Purpose::Outbox => continue,
                Some(("currentSchema", schema)) => ("schema", schema),
                Some(pair) => pair,
                None => return Err(invalid(format!("a parameter has no value; {ESCAPE_HINT}"))),
            };
            let known = PARAMETERS.map(|(known, _)| known);
            let Some(name) = known.into_iter().chain(IGNORED).find(|known| *known == name) else {
                let which = if may_hold_password { String::new() } else { format!(" {name:?}") };
                return Err(invalid(format!("unknown parameter{which}; the parameters are {}", known.join(", "))));
            };
            self.set(name, decode(value)?);
        }
        Ok(())
    }

    fn set(&mut self, name: &'static str, value: String) {
        if !value.is_empty() {
            self.0.insert(name, value);
        }
    }

    fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    fn choice<T: Copy>(&mut self, name: &str, choices: &[(&str, T)]) -> Result<Option<T>, UrlError> {
        let Some(value) = self.take(name) else { return Ok(None) };
        let words: Vec<_> = choices.iter().map(|(word, _)| *word).collect();
        let chosen = choices.iter().find(|(word, _)| *word == value);
        chosen.map(|(_, choice)| Some(*choice)).ok_or_else(|| invalid(format!("{name} must be one of {}", words.join(", "))))
    }

    fn hosts(&mut self) -> Result<Vec<Host>, UrlError> {
        let names = self.take("host").unwrap_or_else(|| "localhost".to_owned());
        let ports = self.take("port").unwrap_or_default();
        let (names, ports): (Vec<_>, Vec<_>) = (names.split(',').collect(), ports.split(',').collect());
        if ports.len() != 1 && ports.len() != names.len() {
            return Err(invalid("give one port, or one for each host"));
        }
        let host = |(name, port): (&str, &str)| {
            let port = if port.is_empty() { Some(DEFAULT_PORT) } else { port.parse().ok().filter(|port| *port != 0) };
            let port = port.ok_or_else(|| invalid(format!("a port is not a number from 1 to 65535; {ESCAPE_HINT}")))?;
            if name.is_empty() { Err(invalid("a host is empty")) } else { Ok(Host { name: name.to_owned(), port }) }
        };
        names.into_iter().zip(ports.into_iter().cycle()).map(host).collect()
    }

    fn tls(&mut self, home: Option<PathBuf>) -> Result<TlsOptions, UrlError> {
        use SslMode::{Disable, Prefer, Require, VerifyCa, VerifyFull};
        let modes = [
            ("disable", Disable),
            ("allow", Prefer),
            ("prefer", Prefer),
            ("require", Require),
            ("verify-ca", VerifyCa),
            ("verify-full", VerifyFull),
        ];
        let default_roots = || home.map(|home| home.join(".postgresql/root.crt")).filter(|path| path.exists());
        let (mode, roots) = match (self.choice("sslmode", &modes)?, self.take("sslrootcert").as_deref()) {
            (None | Some(VerifyFull), Some("system")) => (VerifyFull, None),
            (_, Some("system")) => return Err(invalid("sslrootcert=system needs sslmode=verify-full")),
            // libpq would not insist on TLS here, but someone who names a CA expects it to be checked.
            (None, Some(path)) => (VerifyCa, Some(path.into())),
            (mode, path) => match (mode.unwrap_or(Prefer), path.map(PathBuf::from).or_else(default_roots)) {
                // Anyone can get a certificate from a public CA, so the chain alone would prove nothing.
                (VerifyCa, None) => return Err(invalid("sslmode=verify-ca needs sslrootcert")),
                (Require, Some(roots)) => (VerifyCa, Some(roots)),
                other => other,
            },
        };
        let identity = match (self.take("sslcert"), self.take("sslkey")) {
            (Some(certificate), Some(key)) => Some((certificate.into(), key.into())),
            (None, None) => None,
            _ => return Err(invalid("sslcert and sslkey must be given together")),
        };
        let bindings =
            [("disable", ChannelBinding::Disable), ("prefer", ChannelBinding::Prefer), ("require", ChannelBinding::Require)];
        let negotiations = [("postgres", SslNegotiation::Postgres), ("direct", SslNegotiation::Direct)];
        Ok(TlsOptions {
            mode,
            roots,
            identity,
            channel_binding: self.choice("channel_binding", &bindings)?.unwrap_or(ChannelBinding::Prefer),
            negotiation: self.choice("sslnegotiation", &negotiations)?.unwrap_or(SslNegotiation::Postgres),
        })
    }
}

/// Splits `host:port` or `[address]:port`. The port may be missing.
fn split_port(host: &str) -> (&str, &str) {
    match host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, port)) => (address, port.strip_prefix(':').unwrap_or(port)),
        None => host.split_once(':').unwrap_or((host, "")),
    }
}

fn decode(text: &str) -> Result<String, UrlError> {
    let decoded = percent_decode_str(text).decode_utf8().ok().filter(|text| !text.contains('\0'));
    decoded.map(String::from).ok_or_else(|| invalid(format!("a percent escape is not valid text; {ESCAPE_HINT}")))
}

fn invalid(reason: impl Into<String>) -> UrlError {
    UrlError::new(reason.into())
}
