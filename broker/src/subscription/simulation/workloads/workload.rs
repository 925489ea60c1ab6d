//! The description of a workload, and what is measured of it.

use crate::subscription::transport::EndpointKind;

/// What a consumer does with more work than it has threads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pool {
    /// Requests wait in the order of arrival.
    Queueing,
    /// It answers busy.
    Refusing,
    /// A connection waits for a thread, and keeps it until it is closed.
    PerConnection,
}

#[derive(Clone, Copy, Debug)]
pub struct Workload {
    pub kind: &'static EndpointKind,
    /// Each message is a request of its own.
    pub is_raw: bool,
    pub pool: Pool,
    pub threads: usize,
    /// The handler's time for each request, and for each message in it.
    pub call_ms: u64,
    pub message_us: u64,
    pub jitter_percent: u32,
    pub round_trip_ms: u64,
    /// From this time on, the handler is slower by this factor.
    pub slowdown: (u64, u32),
    /// The consumer refuses every request between these times.
    pub busy_ms: (u64, u64),
    /// It refuses this share of the requests whatever its load, as for customers who are over their quota.
    pub refused_percent: u32,
    /// The subscriber has a second endpoint, which never answers.
    pub has_stuck_instance: bool,

    pub timeout_ms: u64,
    /// `None` is `auto`.
    pub connections: Option<u16>,
    pub window_bytes: u32,
    /// The broker's memory for delivery, and the subscribers with a backlog and a hanging consumer that share it.
    pub memory: usize,
    pub stalled_neighbours: usize,

    pub partitions: i16,
    /// One more partition has the live messages to itself.
    pub has_quiet_partition: bool,
    /// The keys of the backlog. With 0, the subscriber has partition ordering.
    pub keys: u64,
    /// The messages that wait at the start.
    pub backlog: u64,
    pub is_backlog_hanging: bool,
    /// The messages that are put afterwards, each with a key of its own. There is one burst in each interval.
    pub live: u64,
    pub burst: u64,
    pub interval_ms: u64,
    /// One live message in this many takes `odd_ms` longer, or hangs if that is 0.
    pub odd_every: u64,
    pub odd_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message {
    Backlog,
    Hanging,
    Slow,
    Live { put_ms: u64 },
}

impl Message {
    pub fn encode(self) -> String {
        match self {
            Self::Live { put_ms } => put_ms.to_string(),
            _ => format!("{self:?}"),
        }
    }

    pub fn decode(value: &[u8]) -> Self {
        match value {
            b"Backlog" => Self::Backlog,
            b"Hanging" => Self::Hanging,
            b"Slow" => Self::Slow,
            _ => Self::Live { put_ms: str::from_utf8(value).unwrap().parse().unwrap() },
        }
    }
}

#[derive(Debug, Default)]
pub struct Figures {
    pub accepted: u64,
    /// When the last message was accepted.
    pub total_ms: u64,
    pub requests: u32,
    pub refusals: u32,
    pub timeouts: u32,
    /// When those requests were sent.
    pub timed_out_sent_ms: Vec<u64>,
    /// For each live message, the time from its put to its acceptance.
    delays_ms: Vec<u64>,
}

impl Figures {
    pub fn accept(&mut self, messages: &[Message], now_ms: u64) {
        self.total_ms = now_ms;
        self.accepted += messages.len() as u64;
        for message in messages {
            if let Message::Live { put_ms } = message {
                self.delays_ms.push(now_ms - put_ms);
            }
        }
    }

    /// A percentile of the live messages' delays.
    pub fn delay_ms(&self, percent: usize) -> u64 {
        let mut delays = self.delays_ms.clone();
        delays.sort_unstable();
        delays.get(delays.len() * percent / 100).copied().unwrap_or(0)
    }
}
