//! Finds out which requests of an interrupted batch are stored. Unlike deduplication, this works for as long as the messages exist.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use futures_util::FutureExt;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::rpc::ListDelayedArgs;
use hqueue_storage::delayed::Handle;

use super::message::STAMP_HEADER;
use super::request::Request;
use super::target::Target;
use crate::peer::calls::ReadDelayed;
use crate::refusal::Refusal;
use crate::time::Moment;

const FETCH_MESSAGES: i32 = 500;
const LIST_PUTS: u8 = 200;
/// How far another broker's clock may be ahead.
const CLOCK_SKEW_MS: i64 = 60_000;

/// The stamps that have not been found, by partition.
type Missing = BTreeMap<i16, HashSet<Vec<u8>>>;

/// Splits the requests into the stored and the missing ones, and moves `positions` past what was searched.
pub async fn split_stored(
    target: &Target<'_>,
    positions: &mut BTreeMap<i16, MessageId>,
    requests: Vec<Request>,
) -> Result<(Vec<Request>, Vec<Request>), Refusal> {
    let (mut missing, mut due) = (Missing::new(), BTreeSet::new());
    for request in &requests {
        missing.entry(request.partition).or_default().insert(request.stamp.clone());
        due.extend(request.options.deliver_at_ms);
    }
    // In this order, a put that is being released cannot escape both searches.
    search_delayed(target, &due, &mut missing).await?;
    let mut searched = Vec::new();
    for (partition, stamps) in &mut missing {
        let from = positions.get(partition).copied().unwrap_or(MessageId::MIN);
        searched.push((*partition, search_partition(target, *partition, from, stamps).await?));
    }
    positions.extend(searched);
    Ok(requests.into_iter().partition(|request| !missing.get(&request.partition).is_some_and(|all| all.contains(&request.stamp))))
}

async fn search_partition(
    target: &Target<'_>,
    partition: i16,
    mut from: MessageId,
    missing: &mut HashSet<Vec<u8>>,
) -> Result<MessageId, Refusal> {
    let end = target.end(partition).await?;
    while from < end && !missing.is_empty() {
        let (messages, next) = target.fetch(partition, from.to_string(), FETCH_MESSAGES).await?;
        for stamp in messages.iter().filter_map(|message| message.headers.as_ref()?.get(STAMP_HEADER)) {
            missing.remove(stamp);
        }
        if next <= from {
            break;
        }
        from = next;
        tokio::task::yield_now().await;
    }
    Ok(from)
}

/// A pending put is listed at its due time or, if it was overdue when it was stored, at that moment.
async fn search_delayed(target: &Target<'_>, due: &BTreeSet<i64>, missing: &mut Missing) -> Result<(), Refusal> {
    let Some(first_ms) = due.first() else { return Ok(()) };
    let (mut after_handle, now_ms) = (Handle::last_before(*first_ms).to_string(), Moment::now().0 + CLOCK_SKEW_MS);
    let is_candidate = |handle: &Handle| handle.due_ms() <= now_ms || due.contains(&handle.due_ms());
    loop {
        let args = ListDelayedArgs { queue_name: target.queue.wire_name(), after_handle, limit: LIST_PUTS.into() };
        let page = target.api.delayed().list(target.context, args).boxed().await?;
        let handles: Vec<Handle> = page.into_iter().filter_map(|put| put.handle?.parse().ok()).collect();
        for handle in &handles {
            if let Some(stamps) = missing.get_mut(&handle.partition())
                && !stamps.is_empty()
                && is_candidate(handle)
                && let Some(stamp) = stamp_of(target, *handle).await?
            {
                stamps.remove(&stamp);
            }
        }
        let Some(last) = handles.get(usize::from(LIST_PUTS) - 1) else { return Ok(()) };
        after_handle = match due.range(last.due_ms()..).next() {
            _ if is_candidate(last) => last.to_string(),
            Some(next_ms) => Handle::last_before(*next_ms).to_string(),
            None => return Ok(()),
        };
    }
}

async fn stamp_of(target: &Target<'_>, handle: Handle) -> Result<Option<Vec<u8>>, Refusal> {
    let question = ReadDelayed { queue: target.queue.name.to_string(), handle: handle.to_string(), limit: 1, skip: 0 };
    match target.api.delayed().read(target.context, question).boxed().await {
        Ok(put) => Ok(put.decode()?.messages().find_map(|message| message.ok()?.header(STAMP_HEADER)).map(<[u8]>::to_vec)),
        Err(refusal) if refusal.is_not_found() => Ok(None),
        Err(refusal) => Err(refusal),
    }
}
