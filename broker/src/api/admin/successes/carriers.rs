//! Tells whether a successful call has carried a topic anywhere between its first and its last message.
//!
//! Under key ordering, the ranges of calls overlap and can span a whole backlog. So each part of the log is read once, and the history
//! says which calls have delivered the topic's messages there.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;

use super::topics::read_some;
use crate::catalog::Queue;
use crate::refusal::Refusal;
use crate::subscription::{Attempt, Subscription, Traces, listed_topic};
use crate::time::Moment;

/// The calls of one partition that have carried a topic. The time limit of its search bounds its memory.
pub(super) struct Carriers<'a> {
    queue: &'a Queue,
    subscription: &'a Subscription,
    partition: i16,
    topic: &'a str,
    /// `None` if the subscriber keeps no history.
    traces: Option<Traces<'a>>,
    /// The first and the last id of each range that has been read.
    searched: BTreeMap<MessageId, MessageId>,
    /// The end and the first message of each call that was found there, with a message of the topic.
    calls: BTreeMap<(Moment, MessageId), MessageId>,
}

impl<'a> Carriers<'a> {
    pub(super) fn new(queue: &'a Queue, subscription: &'a Subscription, partition: i16, topic: &'a str) -> Self {
        let calls = &subscription.reporter().calls;
        let journal = queue.history.as_deref().filter(|_| calls.keeps_history());
        let traces = journal.map(|journal| Traces::new(journal, partition, calls.id()));
        Self { queue, subscription, partition, topic, traces, searched: BTreeMap::new(), calls: BTreeMap::new() }
    }

    /// A message of the topic that this call has carried.
    pub(super) async fn find_in(&mut self, attempt: &Attempt) -> Result<Option<MessageId>, Refusal> {
        let mut from = MessageId::from(attempt.first);
        let call = (Moment(attempt.ended_ms), from);
        while !self.calls.contains_key(&call) {
            let Some(unsearched) = self.next_unsearched(from, attempt.last.into()) else { return Ok(None) };
            let start = *unsearched.start();
            let (slices, read_to) = read_some(self.queue, self.partition, unsearched).await?;
            let messages = slices.iter().flat_map(StoredSlice::messages).flatten();
            let mut messages = messages.filter(|message| listed_topic(message.topic) == self.topic);
            if let Some(traces) = &mut self.traces {
                let ids: BTreeSet<_> = messages.map(|message| message.id).collect();
                self.calls.extend(traces.successes_of(&ids).await?);
                self.searched.insert(start, read_to);
            } else {
                // The call is one of the recent ones, which know their gaps.
                let filter = self.subscription.filter();
                if let Some(message) = messages.find(|message| attempt.spans(message.id.into()) && filter.wants(message)) {
                    return Ok(Some(message.id));
                }
            }
            from = read_to.successor();
        }
        Ok(self.calls.get(&call).copied())
    }

    fn next_unsearched(&self, mut from: MessageId, last: MessageId) -> Option<RangeInclusive<MessageId>> {
        while from <= last {
            let Some((_, end)) = self.searched.range(..=from).next_back().filter(|(_, end)| **end >= from) else {
                let next = self.searched.range(from..).next();
                return Some(from..=next.map_or(last, |(start, _)| last.min(start.predecessor())));
            };
            from = end.successor();
        }
        None
    }
}
