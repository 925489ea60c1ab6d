//! Keeps a worker that was frozen from starting messages that it may have lost. sdk/protocol.md has the rule.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// A broker keeps a silent worker's jobs for at least 5 heartbeat intervals. The other two allow for delays on the way.
const STALL_INTERVALS: u32 = 3;

/// Until when the messages of a stream may start. A listener's thread checks this, because it may wake before the stream's thread.
#[derive(Debug)]
pub(crate) struct Lease {
    origin: Instant,
    /// Counted from `origin`.
    expires_ms: AtomicU64,
}

impl Lease {
    pub(crate) fn is_valid(&self, now: Instant) -> bool {
        self.millis(now) <= self.expires_ms.load(Relaxed)
    }

    fn millis(&self, time: Instant) -> u64 {
        u64::try_from((time - self.origin).as_millis()).unwrap_or(u64::MAX)
    }
}

/// The stream's side of a lease.
#[derive(Debug)]
pub(crate) struct Renewal {
    pub(crate) lease: Arc<Lease>,
    interval: Duration,
    last_sent: Instant,
    /// Present while the lease is suspended.
    woke: Option<Instant>,
}

impl Renewal {
    pub(crate) fn new(interval: Duration, attached: Instant) -> Self {
        let lease = Arc::new(Lease { origin: attached, expires_ms: AtomicU64::new(0) });
        let renewal = Self { lease, interval, last_sent: attached, woke: None };
        renewal.renew();
        renewal
    }

    pub(crate) const fn is_suspended(&self) -> bool {
        self.woke.is_some()
    }

    pub(crate) fn note_sent(&mut self, now: Instant) {
        if now > self.stalls_at() {
            self.woke = Some(now);
        }
        self.last_sent = now;
        if !self.is_suspended() {
            self.renew();
        }
    }

    /// Returns whether this frame ends a suspension. The frames of the first interval may have waited in a buffer.
    pub(crate) fn note_received(&mut self, now: Instant) -> bool {
        let resumes = self.woke.is_some_and(|woke| (woke + self.interval..=self.stalls_at()).contains(&now));
        if resumes {
            self.woke = None;
            self.renew();
        }
        resumes
    }

    fn stalls_at(&self) -> Instant {
        self.last_sent + self.interval * STALL_INTERVALS
    }

    fn renew(&self) {
        self.lease.expires_ms.store(self.lease.millis(self.stalls_at()), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_stall_only_a_later_frame_renews_the_lease() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut renewal = Renewal::new(Duration::from_secs(1), start);
        renewal.note_sent(at(3000));
        assert!(renewal.lease.is_valid(at(6000)) && !renewal.lease.is_valid(at(6001)));
        assert!(!renewal.note_received(at(7000)), "it has not sent anything since it woke up");
        renewal.note_sent(at(7000));
        assert!(!renewal.note_received(at(7999)) && !renewal.lease.is_valid(at(7999)));
        assert!(!renewal.note_received(at(11_000)), "it has stalled again");
        renewal.note_sent(at(11_000));
        assert!(renewal.note_received(at(12_000)) && renewal.lease.is_valid(at(12_000)));
    }
}
