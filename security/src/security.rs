//! A broker's view of its security directory.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use hqueue_protocol::tls::{BROKER_UNIT, Certificate, ClientAuth, Identity, Roots, TlsAcceptor, TlsConnector, TlsError};
use parking_lot::Mutex;
use time::OffsetDateTime;

use crate::files::{self, BROKER, BROKER_KEY, CA, CA_KEY, PRINCIPALS};
use crate::principals::PrincipalsFile;
use crate::{Policy, SecurityError};

const DAY_SECONDS: i64 = 86_400;
const EXPIRY_WARNING_DAYS: i64 = 30;

/// The earliest expiry among the certificates in a file.
#[derive(Clone, Copy, Debug)]
pub struct Expiry {
    pub file: &'static str,
    pub unix_seconds: i64,
}

/// The loaded certificates and principals. The acceptors and connectors that it hands out follow every reload.
#[derive(Debug)]
pub struct Security {
    dir: PathBuf,
    tls: Tls,
    state: Mutex<State>,
    /// The address at which other brokers call this one. Locked for the whole of a reload.
    advertised: Mutex<Option<String>>,
    generation: AtomicU64,
    reload_failed: AtomicBool,
}

#[derive(Debug)]
struct Tls {
    thrift: TlsAcceptor,
    http: TlsAcceptor,
    brokers: TlsConnector,
    subscribers: TlsConnector,
}

#[derive(Debug)]
struct State {
    policy: Arc<Policy>,
    identity: Identity,
    expiries: [Expiry; 2],
    /// Why clients that trust `ca.pem` and the system's roots would reject the certificate.
    problem: Option<TlsError>,
}

impl Security {
    pub fn load(dir: &Path) -> Result<Self, SecurityError> {
        let (tls, state) = read(dir)?;
        let (dir, state) = (dir.to_owned(), Mutex::new(state));
        Ok(Self { dir, tls, state, advertised: Mutex::default(), generation: 0.into(), reload_failed: false.into() })
    }

    /// Reads the directory again. After an error nothing has changed. Blocks on file I/O.
    pub fn reload(&self) -> Result<(), SecurityError> {
        let advertised = self.advertised.lock();
        let loaded = read(&self.dir).and_then(|(tls, state)| {
            advertised.iter().try_for_each(|address| self.check_member(&tls, &state, address))?;
            Ok((tls, state))
        });
        self.reload_failed.store(loaded.is_err(), Ordering::Relaxed);
        let (tls, state) = loaded?;
        self.tls.thrift.reload(&tls.thrift);
        self.tls.http.reload(&tls.http);
        self.tls.brokers.reload(&tls.brokers);
        self.tls.subscribers.reload(&tls.subscribers);
        *self.state.lock() = state;
        self.generation.fetch_add(1, Ordering::Release);
        Ok(())
    }

    /// Checks, now and at every reload, that other brokers will accept this one at the given `host:port`.
    pub fn require_cluster_identity(&self, address: &str) -> Result<(), SecurityError> {
        *self.advertised.lock() = Some(address.to_owned());
        self.check_member(&self.tls, &self.state.lock(), address)
    }

    /// Increases with every reload. Read it before the [`policy`](Self::policy) whose answers you cache.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    pub fn policy(&self) -> Arc<Policy> {
        Arc::clone(&self.state.lock().policy)
    }

    /// Asks for an optional client certificate.
    pub const fn thrift_acceptor(&self) -> &TlsAcceptor {
        &self.tls.thrift
    }

    /// Asks for no client certificate, which would make browsers prompt for one.
    pub const fn http_acceptor(&self) -> &TlsAcceptor {
        &self.tls.http
    }

    /// Trusts only `ca.pem`.
    pub const fn broker_connector(&self) -> &TlsConnector {
        &self.tls.brokers
    }

    /// Trusts `ca.pem` and the system's roots, and withholds the broker's certificate from endpoints that do not accept it.
    pub const fn subscriber_connector(&self) -> &TlsConnector {
        &self.tls.subscribers
    }

    pub fn expiries(&self) -> [Expiry; 2] {
        self.state.lock().expiries
    }

    pub fn reload_failed(&self) -> bool {
        self.reload_failed.load(Ordering::Relaxed)
    }

    /// Conditions that need an operator's attention.
    pub fn warnings(&self) -> Vec<String> {
        let now = OffsetDateTime::now_utc().unix_timestamp();
        let expiring = |Expiry { file, unix_seconds }| match (unix_seconds - now).div_euclid(DAY_SECONDS) {
            ..0 => Some(format!("a certificate in {file} has expired")),
            0 => Some(format!("a certificate in {file} expires within a day")),
            days @ 1..EXPIRY_WARNING_DAYS => Some(format!("a certificate in {file} expires within {} days", days + 1)),
            _ => None,
        };
        let failed = self.reload_failed().then(|| "the last security reload failed: see the broker's log".to_owned());
        self.expiries().into_iter().filter_map(expiring).chain(failed).collect()
    }

    /// Why clients that trust `ca.pem` would reject this broker. It does not prevent a start, because they may trust another CA.
    pub fn certificate_problem(&self) -> Option<SecurityError> {
        self.state.lock().problem.as_ref().map(|problem| SecurityError::file(&self.dir.join(BROKER), problem))
    }

    /// The secret files that any local user can read or write.
    pub fn exposed_files(&self) -> Vec<PathBuf> {
        let paths = [BROKER_KEY, CA_KEY, PRINCIPALS].into_iter().map(|name| self.dir.join(name));
        paths.filter(|path| path.metadata().is_ok_and(|metadata| metadata.mode() & 0o006 != 0)).collect()
    }

    fn check_member(&self, tls: &Tls, state: &State, address: &str) -> Result<(), SecurityError> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        let problem = if !tls.thrift.trusts(state.identity.chain()) {
            let cause = state.problem.as_ref().map(|problem| format!(" ({problem})")).unwrap_or_default();
            format!("it must be signed by an authority in ca.pem and allow client authentication{cause}")
        } else if !state.policy.is_broker(state.identity.certificate()) {
            format!("it must match `brokers` in {PRINCIPALS} or, without that list, have OU={BROKER_UNIT}")
        } else if !state.identity.certificate().is_valid_for(address) {
            format!("it is not valid for the advertised host {host}; set --advertise, or issue it with --host {host}")
        } else {
            return Ok(());
        };
        Err(SecurityError::file(&self.dir.join(BROKER), format_args!("other brokers would reject this certificate: {problem}")))
    }
}

fn read(dir: &Path) -> Result<(Tls, State), SecurityError> {
    let policy = Arc::new(Policy::new(PrincipalsFile::read(&dir.join(PRINCIPALS))?));
    let roots = Roots::from_file(dir.join(CA))?;
    let identity = Identity::from_files(dir.join(BROKER), dir.join(BROKER_KEY))?;
    if identity.certificate().not_after() <= OffsetDateTime::now_utc().unix_timestamp() {
        return Err(SecurityError::file(
            &dir.join(BROKER),
            "the certificate has expired; issue a new one with `hqueue auth cert`",
        ));
    }
    let tls = Tls {
        thrift: TlsAcceptor::new(&identity, ClientAuth::Optional(roots.clone()))?,
        http: TlsAcceptor::new(&identity, ClientAuth::None)?,
        brokers: TlsConnector::new(roots.clone(), Some(&identity))?,
        subscribers: TlsConnector::with_optional_identity(roots.with_system(), &identity)?,
    };
    let problem = roots.with_system().check_server(&identity).err();
    Ok((tls, State { policy, identity, problem, expiries: [expiry(dir, BROKER)?, expiry(dir, CA)?] }))
}

fn expiry(dir: &Path, file: &'static str) -> Result<Expiry, SecurityError> {
    let earliest = files::read_certificates(&dir.join(file))?.iter().map(Certificate::not_after).min();
    Ok(Expiry { file, unix_seconds: earliest.unwrap_or(i64::MAX) })
}
