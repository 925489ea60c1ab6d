//! `hqueue subscribe`

use std::io::{self, Write};
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use hqueue::tls::{ClientAuth, Identity, Roots, TlsAcceptor};
use hqueue::{ConsumeError, Listeners, Message, Position, Subscription};
use hqueue_protocol::log_gate::LogGate;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::filter::FilterFlags;
use super::forward::{Forward, Forwarding, WARNING_INTERVAL};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{IdFlag, Style, write_message};
use crate::reload::{Cause, Watcher};
use crate::signals::Signals;
use crate::stderr::warn;
use crate::values;

/// Subscribe to a queue and print messages as they are pushed.
///
/// A message is acknowledged once it is printed. On SIGTERM or SIGINT the command finishes the current message and unregisters. The
/// checkpoints are kept under the subscriber name.
#[derive(Args, Debug)]
pub(crate) struct Subscribe {
    #[arg(value_parser = values::queue)]
    queue: String,
    /// Subscribe under this name.
    ///
    /// Processes with the same name share the messages, and a restart continues where they stopped. Each other name gets its own
    /// copy.
    #[arg(long, value_name = "S", value_parser = values::subscriber)]
    name: String,
    #[command(flatten)]
    filter: FilterFlags,
    /// Receive only these partitions.
    ///
    /// Can be repeated or comma-separated. By default, the command receives those that `add_subscriber` has set, or all.
    #[arg(long = "partition", value_name = "N", value_delimiter = ',', value_parser = values::partition)]
    #[arg(hide_short_help = true)]
    partitions: Vec<i16>,
    /// Start a new subscriber here: earliest, latest, a time such as -10m, or an id.
    ///
    /// By default, a queue's first subscriber starts at earliest, unless it has a --match. Later ones start at latest, and get only
    /// messages that are put from now on. To move an existing subscriber, use `seek`.
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    from: Option<Position>,
    /// Receive messages on connections that this command opens.
    ///
    /// That works behind NAT or a firewall, and is the default with TLS. Otherwise the command listens on a port, which the brokers must
    /// be able to reach.
    #[arg(long, conflicts_with_all = ["listen", "listen_cert"])]
    attach: bool,
    #[command(flatten)]
    forward: Forward,
    /// Listen for the brokers' calls on this address.
    ///
    /// Without TLS, the default is a free port on the interface that reaches the broker.
    #[arg(long, value_name = "HOST:PORT", value_parser = values::listen, hide_short_help = true)]
    listen: Option<SocketAddr>,
    /// Tell the brokers to call this address instead of --listen.
    ///
    /// Use it for a mapped port, or for the host name in --listen-cert.
    #[arg(long, value_name = "HOST:PORT", value_parser = values::address, requires = "listen", hide_short_help = true)]
    advertise: Option<String>,
    /// Receive pushes over TLS with this PEM certificate.
    ///
    /// Only brokers whose certificate is signed by --tls-ca can then push. By default, the port is plaintext and accepts anyone.
    #[arg(long, value_name = "FILE", requires = "listen_key", hide_short_help = true)]
    listen_cert: Option<PathBuf>,
    /// Read the private key of --listen-cert from this PEM file.
    ///
    /// The key must not be encrypted.
    #[arg(long, value_name = "FILE", requires = "listen_cert", hide_short_help = true)]
    listen_key: Option<PathBuf>,
    /// Recognize brokers by this name in their certificates.
    ///
    /// By default, a broker's certificate must have OU=hqueue-broker. Can be repeated.
    #[arg(long = "broker-name", value_name = "NAME", requires = "listen_cert", hide_short_help = true)]
    broker_names: Vec<String>,
    #[command(flatten)]
    id_flag: IdFlag,
    #[command(flatten)]
    connection: Connection,
}

impl Subscribe {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (topics, filter) = self.filter.read()?;
        let mut signals = Signals::new()?;
        let (acceptor, _reloads) = self.acceptor()?.unzip();
        let url = self.forward.url()?;
        let (is_attached, hqueue) = (self.attach || url.is_some(), self.connection.open().await?);
        let queue = hqueue.queue(&self.queue)?;
        let mut wanted = Subscription::new(&self.name);
        if let Some(from) = self.from {
            wanted = wanted.from(from);
        }
        wanted.topics = topics;
        wanted.partitions = self.partitions.into_iter().map(|partition| (partition, None)).collect();
        let (sender, mut failed) = mpsc::channel(1);
        let printer = printer(self.id_flag.style(self.connection.format), sender);
        let listeners = match url {
            Some(url) => {
                let webhook = self.forward.open(url, &hqueue, &self.queue, &self.name).await?;
                let forwarding = Forwarding { webhook, printer, warnings: LogGate::new(WARNING_INTERVAL) };
                if self.forward.is_batched() { Listeners::batch(forwarding) } else { Listeners::one(forwarding) }
            }
            None => Listeners::one(printer),
        };
        let mut subscriber = queue.create_subscriber(wanted, listeners).filter(filter);
        if let Some(listen) = self.listen {
            subscriber = subscriber.listen(listen);
        }
        if let Some(address) = self.advertise {
            subscriber = subscriber.advertise(address);
        }
        match acceptor {
            Some(acceptor) => subscriber = subscriber.tls(acceptor),
            None if is_attached => subscriber = subscriber.attach(),
            None if self.listen.is_some() && self.connection.credentials.uses_tls() => {
                warn("the port is plaintext and takes messages from anybody; leave out --listen, or set --listen-cert")
            }
            None => {}
        }
        subscriber.start().await?;
        let (reason, ended) = tokio::select! {
            name = signals.next() => (name, Ok(())),
            Some(error) = failed.recv() => ("standard output failed", Err(Failure::from(error))),
            Err(error) = hqueue.run(std::future::pending::<()>()) => ("it has failed", Err(error.into())),
        };
        signals.or_end(subscriber.stop(reason)).await;
        ended
    }

    /// The acceptor, and the task that reloads it when its files change.
    fn acceptor(&self) -> Result<Option<(TlsAcceptor, AbortOnDropHandle<()>)>, Failure> {
        let (Some(certificate), Some(key)) = (self.listen_cert.clone(), self.listen_key.clone()) else { return Ok(None) };
        let ca = self.connection.credentials.files.ca_file();
        let ca = ca.ok_or_else(|| Failure::usage("--listen-cert requires --tls-ca, to verify brokers"))?.to_owned();
        let (mut watcher, names) = (Watcher::new([&ca, &certificate, &key].map(Clone::clone)), self.broker_names.clone());
        let load = move || {
            let clients = ClientAuth::Brokers { roots: Roots::from_file(&ca)?, names: names.clone() };
            TlsAcceptor::new(&Identity::from_files(&certificate, &key)?, clients)
        };
        let acceptor = load().map_err(Failure::failed)?;
        let current = acceptor.clone();
        let reloads = tokio::spawn(async move {
            loop {
                watcher.changed().await;
                if let Some(Err(error)) = watcher.reload(Cause::Files, || load().map(|new| current.reload(&new))) {
                    warn(format_args!("keeping the previous certificate: {error}"));
                }
            }
        });
        Ok(Some((acceptor, AbortOnDropHandle::new(reloads))))
    }
}

/// Prints each message at once. What could not be printed is not consumed, and costs no attempt; the first error is sent.
fn printer(style: Style, failed: mpsc::Sender<io::Error>) -> impl Fn(&Message) -> Result<(), ConsumeError> {
    move |message| {
        // Whoever reads may be slow: other tasks go on meanwhile.
        let printed = tokio::task::block_in_place(|| {
            let mut line = Vec::with_capacity(message.value.len() + 100);
            write_message(&mut line, style, message)?;
            let mut out = io::stdout().lock();
            out.write_all(&line)?;
            out.flush()
        });
        printed.map_err(|error| {
            // Later ones say nothing new.
            let _ = failed.try_send(error);
            ConsumeError::Unavailable("its standard output is closed".to_owned())
        })
    }
}
