//! Lends connections to one other broker, each for one call at a time.
//!
//! A broker of any release runs the commands of a connection one after another, so a call that shared one would wait for all round trips
//! of those before it. Connections are opened when needed, and are kept for the next calls.
//!
//! Each method has its own limits. Slow calls of one method therefore delay no other, and two brokers that call each other back while
//! they serve a call cannot use up each other's connections.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::client::{ClientError, Credentials, RpcClient};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

/// The calls of one method for one queue. That allows 1,000 per second if each needs three round trips of 10 ms.
const QUEUE_CALLS: usize = 32;
/// The calls of one method for all queues, so a few queues whose storage hangs leave room for the others.
const METHOD_CALLS: usize = 4 * QUEUE_CALLS;
/// An older connection is not reused, because a firewall may have forgotten it. This also frees those that a burst has opened.
const MAX_IDLE: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Pool {
    address: String,
    template: RpcClient,
    credentials: Credentials,
    /// With the end of their last calls, oldest first.
    idle: Mutex<VecDeque<(RpcClient, Instant)>>,
    limits: Mutex<HashMap<(&'static str, Scope), Weak<Semaphore>>>,
}

/// The calls of a method that share a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Scope {
    /// Calls that name no queue count as one.
    Queue(Option<Uuid>),
    All,
}

impl Pool {
    pub(super) fn new(address: &str, template: RpcClient, credentials: Credentials) -> Self {
        Self { address: address.to_owned(), template, credentials, idle: Mutex::default(), limits: Mutex::default() }
    }

    /// The timeout includes the wait for a connection. Dropping the future closes its connection, on which the call may still run.
    pub async fn call(
        &self,
        queue: Option<Uuid>,
        method: &'static str,
        args: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, ClientError> {
        let began = Instant::now();
        let of_queue = self.limit(method, Scope::Queue(queue), QUEUE_CALLS);
        let of_method = self.limit(method, Scope::All, METHOD_CALLS);
        let permits = async { (of_queue.acquire().await, of_method.acquire().await) };
        let Ok(_permits) = timeout_at(began + timeout, permits).await else {
            let reason = format!("earlier calls had no reply within {timeout:?} (timeout)");
            return Err(ClientError::Lost { address: self.address.clone(), reason, sent: false });
        };
        // An error names the timeout, which should stay a round number.
        let waited = Duration::from_secs(began.elapsed().as_secs());
        let client = self.take().with_call_timeout(timeout.saturating_sub(waited));
        let result = client.call_encoded(method, args).await;
        match &result {
            Ok(_) | Err(ClientError::Exception { .. }) => self.idle.lock().push_back((client, Instant::now())),
            // If the broker's machine has restarted, each of the others would fail a call too.
            Err(ClientError::Lost { .. }) => self.idle.lock().clear(),
            Err(_) => {}
        }
        result
    }

    fn limit(&self, method: &'static str, scope: Scope, calls: usize) -> Arc<Semaphore> {
        let mut limits = self.limits.lock();
        if let Some(limit) = limits.get(&(method, scope)).and_then(Weak::upgrade) {
            return limit;
        }
        let limit = Arc::new(Semaphore::new(calls));
        limits.retain(|_, limit| limit.strong_count() > 0);
        limits.insert((method, scope), Arc::downgrade(&limit));
        limit
    }

    fn take(&self) -> RpcClient {
        let mut idle = self.idle.lock();
        idle.retain(|(_, since)| since.elapsed() < MAX_IDLE);
        idle.pop_back().map_or_else(|| self.template.with_credentials(self.credentials.clone()), |(client, _)| client)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::future::{pending, ready};
    use std::net::SocketAddr;

    use hqueue_protocol::client::ClientOptions;
    use hqueue_protocol::server::{Call, Reply, ReplyFuture, Server, ServerOptions, Service};
    use tokio::net::TcpListener;
    use tokio::sync::watch;
    use tokio::task::JoinSet;

    use super::*;

    const LONG: Duration = Duration::from_secs(600);
    const QUICK: &[u8] = &[0];
    const STALLED: &[u8] = &[3, 0, 1, 1, 0];

    /// Runs one call of a connection at a time, as a broker does, and notes the connection of each.
    #[derive(Debug, Default)]
    struct Owner(watch::Sender<Vec<SocketAddr>>);

    impl Service for Owner {
        fn overlaps(&self, _: &[u8]) -> bool {
            false
        }

        fn call(&self, call: Call) -> ReplyFuture {
            self.0.send_modify(|calls| calls.push(call.peer));
            if call.args == STALLED { Box::pin(pending()) } else { Box::pin(ready(Reply::Result(vec![call.args]))) }
        }
    }

    struct Bed {
        pool: Arc<Pool>,
        owner: Arc<Owner>,
        stalled: JoinSet<Result<Bytes, ClientError>>,
    }

    impl Bed {
        async fn start() -> Self {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().to_string();
            let owner = Arc::new(Owner::default());
            tokio::spawn(Server::new(ServerOptions::default(), Arc::clone(&owner) as _).unwrap().run(listener, pending()));
            let client = RpcClient::new(ClientOptions { connect_timeout: LONG, ..ClientOptions::new(vec![address.clone()]) });
            Self { pool: Arc::new(Pool::new(&address, client, Credentials::default())), owner, stalled: JoinSet::new() }
        }

        async fn call(&self, queue: u128, method: &'static str, timeout: Duration) -> Result<Bytes, ClientError> {
            self.pool.call(Some(Uuid::from_u128(queue)), method, QUICK.into(), timeout).await
        }

        /// Returns when all these calls have arrived.
        async fn stall(&mut self, queue: u128, method: &'static str, count: usize) {
            let expected = self.owner.0.borrow().len() + count;
            for _ in 0..count {
                let pool = Arc::clone(&self.pool);
                self.stalled.spawn(async move { pool.call(Some(Uuid::from_u128(queue)), method, STALLED.into(), LONG).await });
            }
            self.owner.0.subscribe().wait_for(|calls| calls.len() == expected).await.unwrap();
        }

        async fn is_full(&self, queue: u128, method: &'static str) -> bool {
            matches!(self.call(queue, method, Duration::from_millis(1)).await, Err(ClientError::Lost { sent: false, .. }))
        }

        fn connections(&self) -> usize {
            self.owner.0.borrow().iter().collect::<BTreeSet<_>>().len()
        }
    }

    #[tokio::test]
    async fn quick_calls_pass_a_slow_one_and_reuse_their_connection() {
        let mut bed = Bed::start().await;
        bed.stall(0, "status", 1).await;
        for method in ["status", "cancel", "status"] {
            bed.call(0, method, LONG).await.unwrap();
        }
        assert_eq!(bed.connections(), 2);
    }

    #[tokio::test]
    async fn a_full_queue_delays_no_other_and_a_full_method_no_other() {
        let mut bed = Bed::start().await;
        bed.stall(0, "status", QUEUE_CALLS).await;
        assert!(bed.is_full(0, "status").await);
        bed.call(1, "status", LONG).await.unwrap();
        for queue in (1..).take(METHOD_CALLS / QUEUE_CALLS - 1) {
            bed.stall(queue, "status", QUEUE_CALLS).await;
        }
        assert!(bed.is_full(100, "status").await);
        assert_eq!(bed.connections(), METHOD_CALLS);
        bed.call(0, "cancel", LONG).await.unwrap();
    }

    #[tokio::test]
    async fn abandoned_calls_free_their_places_and_their_connections_are_not_reused() {
        let mut bed = Bed::start().await;
        bed.stall(0, "status", QUEUE_CALLS).await;
        bed.stalled.shutdown().await;
        assert!(bed.pool.idle.lock().is_empty());
        bed.call(0, "status", LONG).await.unwrap();
    }
}
