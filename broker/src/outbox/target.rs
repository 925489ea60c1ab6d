//! The queue that a batch is put into.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use hqueue_protocol::generated::{TErrorCode, TFetch, TMessage};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::key::partition_of_key;
use hqueue_protocol::position::Position;
use hqueue_protocol::rpc::FetchArgs;
use hqueue_protocol::stored::PublishPart;

use super::message::Message;
use super::request::Request;
use crate::api::{Api, Caller, Context, RequestContext};
use crate::catalog::Queue;
use crate::peer::{Access, Route};
use crate::refusal::Refusal;
use crate::wire::read_id;

const MAX_BATCH_BYTES: u64 = 1 << 20;
/// What the header `hq-delayed` adds to a pending message: two lengths, its name, a handle and an index.
const DELAYED_HEADER_BYTES: usize = 8 + 10 + 32 + 2;
const CONCURRENT_FETCHES: usize = 16;

pub enum Outcome {
    Stored,
    /// The request may have been stored, and must be repeated unchanged.
    Unknown(Refusal),
    /// The delayed row is not stored, because the queue has too many pending messages.
    NoRoom(Refusal),
    /// The request is not stored, and repeating it cannot help.
    Rejected(Refusal),
}

pub struct Target<'a> {
    pub api: &'a Api,
    pub context: RequestContext,
    pub queue: Arc<Queue>,
    broker: &'a Context,
}

impl<'a> Target<'a> {
    pub async fn open(api: &'a Api, broker: &'a Context, caller: &Caller, name: &str) -> Result<Self, Refusal> {
        let context = caller.authorize_put(name.as_bytes())?;
        // `find` would ask the metadata store at every retry.
        if !broker.registry.contains(name) {
            return Err(Refusal::no_queue(name));
        }
        let queue = broker.registry.find(name.as_bytes()).await?;
        queue.check_enabled()?;
        Ok(Self { api, context, queue, broker })
    }

    /// A batch must fit into the share of the queue's size limit that the owner of a single partition has.
    pub fn batch_bytes(&self) -> usize {
        let share = self.queue.max_bytes().unwrap_or(u64::MAX) / u64::from(self.queue.partitions().unsigned_abs().max(1));
        usize::try_from((share / 2).min(MAX_BATCH_BYTES)).unwrap_or(0)
    }

    /// Chooses each row's partition. Rows without a key avoid offline partitions.
    pub fn place(&self, messages: &[Message]) -> BTreeMap<i64, i16> {
        let count = self.queue.partitions();
        let is_online =
            |p: &i16| matches!(self.broker.router.route(&self.queue, *p, Access::Write), Route::Local | Route::Remote(_));
        let first = fastrand::i16(0..count.max(1));
        let keyless = messages.iter().filter(|message| message.partition_key().is_none()).count();
        let online: Vec<_> = (first..count).chain(0..first).filter(is_online).take(keyless).collect();
        let mut turns = online.into_iter().cycle();
        let mut choose = |key: Option<&[u8]>| match key {
            Some(key) => partition_of_key(key, count.unsigned_abs()),
            None => turns.next().unwrap_or(first),
        };
        messages.iter().map(|message| (message.row.id, choose(message.partition_key()))).collect()
    }

    pub async fn ends(&self, partitions: BTreeSet<i16>) -> Result<BTreeMap<i16, MessageId>, Refusal> {
        let ends = stream::iter(partitions).map(|p| async move { self.end(p).await.map(|end| (p, end)) });
        ends.buffer_unordered(CONCURRENT_FETCHES).try_collect().await
    }

    /// The lowest id that the partition's next message can have.
    pub async fn end(&self, partition: i16) -> Result<MessageId, Refusal> {
        if self.queue.owns(partition) {
            return Ok(self.queue.checkpoint_at(partition, &Position::Latest)?.successor());
        }
        Ok(self.fetch(partition, "latest".to_owned(), 1).await?.1)
    }

    /// Returns messages, and the position after them.
    pub async fn fetch(&self, partition: i16, position: String, count: i32) -> Result<(Vec<TMessage>, MessageId), Refusal> {
        let what = TFetch { position: Some(position), max_messages: Some(count), wait_ms: Some(0), ..TFetch::default() };
        let args = FetchArgs { queue_name: self.queue.wire_name(), partition, what };
        let fetched = self.api.reader().fetch_decoded(self.context, args).boxed().await?;
        Ok((fetched.messages.unwrap_or_default(), read_id(&fetched.next_i_d.unwrap_or_default())?))
    }

    /// Returns the ids of the request's rows with its outcome.
    pub async fn put(&self, request: Request) -> (Vec<i64>, Outcome) {
        let Request { partition, ids, batch, options, .. } = request;
        let is_delayed = options.is_delayed();
        let bytes = batch.byte_len() + if is_delayed { DELAYED_HEADER_BYTES } else { 0 };
        let never_fits = match ids.len() {
            1 => self.limit_of_owner(partition).is_some_and(|limit| bytes as u64 > limit),
            // The limit was lowered after the claim.
            _ => bytes > 2 * self.batch_bytes(),
        };
        let part = PublishPart::new(Some(partition), options, Ok(batch));
        let outcome = match self.api.producer().publish(self.context, self.queue.name.as_str().as_bytes(), part, None).await {
            Ok(_) => Outcome::Stored,
            Err(refusal) => match refusal.code {
                TErrorCode::INVALID | TErrorCode::TOO_LARGE => Outcome::Rejected(refusal),
                TErrorCode::NO_SPACE if never_fits => Outcome::Rejected(refusal),
                TErrorCode::NO_SPACE if is_delayed => Outcome::NoRoom(refusal),
                _ => Outcome::Unknown(refusal),
            },
        };
        (ids, outcome)
    }

    /// In a cluster, each broker has a share of the queue's size limit, in proportion to its partitions.
    fn limit_of_owner(&self, partition: i16) -> Option<u64> {
        let (limit, partitions) = (self.queue.max_bytes()?, self.queue.partitions());
        let assignment = self.queue.assignment().filter(|assignment| assignment.is_complete(partitions));
        let owned = assignment.as_ref().and_then(|all| Some(all.partitions_of(all.broker_of(partition)?).count() as u64));
        Some(owned.map_or(limit, |owned| limit.saturating_mul(owned) / u64::from(partitions.unsigned_abs().max(1))))
    }
}
