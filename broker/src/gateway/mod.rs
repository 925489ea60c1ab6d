//! The Thrift front end: decodes a call, passes it to [`Api`] and encodes the result.

mod codec;
mod connection;

use std::future::ready;
use std::sync::Arc;

use hqueue_protocol::rpc::{self, Method};
use hqueue_protocol::server::{Call, Reply, ReplyFuture, ServerOptions, Service, Session};
use hqueue_protocol::stored::{self, PutShape};

use self::connection::Connection;
use crate::api::{Api, Caller, FindLeftover, FindPassed, RequestContext, SearchMessages, SkipOwnedKey};
use crate::api::{AwaitMessages, ForgetWaiting, Narrowing, ReadAttempts, ReadDelayed, ReadHistory, ReadLag, ReadUsage};
use crate::cluster::Greet;
use crate::memory::limit;
use crate::memory::{Budget, MemoryBudgets, Share, Use};
use crate::peer::{ForwardedRenew, ForwardedUnsubscribe, JsonArgs, JsonCall, Origin, ReadEvidence};

/// Maps methods to `api` handlers. Returns from the enclosing function if one of them matches.
macro_rules! dispatch {
    // Each call is checked against its method's rule.
    ($api:ident, as $caller:ident, $method:ident, $call:ident; $($name:ident => $service:ident.$handler:ident,)*) => {
        $(if is::<rpc::$name>($method) {
            let handler = move |args| async move { $caller.run(args, |context, args| $api.$service().$handler(context, args)).await };
            return codec::handle::<rpc::$name, _>($call, handler);
        })*
    };
    // The caller is known to be a broker.
    ($api:ident, $context:ident, $method:ident, $call:ident; $($name:ident => $service:ident.$handler:ident,)*) => {
        $(if is::<rpc::$name>($method) {
            let handler = move |args| async move { $api.$service().$handler($context, args).await };
            return codec::handle::<rpc::$name, _>($call, handler);
        })*
    };
}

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
        match PutShape::of_method(method) {
            Some(shape) => codec::put(self.api.producer(), caller, method, call, shape, self.max_message_bytes),
            None if is::<rpc::Publish>(method) => codec::publish(self.api.producer(), caller, call, self.max_message_bytes),
            None if is::<rpc::PublishMany>(method) => {
                codec::publish_many(self.api.producer(), caller, call, self.max_message_bytes)
            }
            None => match limit::check_command(if caller.origin() == Origin::Client { call.args.len() } else { 0 }) {
                Ok(()) => routed_call(Arc::clone(&self.api), caller.clone(), method, call),
                Err(refusal) => Box::pin(ready(codec::failure(call.protocol, refusal))),
            },
        }
    }
}

impl Service for ThriftGateway {
    fn overlaps(&self, method: &[u8]) -> bool {
        let (_, method) = split_origin(method);
        PutShape::of_method(method).is_some()
            || is::<rpc::Publish>(method)
            || is::<rpc::PublishMany>(method)
            || is::<rpc::Fetch>(method)
            || is::<rpc::ReorderReplies>(method)
            || is::<rpc::Commit>(method)
            || is::<rpc::CommitFetched>(method)
    }

    fn waits(&self, method: &[u8]) -> bool {
        is::<rpc::Fetch>(split_origin(method).1)
    }

    fn open(self: Arc<Self>, session: &Session) -> Option<Arc<dyn Service>> {
        Some(Arc::new(Connection::new(self, session)))
    }

    /// Calls go to the [`Connection`], which knows the caller.
    fn call(&self, _: Call) -> ReplyFuture {
        Box::pin(ready(Reply::UnknownMethod))
    }
}

/// Methods that a partition's owner answers, whether a client calls it directly or another broker forwards the call.
fn routed_call(api: Arc<Api>, caller: Caller, method: &[u8], call: &Call) -> ReplyFuture {
    if is::<rpc::Fetch>(method) {
        let interrupt = call.hurry.clone();
        let handler =
            move |args| async move { caller.run(args, |context, args| api.reader().fetch(context, args, &interrupt)).await };
        return codec::messages::<rpc::Fetch, _, _>(call, handler, |protocol, found| found.encode(protocol));
    }
    if is::<rpc::MessageScannerGet>(method) {
        let handler = move |args| async move { caller.run(args, |context, args| api.scanners().next(context, args)).await };
        return codec::messages::<rpc::MessageScannerGet, _, _>(call, handler, |p, s| stored::scanner_get_result(p, s.first()));
    }
    if is::<rpc::MessageScannerGetList>(method) {
        let handler = move |args| async move { caller.run(args, |context, args| api.scanners().next_batch(context, args)).await };
        return codec::messages::<rpc::MessageScannerGetList, _, _>(call, handler, |p, s| stored::scanner_list_result(p, &s));
    }
    dispatch! { api, as caller, method, call;
        Commit => reader.commit,
        CommitFetched => reader.commit_fetched,
        MessageScannerOpen => scanners.open,
        MessageScannerClose => scanners.close,
        MessageScannerReport => scanners.report,
        ExplainMessage => messages.explain,
        RedriveDeadLetters => messages.redrive,
        ContinueRedrive => messages.continue_redrive,
        ResendMessage => messages.resend,
        SkipMessage => messages.skip,
        DropDeadLetters => messages.drop_dead_letters,
        LocateDeadLetters => messages.locate_dead_letters,
        ListDelayed => delayed.list,
        CancelDelayed => delayed.cancel,
    }
    match caller.origin() {
        Origin::Client => client_call(api, caller, method, call),
        Origin::Broker => match caller.authorize_broker(method) {
            Ok(context) => owner_call(api, context, method, call),
            Err(refusal) => Box::pin(ready(codec::failure(call.protocol, refusal))),
        },
    }
}

/// Commands from clients.
fn client_call(api: Arc<Api>, caller: Caller, method: &[u8], call: &Call) -> ReplyFuture {
    if is::<rpc::ApplyDefinition>(method) {
        let handler = move |args| async move { api.definitions().apply_json(&caller, args).await };
        return codec::handle::<rpc::ApplyDefinition, _>(call, handler);
    }
    dispatch! { api, as caller, method, call;
        CreateQueue => queues.create,
        GetDefinition => definitions.get,
        ListQueues => queues.list,
        DescribeQueue => queues.describe,
        EnableQueue => queues.enable,
        DisableQueue => queues.disable,
        DropQueue => queues.drop_queue,
        TruncateQueue => queues.truncate,
        AlterQueue => alter.alter,
        AddSubscriber => subscriptions.add,
        DeleteSubscriber => subscriptions.delete,
        SetSubscriber => subscriptions.set_options,
        UpdateSubscriber => subscriptions.update,
        PauseSubscriber => subscriptions.pause,
        ResumeSubscriber => subscriptions.resume,
        SeekSubscriber => seeks.seek,
        PreviewSeek => seeks.preview_seek,
        SkipKey => key_skips.skip,
        Subscribe => registrations.subscribe,
        PrepareSubscriber => registrations.prepare,
        Renew => registrations.renew,
        Unsubscribe => registrations.unsubscribe,
        ListAttempts => attempts.list,
        ListSubscribers => status.subscribers,
        QueueStatus => status.queue,
        SubscriberStatus => status.subscriber,
        ClusterStatus => status.cluster,
        Identify => greeter.identify,
        Ping => status.ping,
        GetQueueLocations => status.locations,
        GetDataLocations => status.data_locations,
        OpenBackup => backups.open,
        OpenPartialBackup => backups.open_partial,
        ReadBackup => backups.read,
        CloseBackup => backups.close,
        MovePartition => cluster.move_partition,
        DecommissionBroker => cluster.decommission,
        SwitchBalancer => cluster.switch_balancer,
        IsBalancerOn => cluster.is_balancer_on,
    }
    Box::pin(ready(Reply::UnknownMethod))
}

/// The `owner:` methods: this broker's part of a command that another broker is running.
fn owner_call(api: Arc<Api>, context: RequestContext, method: &[u8], call: &Call) -> ReplyFuture {
    if is::<ForwardedRenew>(method) {
        let handler = move |args| async move { api.registrations().renew_local(context, args).await };
        return codec::handle::<ForwardedRenew, _>(call, handler);
    }
    if is::<ForwardedUnsubscribe>(method) {
        let handler = move |args| async move { api.registrations().unsubscribe_local(context, args).await };
        return codec::handle::<ForwardedUnsubscribe, _>(call, handler);
    }
    if is::<Greet>(method) {
        return codec::handle::<Greet, _>(call, move |_| ready(api.greeter().greet(context)));
    }
    if is::<SearchMessages>(method) {
        let handler = move |JsonArgs(args)| async move { api.browser().search_local(context, args).await };
        return codec::handle::<SearchMessages, _>(call, handler);
    }
    macro_rules! answer {
        ($($question:ty => $service:ident.$handler:ident,)*) => { $(
            if is::<JsonCall<$question>>(method) {
                let handler = move |JsonArgs(question)| async move {
                    JsonCall::<$question>::encode(&api.$service().$handler(context, question).await?)
                };
                return codec::handle::<JsonCall<$question>, _>(call, handler);
            }
        )* };
    }
    answer! {
        AwaitMessages => poller.await_local,
        FindPassed => registrations.find_passed,
        ForgetWaiting => leftovers.forget_local,
        Narrowing => registrations.count_skipped,
        ReadAttempts => attempts.list_local,
        ReadDelayed => delayed.read,
        ReadEvidence => subscriptions.evidence_local,
        ReadHistory => figures.history_local,
        ReadLag => figures.lag_local,
        ReadUsage => figures.usage_local,
        SkipOwnedKey => key_skips.skip_local,
    }
    if is::<FindLeftover>(method) {
        let handler = move |args| async move { api.leftovers().find_local(context, args).await };
        return codec::handle::<FindLeftover, _>(call, handler);
    }
    dispatch! { api, context, method, call;
        EnableQueue => queues.enable_local,
        DisableQueue => queues.disable_local,
        TruncateQueue => queues.truncate_local,
        AlterQueue => alter.alter_local,
        AddSubscriber => positions.initialize_local,
        SeekSubscriber => seeks.seek_local,
        SeekOwned => seeks.seek_owned,
        PreviewSeek => seeks.preview_seek_local,
        DeleteSubscriber => subscriptions.delete_local,
        ResumeSubscriber => subscriptions.resume_local,
        UpdateSubscriber => subscriptions.update_local,
        QueueStatus => status.queue_local,
        SubscriberStatus => status.subscriber_local,
        ClusterStatus => status.cluster_local,
        AddDeadLetter => messages.add_dead_letter,
        FindDeadLetters => messages.find_dead_letters,
        Redeliver => messages.redeliver,
        OfferLetters => messages.offer_letters,
    }
    Box::pin(ready(Reply::UnknownMethod))
}

fn split_origin(method: &[u8]) -> (Origin, &[u8]) {
    method.strip_prefix(b"owner:").map_or((Origin::Client, method), |method| (Origin::Broker, method))
}

fn is<M: Method>(method: &[u8]) -> bool {
    method == M::NAME.as_bytes()
        || (M::ACCEPTS_FILTER && method.strip_suffix(rpc::FILTERED.as_bytes()) == Some(M::NAME.as_bytes()))
}
