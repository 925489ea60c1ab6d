//! Finds the primary among the hosts of a URL, and sets up connections to it.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::OnceCell;
use tokio_postgres::config::{SslMode as Encryption, TargetSessionAttrs};
use tokio_postgres::error::SqlState;

use crate::config::{Host, PostgresUrl, SslMode, password};
use crate::connection::{Connection, Listener};
use crate::error::{Error, ErrorKind};
use crate::schema::quoted;
use crate::{connect_error, pooler, tls};

const KEEPALIVE: Duration = Duration::from_secs(5);
const TCP_TIMEOUT: Duration = Duration::from_secs(20);

/// Overrides the defaults of the server and the role, and skips settings that the server's version lacks. The timeouts release the
/// locks of a broker that is frozen or cut off.
const SETTINGS: &str = "
    SELECT pg_backend_pid(), count(set_config(name, value, false)) FROM pg_settings JOIN (VALUES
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

#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) url: PostgresUrl,
    /// The index of the host that was the primary last.
    primary: AtomicUsize,
    /// For each host, set once it is known not to be a transaction pooler.
    checked: Vec<OnceCell<()>>,
}

impl Server {
    pub(crate) fn new(url: PostgresUrl) -> Self {
        Self { checked: vec![OnceCell::new(); url.hosts.len()], url, primary: AtomicUsize::new(0) }
    }

    /// Tries each host once, starting with the one that worked last. The connection finds tables without the name of the schema.
    ///
    /// Also returns the process id of the backend. `former` is that of the connection that is being replaced.
    pub(crate) async fn connect(&self, listener: Option<&Listener>, former: Option<i32>) -> Result<(Connection, i32), Error> {
        let (hosts, mut failures) = (self.url.hosts.iter().zip(&self.checked).enumerate(), Vec::new());
        for (index, (host, checked)) in hosts.cycle().skip(self.primary.load(Ordering::Relaxed)).take(self.checked.len()) {
            let attempt = async {
                checked.get_or_try_init(|| Box::pin(pooler::check(|listener| self.dial(host, listener, None)))).await?;
                let connection = self.dial(host, listener.cloned(), former).await?;
                let backend = connection.query_one(SETTINGS, &[&quoted(&self.url.schema)]).await?.get(0);
                Ok::<_, Error>((connection, backend))
            };
            match attempt.await {
                Ok(connected) => {
                    self.primary.store(index, Ordering::Relaxed);
                    return Ok(connected);
                }
                Err(error) => failures.push(error.context(host)),
            }
        }
        let kind = match failures.iter().find(|error| !error.is_retryable()).map(Error::kind) {
            None => ErrorKind::Unavailable,
            Some(ErrorKind::TransactionPooler) => ErrorKind::TransactionPooler,
            Some(_) => ErrorKind::Configuration,
        };
        let failures: Vec<_> = failures.iter().map(Error::to_string).collect();
        Err(Error::new(kind, format!("cannot connect to PostgreSQL at {}", failures.join("; at "))))
    }

    /// Connects to a server that can commit, without changing anything in its backend.
    async fn dial(&self, host: &Host, listener: Option<Listener>, former: Option<i32>) -> Result<Connection, Error> {
        let limit = self.url.connect_timeout;
        let late = |_| Error::new(ErrorKind::Unavailable, format!("no answer within {limit:?}"));
        let connection = tokio::time::timeout(limit, Box::pin(self.log_in(host, listener))).await.map_err(late)??;
        // A backend that waits for a standby or for the disk outlives its connection, so replacing each one would use up
        // `max_connections`. The standby may also have been promoted while this server kept running.
        let stalled = format!(
            "SELECT CASE wait_event WHEN 'SyncRep' THEN 'its synchronous standby' ELSE 'its disk' END FROM pg_stat_activity
             WHERE usename = session_user AND (pid = {} AND wait_event_type IN ('IO', 'LWLock', 'IPC')
                 OR wait_event = 'SyncRep' AND query_start < now() - interval '10 s')",
            former.unwrap_or(0)
        );
        match connection.text(&stalled).await? {
            Some(cause) => Err(Error::new(ErrorKind::Unavailable, format!("the server is waiting for {cause}"))),
            None => Ok(connection),
        }
    }

    async fn log_in(&self, host: &Host, listener: Option<Listener>) -> Result<Connection, Error> {
        let (mut config, connector) = (self.config(host)?, tls::connector(&self.url.tls)?);
        let (mut result, mut with_tls) = (config.connect(connector.clone()).await, None);
        if config.get_ssl_mode() == Encryption::Prefer && result.as_ref().is_err_and(connect_error::may_work_without_tls) {
            with_tls = result.err().map(|error| connect_error::classify(&error));
            result = config.ssl_mode(Encryption::Disable).connect(connector).await;
        }
        let mut error = match result {
            Ok((client, socket)) => return Ok(Connection::new(client, socket, listener)),
            Err(error) => connect_error::classify(&error),
        };
        if error.code() == Some(&SqlState::INVALID_PASSWORD) && config.get_password() == Some(b"") {
            error = Error::new(error.kind(), format!("{error}; set PGPASSWORD, or add passfile=FILE to the URL"));
        }
        Err(match with_tls {
            Some(first) if first.is_retryable() => first,
            Some(first) if first.to_string() != error.to_string() => error.context(format!("{first}; without TLS")),
            _ => error,
        })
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
