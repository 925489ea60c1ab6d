//! Tracks whether an endpoint is up, and decides whether a missing reply counts as an attempt.
//!
//! A message that crashes its consumer also ends every other call in flight. None of them is charged. Calls are then made serially,
//! until one fails alone or every candidate has had its turn.

use super::outcome::Silence;

/// After this many consecutive calls without a reply, other endpoints are preferred.
const UNHEALTHY_AFTER: u32 = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Health {
    /// It has replied since the last missing reply, so the next one counts as an attempt.
    was_alive: bool,
    is_down: bool,
    failed_pings: u32,
    /// Consecutive calls and pings without a reply.
    failures: u32,
    has_answered: bool,
    is_reported: bool,
    calls: u32,
    /// Calls have overlapped since the last time that none was in flight.
    overlapped: bool,
    replies: u64,
    serial_calls_left: u32,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct CallStart {
    replies: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Answered,
    Silent(Silence),
}

impl Health {
    /// It has to answer a ping before it gets more messages.
    pub(super) const fn is_down(&self) -> bool {
        self.is_down
    }

    pub(super) const fn is_unhealthy(&self) -> bool {
        self.failures >= UNHEALTHY_AFTER
    }

    /// Only one connection may be used.
    pub(super) const fn is_serial(&self) -> bool {
        self.serial_calls_left > 0 || self.is_down
    }

    pub(super) const fn has_answered(&self) -> bool {
        self.has_answered
    }

    /// Calls in flight.
    pub(super) const fn calls(&self) -> u32 {
        self.calls
    }

    /// The state for a replacement endpoint. That starts out healthy, because it is only pinged once work is routed to it.
    pub(super) fn carried_over(self) -> Self {
        Self { calls: 0, overlapped: false, failures: self.failures.min(UNHEALTHY_AFTER - 1), ..self }
    }

    /// Records whether the log says that the endpoint is unhealthy. Returns true if that changes.
    pub(super) const fn report(&mut self, is_unhealthy: bool) -> bool {
        std::mem::replace(&mut self.is_reported, is_unhealthy) != is_unhealthy
    }

    pub(super) fn on_ping_answered(&mut self) {
        (self.has_answered, self.was_alive, self.is_down, self.failed_pings) = (true, true, false, 0);
        // It may still be unable to handle messages, and one more failure is enough to tell.
        self.failures = self.failures.min(UNHEALTHY_AFTER - 1);
    }

    /// Returns the number of consecutive failed pings.
    pub(super) const fn on_ping_failed(&mut self) -> u32 {
        self.failed_pings = self.failed_pings.saturating_add(1);
        self.failures = self.failures.saturating_add(1);
        self.failed_pings
    }

    pub(super) const fn begin(&mut self) -> CallStart {
        self.calls += 1;
        self.overlapped |= self.calls > 1;
        CallStart { replies: self.replies }
    }

    /// Returns whether the call counts as an attempt. `waiting` is the length of the ready queue.
    pub(super) fn end(&mut self, call: CallStart, end: End, waiting: usize) -> bool {
        let overlapped = self.overlapped;
        self.calls -= 1;
        self.overlapped &= self.calls > 0;
        let End::Silent(silence) = end else {
            self.replies += 1;
            (self.has_answered, self.was_alive, self.failures) = (true, true, 0);
            self.serial_calls_left = self.serial_calls_left.saturating_sub(1);
            return true;
        };
        let was_alive = silence != Silence::Unsent && std::mem::take(&mut self.was_alive);
        // Other calls were answered in the meantime, so the endpoint is up and only this one hung.
        if silence == Silence::TimedOut && self.replies > call.replies {
            return true;
        }
        (self.is_down, self.failures) = (true, self.failures.saturating_add(1));
        if overlapped && silence != Silence::Unsent {
            let candidates = u32::try_from(waiting).unwrap_or(u32::MAX).saturating_add(self.calls + 1);
            self.serial_calls_left = self.serial_calls_left.max(candidates);
            return false;
        }
        if was_alive {
            self.serial_calls_left = 0;
        }
        was_alive
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_one_attempt_however_long_it_lasts() {
        let mut health = Health::default();
        let call = health.begin();
        assert!(!health.end(call, End::Silent(Silence::Broken), 0), "it was never known to live");
        health.on_ping_answered();
        let call = health.begin();
        assert!(health.end(call, End::Silent(Silence::TimedOut), 0));
        let call = health.begin();
        assert!(!health.end(call, End::Silent(Silence::TimedOut), 0), "not twice");
        health.on_ping_failed();
        assert!(health.is_unhealthy());
        let call = health.begin();
        assert!(health.end(call, End::Answered, 0) && !health.is_unhealthy());
    }

    #[test]
    fn one_that_answers_only_empty_calls_is_unhealthy_at_once() {
        let mut health = Health::default();
        for _ in 0..2 {
            let call = health.begin();
            health.end(call, End::Silent(Silence::TimedOut), 0);
            health.on_ping_answered();
        }
        assert!(!health.is_unhealthy(), "it may be back");
        let call = health.begin();
        health.end(call, End::Silent(Silence::TimedOut), 0);
        assert!(health.is_unhealthy());
    }

    #[test]
    fn calls_that_end_together_are_repeated_one_at_a_time() {
        let mut health = Health::default();
        health.on_ping_answered();
        let calls = [health.begin(), health.begin(), health.begin()];
        for call in calls {
            assert!(!health.end(call, End::Silent(Silence::Broken), 0), "nobody knows whose fault it is");
        }
        health.on_ping_answered();
        for _ in 0..2 {
            assert!(health.is_serial());
            let call = health.begin();
            health.end(call, End::Answered, 0);
        }
        let call = health.begin();
        assert!(health.end(call, End::Silent(Silence::Broken), 0), "it ended alone");
        health.on_ping_answered();
        assert!(!health.is_serial());
    }

    #[test]
    fn after_an_outage_they_go_on_together() {
        let mut health = Health::default();
        health.on_ping_answered();
        let calls = [health.begin(), health.begin()];
        for call in calls {
            health.end(call, End::Silent(Silence::Broken), 1);
        }
        health.on_ping_answered();
        let mut answered = 0;
        while health.is_serial() {
            let call = health.begin();
            health.end(call, End::Answered, 0);
            answered += 1;
        }
        assert_eq!(answered, 3, "those that ended, and who stood in line before them");
    }

    #[test]
    fn one_that_hangs_while_others_are_answered_is_charged() {
        let mut health = Health::default();
        let (hangs, other) = (health.begin(), health.begin());
        health.end(other, End::Answered, 0);
        let other = health.begin();
        assert!(health.end(hangs, End::Silent(Silence::TimedOut), 0) && !health.is_serial());
        health.end(other, End::Answered, 0);
    }

    /// Several connections, a message that ends the process each time: nobody else is charged.
    #[test]
    fn only_the_one_to_blame_is_charged() {
        let seed = fastrand::u64(..);
        let mut random = fastrand::Rng::with_seed(seed);
        for _ in 0..200 {
            let (partitions, connections) = (random.usize(2..20), random.usize(2..6));
            let poison = random.usize(0..partitions);
            let mut line: std::collections::VecDeque<usize> = (0..partitions).collect();
            let (mut health, mut charges) = (Health::default(), 0);
            health.on_ping_answered();
            for step in 0.. {
                assert!(step < 10_000, "seed {seed}: it is not found");
                let most = if health.is_serial() { 1 } else { connections };
                let mut calls: Vec<(usize, CallStart)> =
                    line.drain(..random.usize(1..=most).min(line.len())).map(|p| (p, health.begin())).collect();
                random.shuffle(&mut calls);
                let dies = calls.iter().any(|(p, _)| *p == poison);
                for (partition, call) in calls {
                    let answered = !dies || (partition != poison && random.u8(0..4) == 0);
                    let end = if answered { End::Answered } else { End::Silent(Silence::Broken) };
                    if health.end(call, end, line.len()) && !answered {
                        assert_eq!(partition, poison, "seed {seed}");
                        charges += 1;
                    }
                    line.push_back(partition);
                }
                health.on_ping_answered();
                if charges == 3 {
                    break;
                }
            }
        }
    }
}
