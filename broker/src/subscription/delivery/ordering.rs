//! The ordering policy: which pending messages may be sent, and which may share a call.
//!
//! | Ordering    | A message waits for               | Calls in flight per partition |
//! |-------------|-----------------------------------|-------------------------------|
//! | `partition` | every earlier message             | 1                             |
//! | `key`       | earlier messages with its key     | one per connection            |
//! | `none`      | nothing                           | `--calls`                     |

use std::hash::{DefaultHasher, Hasher};

use hqueue_metadata::{Ordering, SubscriptionOptions};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::{StoredMessage, StoredSlice};

use super::Capacity;
use super::key_set::KeySet;
use super::pending::{History, MessageState, Pending, Run};

const KEY_HEADER: &str = "hq-key";
/// Longer keys are truncated for display.
const MAX_KEY_NAME: usize = 256;
/// Key ordering looks ahead by up to this many full batches to find independent keys.
const KEY_LOOKAHEAD: usize = 4;

#[derive(Clone, Copy, Debug)]
pub struct OrderingPolicy {
    ordering: Ordering,
    max_calls: u32,
    max_span: u32,
}

impl OrderingPolicy {
    pub const fn new(options: &SubscriptionOptions) -> Self {
        let (max_calls, max_span) = match options.ordering {
            Ordering::Partition => (1, u32::MAX),
            Ordering::Key => (u32::MAX, options.max_span),
            Ordering::None => (options.calls, options.max_span),
        };
        Self { ordering: options.ordering, max_calls, max_span }
    }

    /// Whether another call may start beside `calls` others. `untracked`: the keys of one of them are unknown.
    pub fn allows_call(self, calls: u32, untracked: bool) -> bool {
        calls < if untracked && self.ordering != Ordering::None { 1 } else { self.max_calls }
    }

    /// How many more messages fit in the span.
    pub fn span_left(self, pending: &Pending) -> u32 {
        self.max_span.saturating_sub(u32::try_from(pending.span()).unwrap_or(u32::MAX))
    }

    /// Splits slices wherever the key changes.
    pub fn split_by_key(self, slices: Vec<StoredSlice>) -> Vec<StoredSlice> {
        if self.ordering != Ordering::Key {
            return slices;
        }
        let mut runs = Vec::new();
        for mut rest in slices.into_iter().map(Some) {
            while let Some(slice) = rest {
                let key = first_key(&slice);
                let same = slice.messages().flatten().take_while(|message| key_of(message) == key).count();
                let split = slice.clone().split_front(u32::try_from(same).unwrap_or(u32::MAX), usize::MAX);
                let run;
                (run, rest) = split.unwrap_or((slice, None));
                runs.push(run);
            }
        }
        runs
    }

    /// The hashed key of a slice's first message. A collision only makes two keys wait for each other.
    pub fn key(self, slice: &StoredSlice) -> u64 {
        if self.ordering != Ordering::Key {
            return 0;
        }
        let mut hasher = DefaultHasher::new();
        hasher.write(first_key(slice));
        hasher.finish().max(1)
    }

    pub fn key_name(self, slice: &StoredSlice) -> Option<Box<[u8]>> {
        (self.ordering == Ordering::Key).then(|| first_key(slice).iter().take(MAX_KEY_NAME).copied().collect())
    }

    /// The runs that wait for no other, with their indexes.
    pub fn heads(self, runs: &[Run]) -> impl Iterator<Item = (usize, &Run)> {
        let most = if self.ordering == Ordering::Partition { 1 } else { usize::MAX };
        self.within_span(runs).take(most).filter(move |(_, run)| self.ordering != Ordering::Key || run.is_first_of_key)
    }

    /// The run that has to finish first for a message to be sent. `own` is the message's run, if it has been read.
    pub fn head_for<'a>(self, runs: &'a [Run], own: Option<&'a Run>) -> Option<&'a Run> {
        match self.ordering {
            Ordering::Partition => runs.first(),
            Ordering::Key => own.and_then(|own| runs.iter().find(|run| run.key == own.key)),
            Ordering::None => own,
        }
    }

    /// How many messages to read before the next call, which would start with `head`.
    pub fn wanted(self, pending: &Pending, head: Option<&Run>, capacity: Capacity) -> u32 {
        // Each read costs another pass over the span, so key ordering refills it in large steps while it has something to send.
        if self.ordering == Ordering::Key && head.is_some() && self.span_left(pending) < self.max_span / 8 {
            return 0;
        }
        let ready = pending.runs().iter().filter(|run| run.state == MessageState::Ready);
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
        wanted.min(self.span_left(pending))
    }

    /// The last id worth loading for a call of this many messages that starts with `head`.
    pub fn reach(self, runs: &[Run], head: &Run, messages: u32) -> MessageId {
        // The messages of a key are scattered over the span.
        let distance = if self.ordering == Ordering::Key && messages > 1 { self.max_span } else { messages };
        let within = runs.partition_point(|run| run.offset < head.offset + u64::from(distance));
        runs.get(within.saturating_sub(1)).unwrap_or(head).last
    }

    /// Chooses the runs of a call that starts at index `head`, splitting the last one to fit.
    pub fn select(self, pending: &mut Pending, head: usize, capacity: Capacity, may_join: impl Fn(&Run) -> bool) -> Vec<usize> {
        let Capacity { mut messages, mut bytes, connections } = capacity;
        // `open`: the keys whose earlier runs are all in the call.
        let (mut open, mut keys_left) = (KeySet::default(), 0);
        if self.ordering == Ordering::Key {
            // A call locks its keys, so leave enough keys and enough of the span for the other connections.
            let shares = connections + connections / 4 + 1;
            keys_left = self.heads(pending.runs()).count().div_ceil(shares as usize);
            messages = messages.min(self.max_span.div_ceil(shares));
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
        let end = runs.first().map_or(0, |run| run.offset + u64::from(self.max_span));
        runs.iter().enumerate().take_while(move |(_, run)| run.offset < end)
    }
}

/// Messages without the header share the empty key.
fn key_of<'a>(message: &StoredMessage<'a>) -> &'a [u8] {
    message.header(KEY_HEADER).unwrap_or_default()
}

fn first_key(slice: &StoredSlice) -> &[u8] {
    slice.messages().flatten().next().map(|message| key_of(&message)).unwrap_or_default()
}
