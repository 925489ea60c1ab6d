//! The Thrift front end: decodes a call, passes it to [`Api`] and encodes the result.

mod client_calls;
mod codec;
mod connection;
mod owner_calls;

use std::future::ready;
use std::sync::Arc;

use hqueue_protocol::rpc::{self, Method};
use hqueue_protocol::server::{Call, Reply, ReplyFuture, ServerOptions, Service, Session};
use hqueue_protocol::stored::PutShape;

use self::connection::Connection;
use crate::api::{Api, Caller};
use crate::memory::limit;
use crate::memory::{Budget, MemoryBudgets, Share, Use};
use crate::peer::Origin;

#[derive(Debug)]
pub struct ThriftGateway {
    api: Arc<Api>,
    max_message_bytes: usize,
    /// The connections of authenticated principals.
    connections: Budget,
    connection_memory: Budget,
    /// The channels of all connections.
    channels: Budget,
}

impl ThriftGateway {
    pub fn new(api: Arc<Api>, max_message_bytes: usize, server: &ServerOptions, memory: &MemoryBudgets) -> Self {
        Self {
            api,
            max_message_bytes,
            connections: Budget::new(server.max_connections, Share::ThreeQuarters),
            connection_memory: memory.budget(Use::Connections),
            channels: Budget::new(server.max_connections, Share::ThreeQuarters),
        }
    }

    fn dispatch(&self, caller: &Caller, method: &[u8], call: &Call) -> ReplyFuture {
        let producer = self.api.producer();
        match PutShape::of_method(method) {
            Some(shape) => codec::put(producer, caller, method, call, shape, self.max_message_bytes),
            None if is::<rpc::Publish>(method) => codec::publish(producer, caller, call, self.max_message_bytes),
            None if is::<rpc::PublishMany>(method) => codec::publish_many(producer, caller, call, self.max_message_bytes),
            None if is::<rpc::PublishNamed>(method) => codec::publish_named(producer, caller, call, self.max_message_bytes),
            None if is::<rpc::PublishNamedMany>(method) => {
                codec::publish_named_many(producer, caller, call, self.max_message_bytes)
            }
            None => self.dispatch_command(caller, method, call),
        }
    }

    fn dispatch_command(&self, caller: &Caller, method: &[u8], call: &Call) -> ReplyFuture {
        // A definition has the messages of schedules. It is one string, which is parsed only once its caller is authorized.
        let is_limited = caller.origin() == Origin::Client && !is::<rpc::ApplyDefinition>(method);
        match limit::check_command(if is_limited { call.args.len() } else { 0 }) {
            Ok(()) => client_calls::dispatch(Arc::clone(&self.api), caller.clone(), method, call),
            Err(refusal) => Box::pin(ready(codec::failure(call.protocol, refusal))),
        }
    }
}

impl Service for ThriftGateway {
    fn overlaps(&self, method: &[u8]) -> bool {
        let (_, method) = split_origin(method);
        is_put(method)
            || is_long_poll(method)
            || is::<rpc::ReorderReplies>(method)
            || is::<rpc::Commit>(method)
            || is::<rpc::CommitFetched>(method)
    }

    fn only_reads(&self, method: &[u8]) -> bool {
        let (_, method) = split_origin(method);
        is::<rpc::GetJobStatus>(method) || is::<rpc::FindNamed>(method)
    }

    fn waits(&self, method: &[u8]) -> bool {
        is_long_poll(split_origin(method).1) || is::<rpc::Attach>(method)
    }

    fn open(self: Arc<Self>, session: &Session) -> Option<Arc<dyn Service>> {
        Some(Arc::new(Connection::new(self, session)))
    }

    /// Calls go to the [`Connection`], which knows the caller.
    fn call(&self, _: Call) -> ReplyFuture {
        Box::pin(ready(Reply::UnknownMethod))
    }
}

fn split_origin(method: &[u8]) -> (Origin, &[u8]) {
    method.strip_prefix(b"owner:").map_or((Origin::Client, method), |method| (Origin::Broker, method))
}

fn is_long_poll(method: &[u8]) -> bool {
    is::<rpc::Fetch>(method) || is::<rpc::AwaitJob>(method)
}

fn is_put(method: &[u8]) -> bool {
    PutShape::of_method(method).is_some()
        || is::<rpc::Publish>(method)
        || is::<rpc::PublishMany>(method)
        || is::<rpc::PublishNamed>(method)
        || is::<rpc::PublishNamedMany>(method)
}

fn is<M: Method>(method: &[u8]) -> bool {
    method == M::NAME.as_bytes()
        || (M::ACCEPTS_FILTER && method.strip_suffix(rpc::FILTERED.as_bytes()) == Some(M::NAME.as_bytes()))
}
