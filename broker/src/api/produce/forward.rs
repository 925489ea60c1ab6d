//! A put on its way to another broker.

use bytes::Bytes;
use hqueue_protocol::generated::{TErrorCode, TErrorReason, TPublishResult, TPutResult};
use hqueue_protocol::key::is_invented;
use hqueue_protocol::limits::MAX_REQUEST_BYTES;
use hqueue_protocol::rpc::{Method, Publish, PublishNamed, PutMessage, PutMessagesForIds};
use hqueue_protocol::stored::{PREFIX_LEN, PublishOptions, PutBatch};
use hqueue_protocol::wire::binary::Binary;
use hqueue_protocol::wire::{Encode, Kind, Protocol};

use crate::peer::{Peer, PeerError};
use crate::refusal::Refusal;

/// The size of a call's header without the method name.
const CALL_HEADER_BYTES: usize = 12;

/// A put in Thrift's binary encoding, which can be forwarded as it is.
#[derive(Clone, Debug)]
pub struct EncodedPut {
    pub owner_method: &'static str,
    pub args: Bytes,
}

impl EncodedPut {
    /// The arguments of a client's `publish`, unless a plain put does the same, which an older owner can serve too.
    pub fn of_publish(args: &Bytes, options: &PublishOptions) -> Option<Self> {
        // An older owner would select another partition by an invented key.
        let has_invented_key = options.key.as_deref().is_some_and(is_invented);
        (needs_publish(options) && !has_invented_key).then(|| Self { owner_method: Publish::AT_OWNER, args: args.clone() })
    }

    /// Uses `publish` only if the options need it, so that an older owner serves everything else.
    pub fn new(queue: &[u8], partition: Option<i16>, batch: &PutBatch, options: &PublishOptions) -> Result<Self, Refusal> {
        let mut args = Vec::with_capacity(batch.byte_len() + 512);
        let count = u32::try_from(batch.count()).unwrap_or(u32::MAX);
        let (owner_method, end): (_, &[u8]) = if needs_publish(options) {
            options.write_head(&mut args, queue, partition, count);
            (if options.naming.is_some() { PublishNamed::AT_OWNER } else { Publish::AT_OWNER }, &[0, 0])
        } else {
            Binary::write_field(&mut args, Kind::String, 1, 0);
            Binary::write_string(&mut args, queue);
            Binary::write_field(&mut args, Kind::I16, 2, 1);
            Binary::write_number(&mut args, Kind::I16, partition.unwrap_or(-1).into());
            Binary::write_field(&mut args, Kind::List, 3, 2);
            Binary::write_list(&mut args, Kind::Struct, count);
            (PutMessagesForIds::AT_OWNER, &[0])
        };
        write_messages(&mut args, batch)?;
        args.extend_from_slice(end);
        Ok(Self { owner_method, args: args.into() })
    }

    pub async fn send(self, peer: &Peer) -> Result<TPublishResult, PeerError> {
        let Self { owner_method, args } = self;
        let size = CALL_HEADER_BYTES + owner_method.len() + args.len();
        if size > MAX_REQUEST_BYTES {
            let message = format!("the put has {size} bytes when forwarded to its owner; the limit is {MAX_REQUEST_BYTES}");
            return Err(Refusal::new(TErrorCode::TOO_LARGE, message).into());
        }
        let reply = peer.call_encoded_if_supported(owner_method, args).await?.ok_or_else(owner_too_old)?;
        let widen = |put: TPutResult| TPublishResult::new(put.partition_i_d, put.ids, false, None, None, None, None, None);
        let result = if [Publish::AT_OWNER, PublishNamed::AT_OWNER].contains(&owner_method) {
            Publish::decode_result(Protocol::Binary, &reply)
        } else if owner_method == PutMessagesForIds::AT_OWNER {
            PutMessagesForIds::decode_result(Protocol::Binary, &reply).map(|result| result.map(widen))
        } else {
            PutMessage::decode_result(Protocol::Binary, &reply).map(|result| result.map(|()| widen(TPutResult::default())))
        };
        Ok(result.map_err(Refusal::failed)?.map_err(Refusal::from)?)
    }
}

/// Writes the messages without their blank ids and partitions.
pub fn write_messages(out: &mut Vec<u8>, batch: &PutBatch) -> Result<(), Refusal> {
    for message in batch.messages() {
        out.extend_from_slice(message.map_err(Refusal::failed)?.raw.get(PREFIX_LEN..).unwrap_or_default());
    }
    Ok(())
}

pub const fn needs_publish(options: &PublishOptions) -> bool {
    options.idempotency_key.is_some() || options.producer_id.is_some() || options.is_delayed()
}

fn owner_too_old() -> Refusal {
    Refusal::new(
        TErrorCode::WRONG_STATE,
        "the partition's owner does not support idempotent or delayed puts of this kind; upgrade that broker",
    )
    .because(TErrorReason::OWNER_TOO_OLD)
}
