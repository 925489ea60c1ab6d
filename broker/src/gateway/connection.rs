//! One client connection and its authentication.

use std::future::ready;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use hqueue_protocol::rpc;
use hqueue_protocol::server::{Call, Reply, ReplyFuture, Service, Session, serve_channels};
use hqueue_protocol::stored::queue_of_put;

use super::{ThriftGateway, codec, is, is_put, split_origin};
use crate::api::Caller;
use crate::memory::limit::Limit;
use crate::memory::{Reservation, cost};
use crate::peer::Origin;
use crate::refusal::Refusal;

/// A connection is closed after this many consecutive calls without valid credentials.
const MAX_FAILURES: u32 = 3;
/// The same for a connection whose credentials were withdrawn while it was in use. It is twice the calls that may be in flight,
/// because a client cannot know whether an unanswered call has taken effect.
const MAX_FAILURES_AFTER_USE: u32 = 2048;

#[derive(Debug)]
pub(super) struct Connection {
    gateway: Arc<ThriftGateway>,
    session: Session,
    client: Caller,
    broker: Caller,
    failures: AtomicU32,
    has_served: AtomicBool,
    /// Its place among its principal's connections, and its memory.
    slot: OnceLock<(Option<Reservation>, Reservation)>,
}

impl Connection {
    pub(super) fn new(gateway: Arc<ThriftGateway>, session: &Session) -> Self {
        let client = gateway.api.access().connect(session);
        if client.is_authenticated() {
            mark_authenticated(session, &client);
        }
        Self {
            gateway,
            session: session.clone(),
            broker: client.forwarding(),
            client,
            failures: AtomicU32::new(0),
            has_served: AtomicBool::new(false),
            slot: OnceLock::new(),
        }
    }

    /// A wrong token closes the connection, so each guess costs a handshake.
    fn authenticate(&self, call: &Call) -> ReplyFuture {
        let (api, caller, session) = (Arc::clone(&self.gateway.api), self.client.clone(), self.session.clone());
        let handler = move |args: rpc::AuthenticateArgs| async move {
            let result = api.access().authenticate(&caller, &args.token).await;
            result.inspect(|()| mark_authenticated(&session, &caller)).inspect_err(|_| session.close())
        };
        codec::handle::<rpc::Authenticate, _>(call, handler)
    }

    /// Charges the connection to its principal, once it has one.
    fn admit(&self) -> Result<(), Refusal> {
        if self.slot.get().is_some() || !self.client.is_authenticated() {
            return Ok(());
        }
        let (pool, tenant) = (&self.gateway.connections, self.client.tenant(b""));
        let slot = self.client.name().map(|name| {
            let message = format_args!("{name} has reached the limit of {} connections", pool.share());
            pool.try_reserve(tenant, 1).ok_or_else(|| Limit::Connections.busy(tenant.peer, message))
        });
        drop(self.slot.set((slot.transpose()?, self.gateway.connection_memory.count(tenant, cost::CONNECTION))));
        Ok(())
    }

    fn max_failures(&self) -> u32 {
        if self.has_served.load(Ordering::Relaxed) { MAX_FAILURES_AFTER_USE } else { MAX_FAILURES }
    }

    fn reorder_replies(&self, call: &Call) -> ReplyFuture {
        let handler = |args| ready(self.client.check(&args).map(|()| self.session.reorder_replies().into()));
        codec::handle::<rpc::ReorderReplies, _>(call, handler)
    }

    fn open_channels(&self, call: &Call) -> ReplyFuture {
        let (gateway, caller) = (Arc::clone(&self.gateway), self.client.clone());
        let start = |()| {
            let (limit, serve) = serve_channels(&self.session, move || channel(Arc::clone(&gateway), caller.clone()));
            self.gateway.api.attachments().scope().spawn_until_stop(serve);
            limit.into()
        };
        codec::handle::<rpc::OpenChannels, _>(call, |args| ready(self.client.check(&args).map(start)))
    }
}

/// Returns the handler of a new channel's calls.
fn channel(gateway: Arc<ThriftGateway>, caller: Caller) -> impl Fn(&Session, &Call) -> ReplyFuture + Send {
    let slot = gateway.channels.try_reserve(caller.tenant(b""), 1);
    move |session, call| {
        if slot.is_none() {
            session.close();
            let limit = gateway.channels.share();
            let refusal = Limit::Connections.busy(Some(call.peer), format!("the limit of {limit} shared streams is reached"));
            Box::pin(ready(codec::failure(call.protocol, refusal)))
        } else if is::<rpc::Attach>(&call.method) {
            attach(&gateway, &caller, session, call)
        } else if is::<rpc::Identify>(&call.method) {
            gateway.dispatch(&caller, &call.method, call)
        } else {
            Box::pin(ready(Reply::UnknownMethod))
        }
    }
}

fn attach(gateway: &ThriftGateway, caller: &Caller, session: &Session, call: &Call) -> ReplyFuture {
    let (api, caller, session) = (Arc::clone(&gateway.api), caller.clone(), session.clone());
    let hurry = call.hurry.clone();
    let handler = move |args| async move {
        caller.run(args, |context, args| api.attachments().attach(context, caller.clone(), &session, &hurry, args)).await
    };
    codec::handle::<rpc::Attach, _>(call, handler)
}

/// Lifts the limits on strangers, and charges the connection's requests to its principal, if it has one.
fn mark_authenticated(session: &Session, caller: &Caller) {
    if let Some(client) = caller.name().and_then(|_| caller.tenant(b"").short_id()) {
        session.set_client(client);
    }
    session.set_authenticated();
}

impl Service for Connection {
    fn overlaps(&self, method: &[u8]) -> bool {
        self.gateway.overlaps(method)
    }

    fn only_reads(&self, method: &[u8]) -> bool {
        self.gateway.only_reads(method)
    }

    fn waits(&self, method: &[u8]) -> bool {
        self.gateway.waits(method)
    }

    fn call_overdue(&self, call: Call) -> ReplyFuture {
        match queue_of_put(call.protocol, &call.args) {
            Some(queue) if is_put(&call.method) && self.client.authorize_put(queue).is_ok() => {
                let message = format!("not stored: an earlier put to queue {} has stalled", String::from_utf8_lossy(queue));
                Box::pin(ready(codec::failure(call.protocol, Limit::StalledPuts.busy(None, message).not_stored())))
            }
            _ => self.call(call),
        }
    }

    fn call(&self, call: Call) -> ReplyFuture {
        if self.client.is_authenticated() {
            // A reload may have added its certificate. This wakes the connection's task, so it is done once.
            if !self.has_served.swap(true, Ordering::Relaxed) {
                mark_authenticated(&self.session, &self.client);
            }
            self.failures.store(0, Ordering::Relaxed);
        } else if self.failures.fetch_add(1, Ordering::Relaxed) + 1 >= self.max_failures() {
            self.session.close();
        }
        if let Err(refusal) = self.admit() {
            self.session.close();
            return Box::pin(ready(codec::failure(call.protocol, refusal.not_stored())));
        }
        if is::<rpc::Authenticate>(&call.method) {
            return self.authenticate(&call);
        } else if is::<rpc::Attach>(&call.method) {
            return attach(&self.gateway, &self.client, &self.session, &call);
        } else if is::<rpc::OpenChannels>(&call.method) {
            return self.open_channels(&call);
        } else if is::<rpc::ReorderReplies>(&call.method) {
            return self.reorder_replies(&call);
        }
        match split_origin(&call.method) {
            (Origin::Client, method) => self.gateway.dispatch(&self.client, method, &call),
            (Origin::Broker, method) => self.gateway.dispatch(&self.broker, method, &call),
        }
    }
}
