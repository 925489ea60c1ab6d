//! Finds pending puts by topic and key. A put's entry has only its first topic, so the messages of some puts have to be read.

use std::collections::BTreeMap;

use hqueue_json::JobSelector;
use hqueue_protocol::stored::StoredSlice;
use hqueue_storage::delayed::{DelayedPut, GROUP_BYTES, GROUP_PUTS, Handle, Schedule};

use super::context::Context;
use crate::refusal::Refusal;

/// The matches of one round can be cancelled in one write.
pub(super) const ROUND_PUTS: usize = GROUP_PUTS;
/// A round ends with the put that reaches this size, so that it takes about as much memory and time as one release.
const ROUND_BYTES: usize = GROUP_BYTES;

/// A put that has selected messages.
#[derive(Debug)]
pub struct Matched {
    pub put: DelayedPut,
    pub matching: usize,
}

/// One step of a search.
#[derive(Debug)]
pub(super) struct Round {
    /// The puts whose entries show that they match.
    pub matched: Vec<Matched>,
    /// The puts whose messages decide, by partition.
    pub unread: BTreeMap<i16, Vec<DelayedPut>>,
    /// The last put of the round, if more may follow.
    pub cursor: Option<Handle>,
}

impl Round {
    /// `puts` is a page of up to [`ROUND_PUTS`].
    pub(super) fn plan(selector: &JobSelector, puts: Vec<DelayedPut>) -> Self {
        let cursor = puts.get(ROUND_PUTS - 1).map(|last| last.handle);
        let mut round = Self { matched: Vec::new(), unread: BTreeMap::new(), cursor };
        let mut bytes = 0;
        for put in puts.into_iter().filter(|put| put.messages > 1 || selector.matches_topic(&put.topic)) {
            if put.messages == 1 && selector.key.is_none() {
                round.matched.push(Matched { put, matching: 1 });
                continue;
            }
            let handle = put.handle;
            bytes += put.bytes as usize;
            round.unread.entry(handle.partition()).or_default().push(put);
            if bytes >= ROUND_BYTES {
                round.cursor = Some(handle);
                break;
            }
        }
        round
    }
}

/// Reads the messages of one partition's puts, and returns the puts that match and are still pending.
pub(super) async fn read_matches(
    context: &Context,
    schedule: &Schedule,
    selector: &JobSelector,
    puts: Vec<DelayedPut>,
) -> Result<Vec<Matched>, Refusal> {
    let bytes = puts.iter().map(|put| put.bytes as usize).sum();
    let _memory = context.memory.reserve(context.queue.as_str(), bytes).await;
    let handles: Vec<_> = puts.iter().map(|put| put.handle).collect();
    let bodies = schedule.read_many(&handles).await?;
    let mut matched = Vec::new();
    for (put, body) in puts.into_iter().zip(bodies) {
        let Some(body) = body else { continue };
        let slice = StoredSlice::from_stored(body).map_err(Refusal::failed)?;
        let mut matching = 0;
        for message in slice.iter().flat_map(StoredSlice::messages) {
            matching += usize::from(selector.matches_message(&message.map_err(Refusal::failed)?));
        }
        if matching > 0 {
            matched.push(Matched { put, matching });
        }
    }
    Ok(matched)
}
