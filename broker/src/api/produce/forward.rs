//! A put on its way to another broker.

use bytes::Bytes;
use hqueue_protocol::generated::{TErrorCode, TPublishResult, TPutResult};
use hqueue_protocol::limits::MAX_REQUEST_BYTES;
use hqueue_protocol::rpc::{Method, Publish, PublishNamed, PutMessage, PutMessagesForIds};
use hqueue_protocol::stored::{PREFIX_LEN, PublishOptions, PutBatch};
use hqueue_protocol::wire::Protocol;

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
    /// Encodes a call of `publish` or `publishNamed`.
    pub fn new(queue: &[u8], partition: Option<i16>, batch: &PutBatch, options: &PublishOptions) -> Result<Self, Refusal> {
        let mut args = Vec::with_capacity(batch.byte_len() + 512);
        let count = u32::try_from(batch.count()).unwrap_or(u32::MAX);
        options.write_head(&mut args, queue, partition, count);
        write_messages(&mut args, batch)?;
        // The ends of the request and of the arguments.
        args.extend_from_slice(&[0, 0]);
        let owner_method = if options.naming.is_some() { PublishNamed::AT_OWNER } else { Publish::AT_OWNER };
        Ok(Self { owner_method, args: args.into() })
    }

    pub async fn send(self, peer: &Peer) -> Result<TPublishResult, PeerError> {
        let Self { owner_method, args } = self;
        let size = CALL_HEADER_BYTES + owner_method.len() + args.len();
        if size > MAX_REQUEST_BYTES {
            let message = format!("the put has {size} bytes when forwarded to its owner; the limit is {MAX_REQUEST_BYTES}");
            return Err(Refusal::new(TErrorCode::TOO_LARGE, message).into());
        }
        let reply = peer.call_encoded(owner_method, args).await?;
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
