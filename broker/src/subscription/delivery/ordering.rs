//! The ordering policy: which pending messages may be sent, and which may share a call.
//!
//! | Ordering    | A message waits for               | Calls in flight per partition |
//! |-------------|-----------------------------------|-------------------------------|
//! | `partition` | every earlier message             | 1                             |
//! | `key`       | earlier messages with its key     | one per connection            |
//! | `none`      | nothing                           | `--calls`                     |

use hqueue_metadata::{Ordering, SubscriptionOptions};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;

use super::event::Capacity;
use super::key_set::{KeySet, split_by_key};
use super::parked::Pool;
use super::pending::Pending;
use super::run::{History, MessageState, Run};

/// While this many runs have failed or wait for others, only a `Probe` reads further.
const MAX_WAITING: u32 = 2000;
/// Under key ordering, this `--max-span`, which is the default and the largest, sets no limit.
const UNLIMITED_SPAN: u32 = 1_000_000;
/// A key that makes progress is worth parking once it has this many messages in the lookahead.
const PARKED_BACKLOG: u64 = 4;
/// Key ordering looks ahead by up to this many full batches to find independent keys.
const KEY_LOOKAHEAD: usize = 4;

#[derive(Clone, Copy, Debug)]
pub struct OrderingPolicy {
    ordering: Ordering,
    max_calls: u32,
    max_span: u64,
    batch_bytes: usize,
    /// Under key ordering, the most messages that are tracked individually, apart from those of parked keys.
    max_lookahead: u32,
    /// How many runs the broker has memory for.
    max_runs: u32,
}

impl OrderingPolicy {
    pub fn new(options: &SubscriptionOptions) -> Self {
        let (max_calls, max_span) = match options.ordering {
            Ordering::Partition => (1, u64::MAX),
            Ordering::Key if options.max_span >= UNLIMITED_SPAN => (u32::MAX, u64::MAX),
            Ordering::Key => (u32::MAX, options.max_span.into()),
            Ordering::None => (options.calls, options.max_span.into()),
        };
        let max_lookahead = MAX_WAITING.max(options.batch_messages.saturating_mul(2)).min(options.max_span);
        let batch_bytes = options.batch_bytes as usize;
        Self { ordering: options.ordering, max_calls, max_span, batch_bytes, max_lookahead, max_runs: u32::MAX }
    }

    pub const fn with_max_runs(self, max_runs: u32) -> Self {
        Self { max_runs, ..self }
    }

    /// Each message may be a run of its own. Parked keys use the same memory, but cannot take all of it.
    fn lookahead(self, pending: &Pending) -> u32 {
        self.max_lookahead.min(left(self.max_runs, pending.parked_runs() as u64).max(self.max_runs.div_ceil(2)))
    }

    pub fn pool(self) -> Pool {
        Pool { runs: self.max_lookahead.min(self.max_runs.div_ceil(4)) as usize, bytes: self.batch_bytes * KEY_LOOKAHEAD }
    }

    /// Whether another call may start beside `calls` others. `untracked`: the keys of one of them are unknown.
    pub fn allows_call(self, calls: u32, untracked: bool) -> bool {
        calls < if untracked && self.ordering != Ordering::None { 1 } else { self.max_calls }
    }

    pub fn is_ordered(self) -> bool {
        self.ordering != Ordering::None
    }

    pub fn is_keyed(self) -> bool {
        self.ordering == Ordering::Key
    }

    pub fn allows_overtaking(self) -> bool {
        self.ordering != Ordering::Partition
    }

    /// How many more messages fit in the span.
    pub fn span_left(self, pending: &Pending) -> u32 {
        u32::try_from(self.max_span.saturating_sub(pending.span())).unwrap_or(u32::MAX)
    }

    /// How many more messages may be read before one is finished.
    pub fn room(self, pending: &Pending) -> u32 {
        let aside = pending.aside().len();
        let waiting = || aside + pending.runs().iter().filter(|run| run.history != History::Clean).count();
        let room = match self.ordering {
            Ordering::Key => left(self.lookahead(pending), pending.unparked_messages() + aside as u64),
            _ if aside + pending.runs().len() >= MAX_WAITING as usize && waiting() >= MAX_WAITING as usize => 0,
            _ => left(self.max_runs, (aside + pending.runs().len()) as u64).saturating_mul(pending.messages_per_run()),
        };
        room.min(self.span_left(pending))
    }

    /// How many more messages a probe may read.
    pub fn probe_room(self, pending: &Pending) -> u32 {
        if !self.allows_overtaking() || !pending.aside().is_empty() {
            return 0;
        }
        left(self.max_runs, pending.runs().len() as u64).min(self.span_left(pending))
    }

    /// Whether a message that has never led a call is free to lead one.
    pub fn has_untried(self, runs: &[Run]) -> bool {
        self.heads(runs).any(|(_, run)| run.trouble.is_none() && !matches!(run.state, MessageState::InFlight(_)))
    }

    /// If the lookahead is so full that `wanted` stops reading, returns how many of its messages make a key worth parking.
    ///
    /// `call_bytes` is the latest capacity, if the bodies are to be checked.
    pub fn backlog_to_park(self, pending: &Pending, call_bytes: Option<usize>) -> Option<u64> {
        let (lookahead, messages) = (self.lookahead(pending), pending.unparked_messages());
        // With a span that is no larger than the lookahead, parking would gain nothing.
        if !self.is_keyed() || self.max_span <= u64::from(lookahead) {
            return None;
        } else if left(lookahead, messages + pending.aside().len() as u64) <= lookahead / 8 {
            return Some(PARKED_BACKLOG);
        }
        let bodies = pending.runs().iter().filter(|run| !run.is_parked).map(Run::loaded_bytes);
        // A few large messages do not show which keys have backlogs, so all their keys are parked.
        (call_bytes? * KEY_LOOKAHEAD <= bodies.sum::<usize>()).then_some(if messages < u64::from(lookahead / 4) {
            1
        } else {
            PARKED_BACKLOG
        })
    }

    /// Splits slices wherever the key changes. Each piece comes with the hash of its key, or 0 if keys do not matter.
    pub fn split(self, slices: Vec<StoredSlice>) -> impl Iterator<Item = (u64, StoredSlice)> {
        let (keyed, plain) = if self.is_keyed() { (split_by_key(slices), Vec::new()) } else { (Vec::new(), slices) };
        keyed.into_iter().chain(plain.into_iter().map(|slice| (0, slice)))
    }

    /// The runs that wait for no other, with their indexes.
    pub fn heads(self, runs: &[Run]) -> impl Iterator<Item = (usize, &Run)> {
        let most = if self.ordering == Ordering::Partition { 1 } else { usize::MAX };
        self.within_span(runs).take(most).filter(move |(_, run)| self.ordering != Ordering::Key || run.is_first_of_key)
    }

    /// The run that has to finish first for a message to be sent. `own` is the message's run, if it has been read.
    pub fn head_for<'a>(self, runs: &'a [Run], own: Option<&'a Run>, key: Option<u64>) -> Option<&'a Run> {
        match self.ordering {
            Ordering::Partition => runs.first(),
            Ordering::Key => own.map(|own| own.key).or(key).and_then(|key| runs.iter().find(|run| run.key == key)),
            Ordering::None => own,
        }
    }

    /// How many messages to read before the next call, which would start with `head`.
    pub fn wanted(self, pending: &Pending, head: Option<&Run>, capacity: Capacity) -> u32 {
        // Each read costs another pass over the lookahead, so key ordering refills it in large steps while it has something to send.
        let room = self.room(pending);
        if self.ordering == Ordering::Key && head.is_some() && room < self.lookahead(pending) / 8 {
            return 0;
        }
        let ready = pending.runs().iter().filter(|run| run.state == MessageState::Ready && !run.is_parked);
        let (messages, bytes) = ready.fold((0, 0), |(messages, bytes), run| (messages + run.count, bytes + run.loaded_bytes()));
        let wanted = match (self.ordering, head) {
            (Ordering::Key, None) => u32::MAX,
            (Ordering::Key, Some(_)) if bytes < capacity.bytes * KEY_LOOKAHEAD => u32::MAX,
            (Ordering::Partition, None) if !pending.runs().is_empty() => 0,
            (_, None) => capacity.messages,
            (_, Some(head)) if head.history == History::Clean && bytes < capacity.bytes / 2 => {
                capacity.messages.saturating_sub(messages)
            }
            (_, Some(_)) => 0,
        };
        wanted.min(room)
    }

    /// The last id worth loading for a call of this many messages that starts with `head`.
    pub fn reach(self, runs: &[Run], head: &Run, messages: u32) -> MessageId {
        // The messages of a key are scattered over the lookahead.
        let distance = if self.ordering == Ordering::Key && messages > 1 { self.max_lookahead } else { messages };
        let within = runs.partition_point(|run| run.offset < head.offset + u64::from(distance));
        runs.get(within.saturating_sub(1)).map_or(head.last, |run| run.last.max(head.last))
    }

    /// Chooses the runs of a call that starts at index `head`, splitting the last one to fit.
    pub fn select(
        self,
        pending: &mut Pending,
        head: usize,
        capacity: Capacity,
        mut may_join: impl FnMut(&Run) -> bool,
    ) -> Vec<usize> {
        let Capacity { mut messages, mut bytes, connections, .. } = capacity;
        // `open`: the keys whose earlier runs are all in the call.
        let (mut open, mut keys_left) = (KeySet::default(), 0);
        if self.ordering == Ordering::Key {
            // A call locks its keys, so leave enough keys and enough of the lookahead for the other connections.
            let shares = connections + connections / 4 + 1;
            keys_left = self.heads(pending.runs()).count().div_ceil(shares as usize);
            // Runs beyond a lookahead that has shrunk are finished in batches as large as before.
            let held = u32::try_from(pending.messages()).unwrap_or(u32::MAX);
            messages = messages.min(held.clamp(self.lookahead(pending), self.max_lookahead).div_ceil(shares));
        }
        let mut selected = Vec::new();
        let mut overflow = None;
        for (index, run) in self.within_span(pending.runs()).skip(head) {
            let is_keyed = self.ordering == Ordering::Key;
            if is_keyed && if run.is_first_of_key { keys_left == 0 } else { !open.contains(&run.key) } {
                continue;
            }
            let joins = index == head || (run.body.is_some() && may_join(run));
            if is_keyed && joins {
                keys_left -= usize::from(open.insert(run.key));
            } else if is_keyed {
                open.remove(&run.key);
            }
            if messages == 0 || (!joins && self.ordering == Ordering::Partition) {
                break;
            } else if joins && (run.count > messages || run.loaded_bytes() > bytes) {
                overflow = Some(index);
                break;
            } else if joins {
                (messages, bytes) = (messages - run.count, bytes - run.loaded_bytes());
                selected.push(index);
            }
        }
        if let Some(index) = overflow {
            pending.split_to_fit(index, messages, bytes);
            // A message that exceeds the byte limit is sent alone.
            if selected.is_empty() || pending.runs().get(index).is_some_and(|run| run.loaded_bytes() <= bytes) {
                selected.push(index);
            }
        }
        selected
    }

    fn within_span(self, runs: &[Run]) -> impl Iterator<Item = (usize, &Run)> {
        let end = runs.first().map_or(0, |run| run.offset.saturating_add(self.max_span));
        runs.iter().enumerate().take_while(move |(_, run)| run.offset < end)
    }
}

fn left(limit: u32, used: u64) -> u32 {
    limit.saturating_sub(u32::try_from(used).unwrap_or(u32::MAX))
}
