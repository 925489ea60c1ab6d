//! Looks up the names of subscribers, so that those which hang delay nothing else.
//!
//! The system's resolver blocks a thread and cannot be cancelled, and nothing tells in advance which name will hang. So each lookup gets
//! a thread of its own, outside Tokio's blocking pool, which serves files and the broker's own names. A host has one lookup at a time,
//! which continues after its callers have given up. Hosts whose last lookup hung share a part of the threads.

use std::collections::{HashMap, HashSet};
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use futures_util::future::{BoxFuture, FutureExt, Shared};
use hqueue_protocol::dial::Resolver;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::Instant;

use crate::descriptors;
use crate::memory::{Budget, Tenant, cost, thread_limit};
use crate::tasks::TaskScope;

/// A lookup that fails after this long has waited for a name server. It is the shortest timeout that `resolv.conf` allows.
const HUNG_AFTER: Duration = Duration::from_secs(1);
/// Hosts that hung get one thread in this many, which leaves most for the next outage and for healthy hosts.
const HUNG_SHARE: usize = 4;
/// Hosts that are no longer dialed would pile up, so all are forgotten at this number. It exceeds the endpoints of a large broker.
const MAX_HUNG_HOSTS: usize = 16_384;
/// Ample for the C library, and too small to be backed by a huge page.
const STACK_BYTES: usize = 512 << 10;
/// The C library asks up to three name servers, each on its own socket.
const SOCKETS_PER_LOOKUP: usize = 3;

/// The addresses have no port yet.
type Answer = Result<Vec<SocketAddr>, Arc<io::Error>>;
type Pending = Shared<oneshot::Receiver<Answer>>;

/// Clones share their threads.
#[derive(Clone, Debug)]
pub struct Lookups {
    hosts: Arc<Mutex<Hosts>>,
    threads: Arc<Semaphore>,
    /// A host that hung needs one of these before it waits for a thread.
    retries: Arc<Semaphore>,
    memory: Budget,
    scope: TaskScope,
}

#[derive(Debug, Default)]
struct Hosts {
    pending: HashMap<Arc<str>, Pending>,
    hung: HashSet<Arc<str>>,
}

impl Lookups {
    pub fn new(memory: Budget, scope: TaskScope) -> Self {
        // Half of what the process may have is left to the rest of the broker.
        let allowed = thread_limit().min(descriptors::limit() / SOCKETS_PER_LOOKUP) / 2;
        let threads = (memory.max() / cost::LOOKUP).min(allowed).max(HUNG_SHARE);
        Self {
            hosts: Arc::default(),
            threads: Arc::new(Semaphore::new(threads)),
            retries: Arc::new(Semaphore::new(threads / HUNG_SHARE)),
            memory,
            scope,
        }
    }

    fn join_or_start(&self, host: &str) -> Pending {
        let mut hosts = self.hosts.lock();
        if let Some(pending) = hosts.pending.get(host) {
            return pending.clone();
        }
        let host = Arc::<str>::from(host);
        let (reply, answer) = oneshot::channel();
        let pending = answer.shared();
        hosts.pending.insert(Arc::clone(&host), pending.clone());
        self.scope.spawn_until_stop(self.clone().look_up(host, reply));
        pending
    }

    async fn look_up(self, host: Arc<str>, reply: oneshot::Sender<Answer>) {
        let has_hung = self.hosts.lock().hung.remove(&host);
        let _retry = if has_hung { Some(self.retries.acquire().await) } else { None };
        let _thread = self.threads.acquire().await;
        let _memory = self.memory.count(Tenant::of(()), cost::LOOKUP);
        let began = Instant::now();
        let answer = ask_system(Arc::clone(&host)).await;
        let mut hosts = self.hosts.lock();
        hosts.pending.remove(&host);
        if answer.is_err() && began.elapsed() >= HUNG_AFTER {
            if hosts.hung.len() >= MAX_HUNG_HOSTS {
                hosts.hung.clear();
            }
            hosts.hung.insert(host);
        }
        let _ = reply.send(answer.map_err(Arc::new));
    }
}

impl Resolver for Lookups {
    fn resolve<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(async move {
            let (host, port) = name.rsplit_once(':').ok_or(io::ErrorKind::InvalidInput)?;
            let port: u16 = port.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
            let answer = self.join_or_start(host).await.map_err(|_| io::Error::other("the broker is stopping"))?;
            let mut addresses = answer.map_err(|error| io::Error::new(error.kind(), error))?;
            for address in &mut addresses {
                address.set_port(port);
            }
            Ok(addresses)
        })
    }
}

/// The thread is detached, so a stop does not wait for it.
async fn ask_system(host: Arc<str>) -> io::Result<Vec<SocketAddr>> {
    let (reply, answer) = oneshot::channel();
    let ask = move || drop(reply.send((&*host, 0).to_socket_addrs().map(Vec::from_iter)));
    thread::Builder::new().name("lookup".to_owned()).stack_size(STACK_BYTES).spawn(ask)?;
    answer.await.map_err(io::Error::other)?
}
