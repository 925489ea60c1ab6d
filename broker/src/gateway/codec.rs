//! Decoding of arguments and encoding of results.

use std::future::ready;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hqueue_protocol::generated::{TErrorCode, TPublishResult, TPutResult};
use hqueue_protocol::rpc::{self, Method, RpcError};
use hqueue_protocol::server::{Call, Reply, ReplyFuture};
use hqueue_protocol::stored::{
    Naming, PublishOptions, PublishOutcome, PublishPart, PutError, PutShape, publish_many_result, put_result, queue_of_put,
    read_publish, read_publish_many, read_put,
};
use hqueue_protocol::wire::{Protocol, WireError};

use crate::api::{Caller, EncodedPut, Messages, Producer};
use crate::memory::limit::Limit;
use crate::peer::Origin;
use crate::refusal::Refusal;

/// The result of a successful void method in either protocol: an empty struct.
const VOID_RESULT: Bytes = Bytes::from_static(&[0]);

/// Decodes the arguments, runs `handler` and encodes its result.
pub(super) fn handle<M: Method<Success: 'static>, F>(call: &Call, handler: impl FnOnce(M::Args) -> F) -> ReplyFuture
where
    F: Future<Output = Result<M::Success, Refusal>> + Send + 'static,
{
    let started = M::decode_args(call.protocol, &call.args).map(|args| handler(args).boxed());
    reply(call.protocol, started, success::<M> as fn(_, _) -> _)
}

/// Takes a boxed future, so that methods with the same result share its code.
fn reply<T: 'static>(
    protocol: Protocol,
    started: Result<BoxFuture<'static, Result<T, Refusal>>, RpcError>,
    encode: impl FnOnce(Protocol, T) -> Reply + Send + 'static,
) -> ReplyFuture {
    match started {
        Ok(handled) => Box::pin(handled.map(move |result| match result {
            Ok(value) => encode(protocol, value),
            Err(refusal) => failure(protocol, refusal),
        })),
        Err(error) => Box::pin(ready(Reply::BadArguments(error.to_string()))),
    }
}

/// Like [`handle`], for a method that returns messages. In the binary protocol they are neither copied nor decoded.
pub(super) fn messages<M: Method, T: 'static, F>(
    call: &Call,
    handler: impl FnOnce(M::Args) -> F,
    encode: fn(Protocol, T) -> Result<Vec<Bytes>, WireError>,
) -> ReplyFuture
where
    F: Future<Output = Result<Messages<T>, Refusal>> + Send + 'static,
{
    let started = M::decode_args(call.protocol, &call.args).map(|args| handler(args).boxed());
    reply(call.protocol, started, move |protocol, messages| match messages {
        Messages::Local(found) => encode(protocol, found)
            .map_or_else(|error| Reply::Failed(format!("stored messages cannot be read: {error}")), Reply::Result),
        Messages::Relayed(body) if protocol == Protocol::Binary => Reply::Result(vec![body]),
        Messages::Relayed(body) => match M::decode_result(Protocol::Binary, &body) {
            Ok(result) => Reply::Result(vec![M::encode_result(protocol, &result).into()]),
            Err(error) => Reply::Failed(format!("another broker's reply cannot be read: {error}")),
        },
    })
}

/// Handles all five put methods. The messages are copied once, from the request into the batch.
pub(super) fn put(
    producer: &Producer,
    caller: &Caller,
    method: &[u8],
    call: &Call,
    shape: PutShape,
    max_message_bytes: usize,
) -> ReplyFuture {
    let protocol = call.protocol;
    let request = match read_put(protocol, &call.args, shape, max_message_bytes) {
        Ok(request) => request,
        Err(error) => return reject_put(producer, caller, call, &error),
    };
    let context = match caller.authorize_put(request.queue) {
        Ok(context) => context,
        Err(refusal) => return Box::pin(ready(failure(protocol, refusal))),
    };
    let wants_ids = method == rpc::PutMessagesForIds::NAME.as_bytes();
    // Only `putMessagesForIds` reads a negative partition as "any".
    let partition = request.partition.filter(|partition| !wants_ids || *partition >= 0);
    let part = PublishPart::new(partition, PublishOptions::default(), Ok(request.batch));
    let owner_method = match shape {
        PutShape::Message => rpc::PutMessage::AT_OWNER,
        PutShape::List => rpc::PutMessages::AT_OWNER,
        PutShape::PartitionAndMessage => rpc::PutMessageWithPid::AT_OWNER,
        PutShape::PartitionAndList if wants_ids => rpc::PutMessagesForIds::AT_OWNER,
        PutShape::PartitionAndList => rpc::PutMessagesWithPid::AT_OWNER,
    };
    let encoded = (protocol == Protocol::Binary).then(|| EncodedPut { owner_method, args: call.args.clone() });
    Box::pin(producer.publish(context, request.queue, part, encoded).map(move |result| match result {
        Ok(receipt) if wants_ids => {
            let TPutResult { partition_i_d, ids } = receipt.into();
            put_success(protocol, &TPublishResult::new(partition_i_d, ids, None, None, None, None, None, None))
        }
        Ok(_) => Reply::Result(vec![VOID_RESULT]),
        Err(refusal) => failure(protocol, refusal),
    }))
}

pub(super) fn publish(producer: &Producer, caller: &Caller, call: &Call, max_message_bytes: usize) -> ReplyFuture {
    let protocol = call.protocol;
    let (request, options) = match read_publish(protocol, &call.args, max_message_bytes) {
        Ok(request) => request,
        Err(error) => return reject_put(producer, caller, call, &error),
    };
    let context = match caller.authorize_put(request.queue) {
        Ok(context) => context,
        Err(refusal) => return Box::pin(ready(failure(protocol, refusal))),
    };
    let encoded =
        (protocol == Protocol::Binary).then(|| EncodedPut { owner_method: rpc::Publish::AT_OWNER, args: call.args.clone() });
    let part = PublishPart::new(request.partition, options, Ok(request.batch));
    Box::pin(producer.publish(context, request.queue, part, encoded).map(move |result| match result {
        Ok(receipt) => put_success(protocol, &receipt.into()),
        Err(refusal) => failure(protocol, refusal),
    }))
}

pub(super) fn publish_named(producer: &Producer, caller: &Caller, call: &Call, max_message_bytes: usize) -> ReplyFuture {
    let protocol = call.protocol;
    let (request, mut options) = match read_publish(protocol, &call.args, max_message_bytes) {
        Ok(request) => request,
        Err(error) => return reject_put(producer, caller, call, &error),
    };
    let read = |context| Ok((context, Naming::read(protocol, &call.args).map_err(Refusal::invalid)?));
    let (context, naming) = match caller.authorize_put(request.queue).and_then(read) {
        Ok(read) => read,
        Err(refusal) => return Box::pin(ready(failure(protocol, refusal))),
    };
    set_naming(&mut options, naming, context.origin);
    let part = PublishPart::new(request.partition, options, Ok(request.batch));
    Box::pin(producer.publish(context, request.queue, part, None).map(move |result| match result {
        Ok(receipt) => put_success(protocol, &receipt.into()),
        Err(refusal) => failure(protocol, refusal),
    }))
}

pub(super) fn publish_many(producer: &Producer, caller: &Caller, call: &Call, max_message_bytes: usize) -> ReplyFuture {
    let protocol = call.protocol;
    let (queue, parts) = match read_publish_many(protocol, &call.args, max_message_bytes) {
        Ok(request) => request,
        Err(error) => return reject_put(producer, caller, call, &error),
    };
    let context = match caller.authorize_put(queue) {
        Ok(context) => context,
        Err(refusal) => return Box::pin(ready(failure(protocol, refusal))),
    };
    Box::pin(producer.publish_many(context, queue, parts).map(move |result| many_reply(protocol, result)))
}

pub(super) fn publish_named_many(producer: &Producer, caller: &Caller, call: &Call, max_message_bytes: usize) -> ReplyFuture {
    let protocol = call.protocol;
    let (queue, mut parts) = match read_publish_many(protocol, &call.args, max_message_bytes) {
        Ok(request) => request,
        Err(error) => return reject_put(producer, caller, call, &error),
    };
    let context = match caller.authorize_put(queue) {
        Ok(context) => context,
        Err(refusal) => return Box::pin(ready(failure(protocol, refusal))),
    };
    if let Err(refusal) = read_namings(call, &mut parts, context.origin) {
        producer.count_rejected(context, queue);
        return Box::pin(ready(failure(protocol, refusal)));
    }
    Box::pin(producer.publish_many(context, queue, parts).map(move |result| many_reply(protocol, result)))
}

fn read_namings(call: &Call, parts: &mut [PublishPart], origin: Origin) -> Result<(), Refusal> {
    let namings = Naming::read_many(call.protocol, &call.args).map_err(Refusal::invalid)?;
    if namings.len() != parts.len() {
        return Err(Refusal::invalid("the lists of requests and of namings must have the same length"));
    }
    for (part, naming) in parts.iter_mut().zip(namings) {
        set_naming(&mut part.options, naming, origin);
        part.options.ordered_by_key = true;
    }
    Ok(())
}

fn set_naming(options: &mut PublishOptions, mut naming: Naming, origin: Origin) {
    // With a count, a client could choose the partition and so have a name pending twice.
    naming.partitions.take_if(|_| origin == Origin::Client);
    options.naming = Some(Box::new(naming));
}

fn many_reply(protocol: Protocol, result: Result<Vec<PublishOutcome>, Refusal>) -> Reply {
    match result {
        Ok(outcomes) => Reply::Result(vec![publish_many_result(protocol, &outcomes).into()]),
        Err(refusal) => failure(protocol, refusal),
    }
}

fn put_success(protocol: Protocol, result: &TPublishResult) -> Reply {
    Reply::Result(vec![put_result(protocol, result).into()])
}

fn reject_put(producer: &Producer, caller: &Caller, call: &Call, error: &PutError) -> ReplyFuture {
    if error.is_malformed() {
        return Box::pin(ready(Reply::BadArguments(error.to_string())));
    }
    let queue = queue_of_put(call.protocol, &call.args).unwrap_or_default();
    let denial = caller.authorize_put(queue).map(|context| producer.count_rejected(context, queue)).err();
    let refusal = match denial.unwrap_or_else(|| Refusal::new(error.code(), error)) {
        refusal if refusal.code == TErrorCode::TOO_LARGE => Limit::RequestSize.reject(Some(call.peer), refusal),
        refusal => refusal,
    };
    Box::pin(ready(failure(call.protocol, refusal)))
}

fn success<M: Method>(protocol: Protocol, value: M::Success) -> Reply {
    Reply::Result(vec![M::encode_result(protocol, &Ok(value)).into()])
}

/// Every method declares the same exception in the same field, so one encoding serves all.
pub(super) fn failure(protocol: Protocol, refusal: Refusal) -> Reply {
    Reply::Result(vec![rpc::PutMessage::encode_result(protocol, &Err(refusal.into())).into()])
}
