//! Settings that libpq would act on and HQueue does not. Those that demand security or select a schema are refused, and the others
//! are named in a warning.

use std::path::Path;

use tokio_postgres::config::ChannelBinding;

use super::{Environment, Host, PostgresUrl, SslMode, UrlError};

const IGNORED_VARIABLES: [&str; 22] = [
    "PGAPPNAME",
    "PGCLIENTENCODING",
    "PGDATESTYLE",
    "PGGEQO",
    "PGGSSDELEGATION",
    "PGGSSENCMODE",
    "PGGSSLIB",
    "PGHOSTADDR",
    "PGKRBSRVNAME",
    "PGLOADBALANCEHOSTS",
    "PGMAXPROTOCOLVERSION",
    "PGMINPROTOCOLVERSION",
    "PGOPTIONS",
    "PGSERVICE",
    "PGSERVICEFILE",
    "PGSSLCERTMODE",
    "PGSSLCOMPRESSION",
    "PGSSLMAXPROTOCOLVERSION",
    "PGSSLSNI",
    "PGSYSCONFDIR",
    "PGTARGETSESSIONATTRS",
    "PGTZ",
];

/// The server settings that HQueue sets on its connections, whatever `options` says.
const OVERRIDDEN: [&str; 16] = [
    "client_min_messages",
    "default_transaction_isolation",
    "enable_bitmapscan",
    "enable_seqscan",
    "idle_in_transaction_session_timeout",
    "idle_session_timeout",
    "jit",
    "lock_timeout",
    "plan_cache_mode",
    "statement_timeout",
    "synchronous_commit",
    "tcp_keepalives_count",
    "tcp_keepalives_idle",
    "tcp_keepalives_interval",
    "tcp_user_timeout",
    "transaction_timeout",
];

/// Returns the names of the settings that have no effect.
pub(super) fn check(url: &PostgresUrl, environment: Environment<'_>) -> Result<Vec<String>, UrlError> {
    let variable = |name: &str| environment(name).filter(|value| !value.is_empty());
    let has_file = |name| variable("HOME").is_some_and(|home| Path::new(&home).join(".postgresql").join(name).exists());
    let verifies = matches!(url.tls.mode, SslMode::VerifyCa | SslMode::VerifyFull);
    if verifies && has_file("root.crl") {
        return Err(unmet("~/.postgresql/root.crl", NO_REVOCATION));
    }
    check_demands(url, &variable)?;
    let options = settings(url.options.as_deref().unwrap_or_default());
    let mut ignored: Vec<_> = IGNORED_VARIABLES.into_iter().filter(|name| variable(name).is_some()).map(str::to_owned).collect();
    let overridden = options.iter().filter(|(name, value)| OVERRIDDEN.contains(&name.as_str()) && value != "remote_apply");
    ignored.extend(overridden.map(|(name, _)| format!("{name} in options")));
    if url.tls.mode == SslMode::Prefer && url.tls.roots.is_some() {
        ignored.push("sslrootcert (it needs sslmode=require or stricter)".to_owned());
    }
    if url.tls.identity.is_none() && has_file("postgresql.crt") {
        ignored.push("~/.postgresql/postgresql.crt (name it in sslcert)".to_owned());
    }
    Ok(ignored)
}

const NO_REVOCATION: &str = "does not read revocation lists";

fn check_demands(url: &PostgresUrl, variable: Environment<'_>) -> Result<(), UrlError> {
    let refuse = |name: &str, is_unmet: &dyn Fn(&str) -> bool, reason: &str| match variable(name) {
        Some(value) if is_unmet(&value) => Err(unmet(name, reason)),
        _ => Ok(()),
    };
    // Channel binding exists only in SCRAM, so requiring it rules out every other method.
    let is_scram_only = url.tls.channel_binding == ChannelBinding::Require;
    refuse(
        "PGREQUIREAUTH",
        &|methods| !(is_scram_only && methods.split(',').any(|method| method == "scram-sha-256")),
        "can insist only on scram-sha-256, and only with channel_binding=require",
    )?;
    refuse("PGSSLCRL", &|_| true, NO_REVOCATION)?;
    refuse("PGSSLCRLDIR", &|_| true, NO_REVOCATION)?;
    refuse("PGREQUIREPEER", &|_| url.hosts.iter().any(Host::is_socket), "does not check who listens on a socket")?;
    refuse("PGGSSENCMODE", &|mode| mode == "require", "does not support GSSAPI")?;
    refuse("PGSSLCERTMODE", &|mode| mode == "require", "does not check that the server asks for a certificate")?;
    refuse("PGSSLMINPROTOCOLVERSION", &|version| version.eq_ignore_ascii_case("TLSv1.3"), "also accepts TLS 1.2")
}

fn unmet(name: &str, reason: &str) -> UrlError {
    UrlError::new(format!("{name} cannot be honoured, because HQueue {reason}. Remove it to connect without that check"))
}

/// Fails if a `search_path` suggests that the user expects another schema.
pub(super) fn check_schema(url: &PostgresUrl, environment: Environment<'_>) -> Result<(), UrlError> {
    let (source, settings) = match &url.options {
        Some(options) => ("options", settings(options)),
        None => ("PGOPTIONS", settings(&environment("PGOPTIONS").unwrap_or_default())),
    };
    let Some((_, path)) = settings.iter().rfind(|(name, _)| name == "search_path") else { return Ok(()) };
    let first = path.split(',').next().unwrap_or_default().trim();
    let unquoted = first.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    if first.is_empty() || unquoted.map_or_else(|| first.to_ascii_lowercase(), |name| name.replace("\"\"", "\"")) == url.schema {
        return Ok(());
    }
    Err(UrlError::new(format!(
        "the search_path in {source} names another schema than the one that HQueue would use. \
         Remove it, and select the schema with schema=NAME (the default is hqueue)"
    )))
}

/// The names and values in `-c name=value`, `-cname=value` and `--name=value`. A backslash escapes the next character.
fn settings(options: &str) -> Vec<(String, String)> {
    let (mut words, mut word, mut chars) = (Vec::new(), String::new(), options.chars());
    while let Some(c) = chars.next() {
        match c {
            '\\' => word.extend(chars.next()),
            _ if c.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            _ => word.push(c),
        }
    }
    words.push(word);
    let setting = |word: &String| {
        let (name, value) = word.strip_prefix("--").or_else(|| word.strip_prefix("-c")).unwrap_or(word).split_once('=')?;
        Some((name.to_ascii_lowercase().replace('-', "_"), value.to_owned()))
    };
    words.iter().filter_map(setting).collect()
}
