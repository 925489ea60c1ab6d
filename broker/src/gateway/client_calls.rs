//! Passes a client's call to the handler that `api::calls` names. The caller checks it against its rule.

use std::future::ready;
use std::sync::Arc;

use hqueue_protocol::server::{Call, Reply, ReplyFuture};
use hqueue_protocol::{rpc, stored};

use super::{codec, is, owner_calls};
use crate::api::{Api, Caller, client_calls};
use crate::peer::Origin;

macro_rules! handlers {
    (@is_routed routed $(, filtered)?) => { true };
    (@is_routed $(filtered)?) => { false };
    (@row $inputs:tt $name:ident [$($flag:ident),*]) => {};
    (@row ($api:ident, $caller:ident, $method:ident, $call:ident) $name:ident [$($flag:ident),*] $service:ident.$handler:ident) => {
        if is::<rpc::$name>($method) && (handlers!(@is_routed $($flag),*) || $caller.origin() == Origin::Client) {
            let handler = move |args| async move { $caller.run(args, |context, args| $api.$service().$handler(context, args)).await };
            return codec::handle::<rpc::$name, _>($call, handler);
        }
    };
    ($(
        $name:ident($args:tt: $ty:ident) $(-> $service:ident.$handler:ident)? $([$($flag:ident),*])?
            => $rule:expr $(, audit $details:expr)? $(=> named $audit_name:expr)?;
    )*) => {
        fn from_table(api: Arc<Api>, caller: Caller, method: &[u8], call: &Call) -> ReplyFuture {
            $(handlers!(@row (api, caller, method, call) $name [$($($flag),*)?] $($service.$handler)?);)*
            unlisted(api, &caller, method, call)
        }
    };
}

client_calls!(handlers);

/// A broker that forwards a call may use the methods that return stored messages, and those that the table marks as routed.
pub(super) fn dispatch(api: Arc<Api>, caller: Caller, method: &[u8], call: &Call) -> ReplyFuture {
    if is::<rpc::Fetch>(method) {
        let interrupt = call.hurry.clone();
        let handler =
            move |args| async move { caller.run(args, |context, args| api.reader().fetch(context, args, &interrupt)).await };
        return codec::messages::<rpc::Fetch, _, _>(call, handler, |protocol, found| found.encode(protocol));
    }
    if is::<rpc::AwaitJob>(method) {
        let hurry = call.hurry.clone();
        let handler =
            move |args| async move { caller.run(args, |context, args| api.job_waits().wait(context, args, &hurry)).await };
        return codec::handle::<rpc::AwaitJob, _>(call, handler);
    }
    if is::<rpc::MessageScannerGet>(method) {
        let handler = move |args| async move { caller.run(args, |context, args| api.scanners().next(context, args)).await };
        return codec::messages::<rpc::MessageScannerGet, _, _>(call, handler, |p, s| stored::scanner_get_result(p, s.first()));
    }
    if is::<rpc::MessageScannerGetList>(method) {
        let handler = move |args| async move { caller.run(args, |context, args| api.scanners().next_batch(context, args)).await };
        return codec::messages::<rpc::MessageScannerGetList, _, _>(call, handler, |p, s| stored::scanner_list_result(p, &s));
    }
    if is::<rpc::ApplyDefinition>(method) && caller.origin() == Origin::Client {
        let handler = move |args| async move { api.definitions().apply_json(&caller, args).await };
        return codec::handle::<rpc::ApplyDefinition, _>(call, handler);
    }
    from_table(api, caller, method, call)
}

fn unlisted(api: Arc<Api>, caller: &Caller, method: &[u8], call: &Call) -> ReplyFuture {
    match caller.origin() {
        Origin::Client => Box::pin(ready(Reply::UnknownMethod)),
        Origin::Broker => match caller.authorize_broker(method) {
            Ok(context) => owner_calls::dispatch(api, context, method, call),
            Err(refusal) => Box::pin(ready(codec::failure(call.protocol, refusal))),
        },
    }
}
