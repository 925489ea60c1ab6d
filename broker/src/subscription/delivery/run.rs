//! A run of unfinished messages, and its delivery state.

use std::time::Duration;

use bytes::Bytes;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::Instant;

use super::event::{CallId, Position, Suspicion};
use super::key_set::{first_message, key_name};

/// The memory of a run without its body. The addition is for its [`Trouble`], or its id and gap in a call.
pub const RUN_BYTES: usize = size_of::<Run>() + 64;
/// Longer keys are truncated for display.
const MAX_KEY_NAME: usize = 256;
/// A handler that always asks for no wait must not cause a busy loop.
const MIN_POSTPONE: Duration = Duration::from_millis(10);
const MAX_POSTPONE: Duration = Duration::from_secs(365 * 24 * 3600);

/// The delivery state of an unfinished message.
///
/// ```text
///            +------------------ Backoff <--+ failed, busy
///            v                              |
/// read --> Ready --> InFlight --------------+--> consumed
///            ^                              |
///            +--- resume ------- Blocked <--+--> DeadLettering --> stored
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageState {
    Ready,
    InFlight(CallId),
    Backoff { until: Instant, wake: Wake },
    DeadLettering,
    Blocked,
}

/// What ends a backoff early. Nothing does after an attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wake {
    /// The partition gets another endpoint.
    pub on_reroute: bool,
    /// Another message is consumed.
    pub on_recovery: bool,
}

/// The worst result of the calls that have carried a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum History {
    Clean,
    /// The consumer was busy.
    Deferred,
    /// The call failed, possibly because of this message.
    Suspect,
}

/// The record of a message that has led an unsuccessful call.
#[derive(Clone, Debug, Default)]
pub struct Trouble {
    /// Failures that count toward `--max-attempts`.
    pub attempts: u32,
    pub suspicion: Suspicion,
    /// Failures since the last attempt.
    pub uncounted: u32,
    /// Consecutive busy replies.
    pub deferrals: u32,
    /// The handler chose the latest backoff.
    pub is_postponed: bool,
    /// What has already ended one of its backoffs.
    pub woken: Wake,
    /// It is sent alone.
    pub is_isolated: bool,
    /// An operator has asked to dead-letter it if the call in flight does not consume it.
    pub must_skip: bool,
}

/// Adjacent messages with the same key and state.
#[derive(Clone, Debug)]
pub struct Run {
    pub first: MessageId,
    pub last: MessageId,
    pub count: u32,
    /// The number of messages read before this run.
    pub offset: u64,
    /// The checkpoint once every earlier run is finished.
    pub start: Position,
    /// The hash of the ordering key, or 0.
    pub key: u64,
    /// It has an ordering key, and no earlier run has the same one.
    pub is_first_of_key: bool,
    /// In the first run of a key: all unfinished messages of that key that have been read.
    pub backlog: u64,
    pub is_parked: bool,
    /// The key itself, kept by first runs for when their body is gone.
    pub key_name: Option<Box<[u8]>>,
    pub body: Option<Bytes>,
    pub state: MessageState,
    pub history: History,
    /// A run that has this is a single message.
    pub trouble: Option<Box<Trouble>>,
}

impl Run {
    pub fn new(slice: StoredSlice, key: u64, start: Position, offset: u64) -> Self {
        let StoredSlice { bytes, count, first, last } = slice;
        Self {
            first,
            last,
            count,
            offset,
            start,
            key,
            is_first_of_key: false,
            backlog: 0,
            is_parked: false,
            key_name: None,
            body: Some(bytes),
            state: MessageState::Ready,
            history: History::Clean,
            trouble: None,
        }
    }

    pub fn slice(&self) -> Option<StoredSlice> {
        Some(StoredSlice { bytes: self.body.clone()?, count: self.count, first: self.first, last: self.last })
    }

    /// The ordering key, unless keys do not matter or it is not in memory.
    pub fn name(&self) -> Option<Box<[u8]>> {
        if self.key == 0 || self.key_name.is_some() {
            return self.key_name.clone();
        }
        first_message(&self.slice()?).map(|message| key_name(&message).iter().take(MAX_KEY_NAME).copied().collect())
    }

    /// The first run of a key keeps the name, for `status`.
    pub fn take_body(&mut self) -> Option<Bytes> {
        if self.is_first_of_key && self.key_name.is_none() {
            self.key_name = self.name();
        }
        self.body.take()
    }

    pub fn evict(&mut self) {
        self.take_body();
    }

    /// Whether it is sent when its time and its turn have come.
    pub const fn is_waiting(&self) -> bool {
        matches!(self.state, MessageState::Ready | MessageState::Backoff { .. })
    }

    pub fn loaded_bytes(&self) -> usize {
        self.body.as_ref().map_or(0, Bytes::len)
    }

    pub fn attempts(&self) -> u32 {
        self.trouble.as_ref().map_or(0, |trouble| trouble.attempts)
    }

    pub fn suspicion(&self) -> Suspicion {
        self.trouble.as_ref().map(|trouble| trouble.suspicion).unwrap_or_default()
    }

    pub fn is_isolated(&self) -> bool {
        self.trouble.as_ref().is_some_and(|trouble| trouble.is_isolated)
    }

    /// Waits for as long as the handler has asked.
    pub fn postpone(&mut self, wait: Duration, now: Instant) {
        self.trouble.get_or_insert_default().is_postponed = true;
        self.history = self.history.max(History::Deferred);
        self.state = MessageState::Backoff { until: now + wait.clamp(MIN_POSTPONE, MAX_POSTPONE), wake: Wake::default() };
    }

    pub fn is_postponed(&self) -> bool {
        self.trouble.as_ref().is_some_and(|trouble| trouble.is_postponed)
    }

    /// Ends the backoff, unless it does not wait for this cause or was ended by it before.
    pub fn wake_once(&mut self, cause: fn(&mut Wake) -> &mut bool) {
        if let MessageState::Backoff { mut wake, .. } = self.state
            && *cause(&mut wake)
            && self.trouble.as_mut().is_none_or(|trouble| !std::mem::replace(cause(&mut trouble.woken), true))
        {
            self.state = MessageState::Ready;
        }
    }

    /// Drops the first `count` messages, of which `last` is the last.
    pub fn advance(&mut self, count: u32, last: MessageId, next: MessageId) {
        self.first = next;
        self.count = self.count.saturating_sub(count);
        self.offset += u64::from(count);
        self.start = Position { id: last, number: self.start.number.map(|number| number + u64::from(count)) };
    }
}

/// Takes the next messages with ids below `end` from a stack of slices.
pub fn pop_before(stack: &mut Vec<StoredSlice>, end: MessageId) -> Option<StoredSlice> {
    let slice = stack.pop_if(|slice| slice.first < end)?;
    if slice.last < end {
        return Some(slice);
    }
    let count = slice.messages().flatten().take_while(|message| message.id < end).count();
    let (front, rest) = slice.split_front(u32::try_from(count).ok()?, usize::MAX).ok()?;
    stack.extend(rest);
    Some(front)
}
