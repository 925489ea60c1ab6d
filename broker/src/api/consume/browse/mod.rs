//! Pages through the messages of a queue, merged by id, without keeping state between pages.
//!
//! Each broker searches its own partitions and says how far it got. The merged page ends where the first of them stopped.

mod cursor;
mod page;
mod search;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::filter::Filter;
use hqueue_protocol::generated::TMessage;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::position::Position;
use hqueue_protocol::stored::StoredSlice;
use thrift::protocol::{TBinaryInputProtocol, TSerializable};
use tokio::sync::Semaphore;

use self::cursor::Positions;
use self::page::Page;
use self::search::Summary;
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::api::subscribers::filters;
use crate::api::subscribers::positions::check_partitions;
use crate::catalog::Queue;
use crate::memory::{ReplyBudget, Tenant};
use crate::peer::calls::{Search, SearchMessages, Span};
use crate::peer::{Access, JsonArgs, Origin, Route};
use crate::refusal::Refusal;
use crate::time::Moment;

/// Bounds the work of a page and the length of its cursor.
const MAX_PARTITIONS: usize = 1024;
const CONCURRENT_PAGES: usize = 8;
const PEER_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub struct BrowseQuery {
    pub queue: String,
    /// Empty means all, as for `topics`.
    pub partitions: Vec<i16>,
    pub topics: Vec<Vec<u8>>,
    /// Topic prefixes and headers.
    pub filter: Filter,
    pub key: Option<Vec<u8>>,
    /// Text in the value or a header.
    pub contains: Option<String>,
    pub from: Option<Position>,
    /// Exclusive.
    pub to: Option<Position>,
    pub newest_first: bool,
    pub limit: usize,
    pub cursor: Option<String>,
}

#[derive(Debug, Default)]
pub struct Browsed {
    pub messages: Vec<TMessage>,
    pub cursor: String,
    pub more: bool,
    /// An oldest-first cursor at the current end of each partition.
    pub tail_cursor: String,
    /// Partitions that were not searched, whose positions the cursor keeps, and damaged messages that were skipped.
    pub warnings: Vec<String>,
}

#[derive(Debug)]
pub struct Browser {
    broker: Arc<Context>,
    budget: Arc<ReplyBudget>,
    pages: Semaphore,
}

impl Browser {
    pub fn new(broker: Arc<Context>, budget: Arc<ReplyBudget>) -> Self {
        Self { budget, pages: Semaphore::new(CONCURRENT_PAGES), broker }
    }

    /// Returns one page. Fails if none of the partitions can be searched.
    pub async fn browse(&self, _: RequestContext, query: BrowseQuery) -> Result<Browsed, Refusal> {
        let (queue, now) = (self.broker.registry.find(query.queue.as_bytes()).await?, Moment::now());
        let spans = spans(&queue, &query, now)?;
        let Filter { topic_prefixes, headers, .. } = filters::of_read(query.filter.to_wire())?;
        let BrowseQuery { queue: name, topics, key, contains, limit, newest_first, .. } = query;
        let search = Search { queue: name, spans, topics, topic_prefixes, headers, key, contains, limit, newest_first };
        // An invalid search is refused before any owner is asked.
        search.filter(&queue)?;
        let _permit = self.pages.acquire().await;
        let (mut page, mut ends, mut errors) = (Page::new(limit, newest_first), Positions::new(), Vec::new());
        let mut damage = Vec::new();
        for result in self.search_owners(&queue, &search).await {
            let Ok((summary, messages)) = result.map_err(|error| errors.push(error)) else { continue };
            summary.boundary.into_iter().for_each(|boundary| page.cut(boundary));
            summary.keys.into_iter().zip(messages).for_each(|(key, message)| page.insert(key, &message));
            ends.extend(summary.ends.iter().map(|end| (end.partition, end.id)));
            damage.extend(summary.damage);
        }
        if let Some(error) = errors.pop_if(|_| ends.is_empty()) {
            return Err(error);
        }
        let (mut next, mut tail) = (Positions::new(), Positions::new());
        for Span { partition, from, to } in search.spans {
            let end = ends.get(&partition).copied();
            let latest = end.unwrap_or(MessageId::new(now.0, 0));
            let covered = end.map(|end| page.clip(partition, from..to.min(end)));
            let position = match covered {
                _ if newest_first => covered.map_or(to, |ids| ids.start.min(ids.end)),
                _ if from == MessageId::MAX => latest,
                Some(ids) => ids.end.max(from),
                None => from,
            };
            next.insert(partition, position);
            tail.insert(partition, latest);
        }
        let damaged: BTreeSet<i16> = damage.into_iter().filter(|key| page.covers(*key)).map(|key| key.partition).collect();
        let damaged =
            damaged.iter().map(|partition| format!("partition {partition} has damaged messages, which this page omits"));
        let more = page.boundary().is_some();
        let mut messages = Vec::new();
        for (_, raw) in page.into_messages() {
            messages.push(TMessage::read_from_in_protocol(&mut TBinaryInputProtocol::new(&*raw, true)).map_err(Refusal::failed)?);
        }
        Ok(Browsed {
            more,
            messages,
            cursor: cursor::encode(&next, newest_first),
            tail_cursor: cursor::encode(&tail, false),
            warnings: errors.into_iter().map(|error| error.message).chain(damaged).collect(),
        })
    }

    pub async fn search_local(&self, context: RequestContext, search: Search) -> Result<Vec<Vec<u8>>, Refusal> {
        let queue = self.broker.registry.find(search.queue.as_bytes()).await?;
        for span in &search.spans {
            self.broker.router.owner(context.origin, &queue, span.partition, Access::Read).await?;
        }
        let (summary, mut reply) = self.search_at(None, &queue, search).await?;
        reply.push(serde_json::to_vec(&summary).map_err(Refusal::failed)?);
        Ok(reply)
    }

    /// Searches this broker's partitions for about `time`. Returns the messages in the order of the search, and the id and partition at
    /// which it has stopped. That place has been searched only if the search is newest first.
    pub async fn search_owned(
        &self,
        queue: &Queue,
        search: &Search,
        time: Duration,
    ) -> Result<(Vec<StoredSlice>, Option<(MessageId, i16)>), Refusal> {
        let _memory = self.budget.reserve(Origin::Client, Tenant::anonymous(None, search.queue.as_bytes())).await?;
        let (summary, messages) = search.run(queue, &self.broker.dead_letters, time).await?;
        let slices = messages.into_iter().filter_map(|raw| StoredSlice::from_stored(raw.into()).ok().flatten());
        Ok((slices.collect(), summary.boundary.map(|boundary| (boundary.id, boundary.partition))))
    }

    /// One result for each broker, and an error for each offline partition.
    async fn search_owners(&self, queue: &Queue, search: &Search) -> Vec<Result<(Summary, Vec<Vec<u8>>), Refusal>> {
        let (mut by_owner, mut results) = (BTreeMap::<_, Vec<Span>>::new(), Vec::new());
        for &span in &search.spans {
            match self.broker.router.route(queue, span.partition, Access::Read) {
                Route::Local => by_owner.entry(None).or_default().push(span),
                Route::Remote(address) => by_owner.entry(Some(address)).or_default().push(span),
                Route::Pending(reason) | Route::Offline(reason) => results.push(Err(Refusal::offline(reason))),
            }
        }
        let searches =
            by_owner.into_iter().map(|(owner, spans)| self.search_at(owner, queue, Search { spans, ..search.clone() }));
        results.extend(join_all(searches).await);
        results
    }

    async fn search_at(&self, owner: Option<String>, queue: &Queue, search: Search) -> Result<(Summary, Vec<Vec<u8>>), Refusal> {
        let Some(address) = owner else {
            let _memory = self.budget.reserve(Origin::Client, Tenant::anonymous(None, search.queue.as_bytes())).await?;
            return search.run(queue, &self.broker.dead_letters, search::SEARCH_TIME).await;
        };
        let peer = self.broker.router.peer_for(queue, &address)?.within(PEER_TIMEOUT);
        let mut reply = peer.call::<SearchMessages>(&JsonArgs(search)).await?;
        Ok((serde_json::from_slice(&reply.pop().unwrap_or_default()).map_err(Refusal::failed)?, reply))
    }
}

/// What remains to be searched. Only a partition's owner can resolve `latest`, which is `MessageId::MAX` here.
fn spans(queue: &Queue, query: &BrowseQuery, now: Moment) -> Result<Vec<Span>, Refusal> {
    let partitions = queue.partitions_or_all(&check_partitions(queue, Some(query.partitions.clone()))?);
    if partitions.len() > MAX_PARTITIONS {
        return Err(Refusal::invalid(format!("a page can cover at most {MAX_PARTITIONS} partitions: select some of them")));
    }
    let cursor = query.cursor.as_deref().map(|text| cursor::decode(text, query.newest_first)).transpose()?;
    let resolve = |position: Position| if position == Position::Latest { MessageId::MAX } else { position.resolve(now.0, None) };
    // A partition that is missing from the cursor was added later, so all of it comes after `latest`.
    let from = query.from.filter(|from| cursor.is_none() || *from != Position::Latest).map_or(MessageId::MIN, resolve);
    let to = query.to.map_or(MessageId::MAX, resolve);
    let span = |partition| match cursor.as_ref().and_then(|cursor| cursor.get(&partition)) {
        Some(&to) if query.newest_first => Span { partition, from, to },
        Some(&from) => Span { partition, from, to },
        None => Span { partition, from, to },
    };
    Ok(partitions.into_iter().map(span).collect())
}
