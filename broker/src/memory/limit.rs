//! The limits that reject a client's work, with a counter and a rate-limited log line for each.

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use hqueue_budget::Shortage;
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::log_gate::LogGate;

use crate::refusal::Refusal;

const MAX_QUEUES: usize = 10_000;
/// Per queue.
const MAX_SUBSCRIBERS: usize = 10_000;
/// Per filter.
const MAX_TOPICS: usize = 10_000;
/// Per message.
const MAX_HEADERS: usize = 1000;
/// A decoded list takes many times its size on the wire, so calls without messages are kept small.
const MAX_COMMAND_BYTES: usize = 1 << 20;
const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    Queues,
    Subscribers,
    Footprint,
    Topics,
    Headers,
    RequestSize,
    IdempotencyKeys,
    PublishRequests,
    Replies,
    Polls,
    Scanners,
    Registrations,
    Connections,
    HttpConnections,
    HttpRequests,
    HttpBodies,
    StalledPuts,
}

#[derive(Debug)]
struct Tally {
    total: AtomicU64,
    lines: LogGate,
}

/// Like the memory that most limits protect, the counters belong to the process.
static TALLIES: [Tally; Limit::ALL.len()] =
    [const { Tally { total: AtomicU64::new(0), lines: LogGate::new(LOG_INTERVAL) } }; Limit::ALL.len()];

impl Limit {
    /// In the order of declaration, with their labels.
    const ALL: [(Self, &str); 17] = [
        (Self::Queues, "queues"),
        (Self::Subscribers, "subscribers"),
        (Self::Footprint, "footprint"),
        (Self::Topics, "topics"),
        (Self::Headers, "headers"),
        (Self::RequestSize, "request_size"),
        (Self::IdempotencyKeys, "idempotency_keys"),
        (Self::PublishRequests, "publish_requests"),
        (Self::Replies, "replies"),
        (Self::Polls, "polls"),
        (Self::Scanners, "scanners"),
        (Self::Registrations, "registrations"),
        (Self::Connections, "connections"),
        (Self::HttpConnections, "http_connections"),
        (Self::HttpRequests, "http_requests"),
        (Self::HttpBodies, "http_bodies"),
        (Self::StalledPuts, "stalled_puts"),
    ];

    /// The label and the number of rejections of each limit.
    pub fn totals() -> impl Iterator<Item = (&'static str, u64)> {
        Self::ALL.into_iter().zip(&TALLIES).map(|((_, label), tally)| (label, tally.total.load(Relaxed)))
    }

    /// Counts and logs a rejection that the client may retry.
    pub fn busy(self, peer: Option<SocketAddr>, message: impl Display) -> Refusal {
        self.reject(peer, Refusal::busy(message))
    }

    /// Counts and logs a rejection for lack of memory. The client may retry it unless the budget is at its maximum.
    pub(super) fn short(self, shortage: Shortage, peer: Option<SocketAddr>, message: String) -> Refusal {
        match shortage {
            Shortage::AtMaximum => self.reject(peer, Refusal::new(TErrorCode::TOO_LARGE, message)),
            _ => self.busy(peer, format!("{message} (other work is using the shared memory, so a retry may succeed)")),
        }
    }

    /// Counts and logs a rejection.
    pub fn reject(self, peer: Option<SocketAddr>, refusal: Refusal) -> Refusal {
        let Some(((_, limit), tally)) = Self::ALL.get(self as usize).zip(TALLIES.get(self as usize)) else { return refusal };
        tally.total.fetch_add(1, Relaxed);
        if let Some(suppressed) = tally.lines.pass() {
            let peer = peer.map(tracing::field::display);
            tracing::warn!(limit, peer, suppressed, event = "limit_reached", "rejected at a limit: {refusal}");
        }
        refusal
    }

    fn check(self, count: usize, max: usize, what: &str) -> Result<(), Refusal> {
        if count <= max {
            return Ok(());
        }
        Err(self.reject(None, Refusal::new(TErrorCode::TOO_LARGE, format!("too many {what}: {count}, the limit is {max}"))))
    }
}

pub fn check_queues(count: usize) -> Result<(), Refusal> {
    Limit::Queues.check(count, MAX_QUEUES, "queues")
}

pub fn check_subscribers(count: usize) -> Result<(), Refusal> {
    Limit::Subscribers.check(count, MAX_SUBSCRIBERS, "subscribers of one queue")
}

pub fn check_filter(topics: Option<&[Vec<u8>]>) -> Result<(), Refusal> {
    Limit::Topics.check(topics.map_or(0, <[_]>::len), MAX_TOPICS, "topics in one filter")
}

pub fn check_headers(count: usize) -> Result<(), Refusal> {
    Limit::Headers.check(count, MAX_HEADERS, "headers in one message")
}

pub fn check_command(bytes: usize) -> Result<(), Refusal> {
    Limit::RequestSize.check(bytes, MAX_COMMAND_BYTES, "bytes in a call that is not a put")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limit_counts_under_its_own_label() {
        assert!(Limit::ALL.iter().enumerate().all(|(index, (limit, _))| *limit as usize == index));
        assert_eq!(check_queues(MAX_QUEUES), Ok(()));
        assert_eq!(check_queues(MAX_QUEUES + 1).unwrap_err().message, "too many queues: 10001, the limit is 10000");
        assert_eq!(Limit::totals().next(), Some(("queues", 1)));
    }
}
