//! What a consumer has yet to send on one stream, and the results that it has recently sent there.

use std::time::{Duration, Instant};

use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::finished::{Answered, Finished, MAX_REPORT_BYTES};
use super::frames::{Answer, ConsumerFrames};

/// Covers the time until a broker stores a result, and the time that it takes to notice a dead connection.
pub(super) const KEEP_RECENT: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(super) struct Outbox {
    frames: Mutex<ConsumerFrames>,
    recent: Mutex<Finished>,
    pub(super) has_output: Notify,
}

impl Outbox {
    pub(super) fn send(&self, fill: impl FnOnce(&mut ConsumerFrames)) {
        fill(&mut self.frames.lock());
        self.has_output.notify_one();
    }

    pub(super) fn answer(&self, id: i64, answer: &Answer) {
        self.send(|frames| frames.add(id, answer));
    }

    pub(super) fn take(&self) -> ConsumerFrames {
        std::mem::take(&mut self.frames.lock())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.frames.lock().is_empty()
    }

    /// Sends the results of other streams.
    pub(super) fn report_finished(&self, results: &Finished) {
        if !results.is_empty() {
            let report = results.to_wire(MAX_REPORT_BYTES);
            self.send(|frames| frames.report_finished(&report));
        }
    }

    /// Keeps an answer, in case the stream ends before the broker has stored it.
    pub(super) fn remember(&self, messages: Answered<impl Iterator<Item = MessageId>>, answer: &Answer, now: Instant) {
        let mut recent = self.recent.lock();
        recent.expire(KEEP_RECENT, now);
        recent.record(messages, answer, now);
    }

    /// Keeps results that this stream's broker has been told, and may not have stored yet.
    pub(super) fn adopt(&self, results: Finished, now: Instant) {
        self.recent.lock().append(results, now);
    }

    pub(super) fn take_recent(&self, now: Instant) -> Finished {
        let mut recent = std::mem::take(&mut *self.recent.lock());
        recent.expire(KEEP_RECENT, now);
        recent
    }
}
