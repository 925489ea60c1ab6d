//! Finds the primary among the hosts of a URL, and sets up connections to it.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio_postgres::config::{SslMode as Encryption, TargetSessionAttrs};
use tokio_postgres::error::SqlState;

use crate::config::{Host, PostgresUrl, SslMode, password};
use crate::connection::{Connection, Listener};
use crate::error::{Error, ErrorKind};
use crate::schema::quoted;
use crate::tls;

const KEEPALIVE: Duration = Duration::from_secs(5);
const TCP_TIMEOUT: Duration = Duration::from_secs(20);

/// Overrides the defaults of the server and the role, and skips settings that the server's version lacks. The timeouts release the
/// locks of a broker that is frozen or cut off.
const SETTINGS: &str = "
    SELECT set_config(name, value, false) FROM pg_settings JOIN (VALUES
        ('search_path', $1),
        ('synchronous_commit', CASE current_setting('synchronous_commit') WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END),
        ('default_transaction_isolation', 'read committed'),
        ('client_min_messages', 'warning'),
        ('jit', 'off'),
        ('statement_timeout', '0'),
        ('transaction_timeout', '0'),
        ('idle_session_timeout', '0'),
        ('lock_timeout', '5s'),
        ('idle_in_transaction_session_timeout', '5s'),
        ('tcp_keepalives_idle', '5'),
        ('tcp_keepalives_interval', '5'),
        ('tcp_keepalives_count', '3'),
        ('tcp_user_timeout', '20s')
    ) AS wanted (name, value) USING (name)";

/// A backend that waits for a standby outlives its connection, so replacing each one would use up `max_connections`. The standby
/// may also have been promoted while this server kept running.
const STALLED: &str = "
    SELECT pg_backend_pid(), EXISTS (
        SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND usename = session_user
        AND (pid = $1 OR query_start < now() - interval '10 s'))";

#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) url: PostgresUrl,
    /// The index of the host that was the primary last.
    primary: AtomicUsize,
}

impl Server {
    pub(crate) const fn new(url: PostgresUrl) -> Self {
        Self { url, primary: AtomicUsize::new(0) }
    }

    /// Connects and applies the settings. Tables of the schema can then be named without it.
    ///
    /// Also returns the process id of the backend. `former` is that of the connection that is being replaced.
    pub(crate) async fn connect(&self, listener: Option<&Listener>, former: Option<i32>) -> Result<(Connection, i32), Error> {
        self.on_primary(|host| async move {
            let connection = self.dial_host(host, listener.cloned()).await?;
            connection.execute(SETTINGS, &[&quoted(&self.url.schema)]).await?;
            let row = connection.query_one(STALLED, &[&former]).await?;
            if row.get(1) {
                return Err(Error::new(ErrorKind::Unavailable, "the server is waiting for its synchronous standby"));
            }
            Ok((connection, row.get(0)))
        })
        .await
    }

    /// Connects without changing any setting.
    pub(crate) async fn dial(&self) -> Result<Connection, Error> {
        self.on_primary(|host| self.dial_host(host, None)).await
    }

    /// Tries each host once, starting with the one that worked last.
    async fn on_primary<'a, T, F>(&'a self, attempt: impl Fn(&'a Host) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let hosts = &self.url.hosts;
        let mut failures = Vec::new();
        for (index, host) in hosts.iter().enumerate().cycle().skip(self.primary.load(Ordering::Relaxed)).take(hosts.len()) {
            match attempt(host).await {
                Ok(connected) => {
                    self.primary.store(index, Ordering::Relaxed);
                    return Ok(connected);
                }
                Err(error) => failures.push(error.context(host)),
            }
        }
        let kind = if failures.iter().all(Error::is_retryable) { ErrorKind::Unavailable } else { ErrorKind::Configuration };
        let failures: Vec<_> = failures.iter().map(Error::to_string).collect();
        Err(Error::new(kind, format!("cannot connect to PostgreSQL at {}", failures.join("; at "))))
    }

    async fn dial_host(&self, host: &Host, listener: Option<Listener>) -> Result<Connection, Error> {
        let (config, limit) = (self.config(host)?, self.url.connect_timeout);
        match tokio::time::timeout(limit, config.connect(tls::connector(&self.url.tls)?)).await {
            Ok(Ok((client, socket))) => Ok(Connection::new(client, socket, listener)),
            Ok(Err(error)) => Err(match Error::of_connect(&error) {
                error if error.code() == Some(&SqlState::INVALID_PASSWORD) && config.get_password() == Some(b"") => {
                    Error::new(error.kind(), format!("{error}; set PGPASSWORD, or add passfile=FILE to the URL"))
                }
                error => error,
            }),
            Err(_) => Err(Error::new(ErrorKind::Unavailable, format!("no answer within {limit:?}"))),
        }
    }

    fn config(&self, host: &Host) -> Result<tokio_postgres::Config, Error> {
        let url = &self.url;
        let encryption = match url.tls.mode {
            _ if host.is_socket() => Encryption::Disable,
            SslMode::Disable => Encryption::Disable,
            SslMode::Prefer => Encryption::Prefer,
            SslMode::Require | SslMode::VerifyCa | SslMode::VerifyFull => Encryption::Require,
        };
        let mut config = tokio_postgres::Config::new();
        config.host(&host.name).port(host.port).user(&url.user).dbname(&url.database).application_name(&url.application_name);
        config.ssl_mode(encryption).ssl_negotiation(url.tls.negotiation).channel_binding(url.tls.channel_binding);
        config.keepalives_idle(KEEPALIVE).keepalives_interval(KEEPALIVE).tcp_user_timeout(TCP_TIMEOUT);
        // For each address of the host, so that one that does not answer leaves time for the next.
        config.connect_timeout(url.connect_timeout / 2).target_session_attrs(TargetSessionAttrs::ReadWrite);
        if let Some(options) = &url.options {
            config.options(options);
        }
        // If one is needed, the server rejects the empty password with a code. The driver's own error has none.
        config.password(password::find(url, host)?.unwrap_or_default());
        Ok(config)
    }
}
