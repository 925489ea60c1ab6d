//! Keeps the calls of different queues to one broker on different connections.
//!
//! A connection answers in order, so a queue whose storage hangs would delay every call behind it. A queue stays on its connection for
//! as long as it has calls in flight, which keeps its puts in order.

use std::collections::HashMap;

use bytes::Bytes;
use hqueue_protocol::client::{ClientError, Credentials, RpcClient};
use parking_lot::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

/// With more queues in flight, they share the connections that have answered most recently.
const MAX_LINES: usize = 32;

#[derive(Debug)]
pub struct Lines {
    template: RpcClient,
    credentials: Credentials,
    lines: Mutex<Vec<Line>>,
}

#[derive(Debug)]
struct Line {
    client: RpcClient,
    /// The number of calls in flight, by queue.
    calls: HashMap<Uuid, usize>,
    answered_at: Instant,
    /// A caller has stopped waiting, but its call may still block the connection.
    is_abandoned: bool,
}

/// One call on a connection.
#[derive(Debug)]
struct Seat<'a> {
    lines: &'a Lines,
    index: usize,
    queue: Uuid,
    is_answered: bool,
}

impl Lines {
    pub(super) fn new(template: RpcClient, credentials: Credentials) -> Self {
        Self { template, credentials, lines: Mutex::default() }
    }

    pub async fn call(&self, queue: Uuid, method: &'static str, args: Bytes) -> Result<Bytes, ClientError> {
        let (client, seat) = self.seat(queue);
        let result = client.call_encoded(method, args).await;
        seat.answered();
        result
    }

    /// Picks the connection for one call.
    fn seat(&self, queue: Uuid) -> (RpcClient, Seat<'_>) {
        let mut lines = self.lines.lock();
        let index = lines
            .iter()
            .position(|line| line.calls.contains_key(&queue))
            .or_else(|| lines.iter().position(|line| line.calls.is_empty()))
            .or_else(|| (lines.len() < MAX_LINES).then_some(lines.len()))
            .or_else(|| lines.iter().enumerate().max_by_key(|(_, line)| line.answered_at).map(|(index, _)| index))
            .unwrap_or_default();
        let seat = Seat { lines: self, index, queue, is_answered: false };
        if let Some(line) = lines.get_mut(index) {
            *line.calls.entry(queue).or_default() += 1;
            return (line.client.clone(), seat);
        }
        let line = Line { calls: [(queue, 1)].into(), ..self.new_line() };
        let client = line.client.clone();
        lines.push(line);
        (client, seat)
    }

    fn new_line(&self) -> Line {
        let client = self.template.with_credentials(self.credentials.clone());
        Line { client, calls: HashMap::new(), answered_at: Instant::now(), is_abandoned: false }
    }
}

impl Seat<'_> {
    fn answered(mut self) {
        self.is_answered = true;
    }
}

impl Drop for Seat<'_> {
    fn drop(&mut self) {
        let mut lines = self.lines.lines.lock();
        let Some(line) = lines.get_mut(self.index) else { return };
        if let Some(calls) = line.calls.remove(&self.queue).filter(|calls| *calls > 1) {
            line.calls.insert(self.queue, calls - 1);
        }
        if self.is_answered {
            line.answered_at = Instant::now();
        }
        line.is_abandoned |= !self.is_answered;
        if line.is_abandoned && line.calls.is_empty() {
            *line = self.lines.new_line();
        }
    }
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::client::ClientOptions;

    use super::*;

    #[test]
    fn a_queue_keeps_its_connection_and_shares_it_only_at_the_limit() {
        let lines = Lines::new(RpcClient::new(ClientOptions::new(Vec::new())), Credentials::default());
        let seat = |queue| lines.seat(Uuid::from_u128(queue)).1;
        let first = seat(0);
        let second = seat(0);
        let other = seat(1);
        assert_eq!([first.index, second.index, other.index], [0, 0, 1]);
        first.answered();
        other.answered();
        assert_eq!((seat(0).index, seat(2).index), (0, 1));
        let many: Vec<_> = (1..100).map(seat).collect();
        assert_eq!(lines.lines.lock().len(), MAX_LINES);
        assert!(many.iter().all(|seat| seat.index != second.index), "the longest wait is on its connection");
    }
}
