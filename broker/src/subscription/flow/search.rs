//! Searches for the number of calls that an endpoint with `--connections auto` should have in flight.
//!
//! Calls are measured in rounds. If work was waiting although all allowed connections were busy, the limit is raised for a trial round.
//! If that does not help, it is reverted, and tried again later.
//!
//! | Rule | Without it |
//! |---|---|
//! | A trial succeeds if the throughput rises | Handlers stay idle (`slow_handlers_are_soon_all_busy`) |
//! | Until a trial fails, the limit quadruples and calls are short | They stay idle for longer (the same test) |
//! | A trial also succeeds if partitions wait less | Partitions take turns at a fixed rate (`many_partitions_do_not_wait_for_each_other`) |
//! | A fast handler's backlog gets a few connections, and no trials | Round trips or small batches limit it (the benchmark `tput-100b`) |
//! | A timeout in a webhook's queue lowers the limit | Most requests time out (`a_webhook_that_slows_down_gets_fewer_requests`) |

use std::time::Duration;

use hqueue_metadata::MAX_CONNECTIONS;
use hqueue_protocol::backoff::Backoff;
use tokio::time::Instant;

use super::overload::Overload;

/// In a shorter round, the scheduling of threads would decide the result.
const MIN_ROUND: Duration = Duration::from_millis(20);
/// Faster handlers are limited by CPU, where more connections only make the batches smaller.
const MIN_CALL_TIME: Duration = Duration::from_millis(1);
const MIN_MESSAGE_TIME: Duration = Duration::from_micros(50);
/// The exception is a backlog of small messages, where a few connections hide the round trips. A round is too noisy to show that gain.
const BACKLOG_BATCH: u32 = 1000;
const BACKLOG_CONNECTIONS: u32 = 4;
/// Each added connection must deliver this fraction of what an existing one did. Less may be noise.
const MIN_EFFICIENCY: f64 = 0.15;
/// Even a fast handler gets a trial if partitions wait this long for a connection.
const MIN_QUEUEING: Duration = Duration::from_millis(1);
/// Such a trial has to cut the delay to this fraction, and may lose no more than the second one of the throughput.
const MAX_DELAY_RATIO: f64 = 0.8;
const MAX_THROUGHPUT_LOSS: f64 = 0.1;
/// A failed trial makes calls wait in the consumer, so trials get rarer. One that has scaled up is still noticed within a minute.
const TRIAL_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// A successful call.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    pub started: Instant,
    pub messages: u32,
    /// Calls in flight when it ended, including itself.
    pub in_flight: u32,
    /// Partitions that were waiting for a connection.
    pub waiting: u32,
}

/// The sums over the calls of one round.
#[derive(Clone, Copy, Debug, Default)]
struct Measurement {
    calls: u32,
    messages: u32,
    in_flight: u32,
    waiting: u32,
    time: Duration,
    backlog_calls: u32,
    was_saturated: bool,
}

impl Measurement {
    fn concurrency(self) -> f64 {
        f64::from(self.in_flight) / f64::from(self.calls)
    }

    /// By Little's law, which unlike counting completions is accurate for short rounds.
    fn throughput(self) -> f64 {
        self.concurrency() * f64::from(self.messages) / self.time.as_secs_f64()
    }

    fn call_time(self) -> Duration {
        self.time / self.calls
    }

    /// How long a partition waited for a connection, by the same law.
    fn queueing(self) -> Duration {
        self.call_time().mul_f64(f64::from(self.waiting) / f64::from(self.in_flight.max(1)))
    }

    /// From being ready to the reply.
    fn delay(self) -> Duration {
        self.queueing() + self.call_time()
    }

    fn is_backlog(self) -> bool {
        self.backlog_calls * 2 > self.calls
    }

    fn improves_on(self, earlier: Self) -> bool {
        let added = self.concurrency() / earlier.concurrency() - 1.0;
        let gain = self.throughput() / earlier.throughput() - 1.0;
        // Much longer calls mean that the queue has only moved into the server.
        let waits_less = self.delay() <= earlier.delay().mul_f64(MAX_DELAY_RATIO) && self.call_time() <= earlier.call_time() * 2;
        gain >= added.max(0.0) * MIN_EFFICIENCY || (waits_less && gain >= -MAX_THROUGHPUT_LOSS)
    }

    fn is_worth_scaling(self) -> bool {
        let is_slow = self.time >= (MIN_CALL_TIME * self.calls).max(MIN_MESSAGE_TIME * self.messages);
        self.was_saturated && (is_slow || (self.queueing() >= MIN_QUEUEING && !self.is_backlog()))
    }
}

/// A trial that the search would like to start.
#[derive(Clone, Copy, Debug)]
pub struct Raise {
    pub from: u32,
    pub factor: u32,
    /// The average time per message in the last round.
    pub message_time: Duration,
}

#[derive(Debug)]
pub struct LimitSearch {
    limit: u32,
    round: Measurement,
    round_started: Instant,
    /// During a trial: the previous limit and its last round.
    baseline: Option<(u32, Measurement)>,
    failed_trials: u32,
    next_trial: Instant,
    overload: Overload,
    /// When a refusal or a timeout last changed the limit. Calls that started before that say nothing about the new one.
    lowered: Instant,
}

impl LimitSearch {
    pub fn new(limit: u32, now: Instant) -> Self {
        Self {
            limit,
            round: Measurement::default(),
            round_started: now,
            baseline: None,
            failed_trials: 0,
            next_trial: now,
            overload: Overload::default(),
            lowered: now,
        }
    }

    /// Starts from a number of calls that are in flight already.
    pub fn start_from(&mut self, calls: u32) {
        self.limit = self.limit.max(calls);
    }

    pub const fn limit(&self) -> u32 {
        self.limit
    }

    /// The limit is rising quickly, and short calls let it rise sooner.
    pub const fn is_ramping_up(&self) -> bool {
        self.baseline.is_some() && self.failed_trials == 0
    }

    /// Records a success. If that ends a round, it may start a trial that the caller `allows`.
    pub fn record(&mut self, sample: Sample, now: Instant, allows: impl Fn(Raise) -> bool) {
        self.overload.on_success();
        if sample.started < self.round_started {
            return;
        }
        self.round.calls += 1;
        self.round.messages = self.round.messages.saturating_add(sample.messages);
        self.round.in_flight += sample.in_flight;
        self.round.waiting = self.round.waiting.saturating_add(sample.waiting);
        self.round.time += now - sample.started;
        self.round.backlog_calls += u32::from(sample.messages >= BACKLOG_BATCH);
        self.round.was_saturated |= sample.waiting > 0 && sample.in_flight >= self.limit;
        if self.round.calls >= sample.in_flight && now - self.round_started >= MIN_ROUND {
            self.end_round(now, allows);
        }
    }

    /// The server answered busy to a call that started beside `others`.
    pub fn on_refused(&mut self, started: Instant, others: u32, now: Instant) {
        let settled = self.baseline.map_or(self.limit, |(limit, _)| limit);
        if started >= self.lowered
            && let Some(limit) = self.overload.on_refused(others, self.limit, settled, now)
        {
            self.lower(limit, now);
        }
    }

    /// A request has timed out that no other had overtaken, so it may have waited in the server's queue.
    pub fn on_timed_out(&mut self, started: Instant, now: Instant) {
        if started >= self.lowered && self.limit > 1 {
            self.lower(self.baseline.map_or(self.limit / 2, |(limit, _)| limit), now);
        }
    }

    fn lower(&mut self, limit: u32, now: Instant) {
        // One overload can take several steps, which count as one failed trial.
        if now >= self.next_trial {
            self.failed_trials += 1;
        }
        self.next_trial = now + TRIAL_BACKOFF.delay(self.failed_trials);
        self.limit = limit;
        self.baseline = None;
        self.lowered = now;
        self.round = Measurement::default();
        self.round_started = now;
    }

    fn end_round(&mut self, now: Instant, allows: impl Fn(Raise) -> bool) {
        let round = std::mem::take(&mut self.round);
        self.round_started = now;
        match self.baseline.take() {
            Some((_, earlier)) if round.improves_on(earlier) => self.failed_trials = 0,
            Some((limit, _)) => {
                self.limit = limit;
                self.failed_trials += 1;
                self.next_trial = now + TRIAL_BACKOFF.delay(self.failed_trials);
            }
            None => {}
        }
        let factors: &[u32] = if self.failed_trials == 0 { &[4, 2] } else { &[2] };
        let message_time = round.time / round.messages.max(1);
        let is_due = round.is_worth_scaling() && now >= self.next_trial && self.limit < MAX_CONNECTIONS.into();
        if is_due
            && let Some(factor) = factors.iter().copied().find(|&factor| allows(Raise { from: self.limit, factor, message_time }))
        {
            self.baseline = Some((self.limit, round));
            self.limit = (self.limit * factor).min(MAX_CONNECTIONS.into());
        } else if round.was_saturated && round.is_backlog() {
            self.limit = self.limit.max(BACKLOG_CONNECTIONS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_halve_the_limit_once_per_round() {
        let start = Instant::now();
        let later = |seconds| start + Duration::from_secs(seconds);
        let mut limit = LimitSearch::new(28, start);
        limit.on_timed_out(start, later(5));
        limit.on_timed_out(later(1), later(6));
        assert_eq!(limit.limit(), 14);
        limit.on_timed_out(later(5), later(10));
        assert_eq!(limit.limit(), 7);
    }

    /// The median number of calls in flight to a server with this many threads.
    fn settles_at(threads: u32, partitions: u32, call_time: Duration, messages: u32) -> u32 {
        let mut now = Instant::now();
        let mut limit = LimitSearch::new(1, now);
        let mut seen = Vec::new();
        for _ in 0..500 {
            let in_flight = limit.limit().min(partitions);
            let sample = Sample { started: now, messages, in_flight, waiting: partitions - in_flight };
            now += call_time * in_flight / in_flight.min(threads);
            for _ in 0..in_flight {
                limit.record(sample, now, |_| true);
            }
            seen.push(in_flight);
        }
        seen.sort_unstable();
        seen[seen.len() / 2]
    }

    #[test]
    fn grows_only_while_throughput_improves() {
        for (threads, partitions, expected) in [(1, 32, 1), (4, 32, 4), (20, 500, 32), (64, 18, 18), (64, 1, 1), (999, 999, 256)]
        {
            assert_eq!(
                settles_at(threads, partitions, Duration::from_millis(50), 10),
                expected,
                "{threads} threads, {partitions} partitions"
            );
        }
    }

    #[test]
    fn an_instant_handler_gets_connections_until_partitions_stop_waiting() {
        let instant = Duration::from_micros(300);
        assert_eq!(settles_at(64, 3, instant, 10), 1);
        assert_eq!(settles_at(64, 32, instant, 10), 16);
        assert_eq!(settles_at(1, 32, instant, 10), 1, "more connections would only move the queue into the server");
        assert_eq!(settles_at(64, 32, instant, 1000), 4, "a backlog is limited by CPU");
    }

    /// Makes rounds of calls to a server that refuses those beyond its slots. Returns how many it refused.
    fn refused(limit: &mut LimitSearch, now: &mut Instant, slots: u32, rounds: u32) -> u32 {
        let round = |_| {
            let calls = limit.limit();
            let started = *now;
            *now += Duration::from_millis(50);
            // A refusal is quick, so its connection is used several times.
            for others in (0..4).flat_map(|_| slots..calls) {
                limit.on_refused(started, others, *now);
            }
            let sample = Sample { started, messages: 1, in_flight: calls.min(slots), waiting: 1 };
            for _ in 0..sample.in_flight {
                limit.record(sample, *now, |_| true);
            }
            4 * calls.saturating_sub(slots)
        };
        (0..rounds).map(round).sum()
    }

    #[test]
    fn settles_at_the_slots_of_a_server_that_refuses_more_and_survives_its_outage() {
        for slots in [1, 3, 4, 10] {
            let mut now = Instant::now();
            let mut limit = LimitSearch::new(1, now);
            assert!(refused(&mut limit, &mut now, slots, 1000) < 50 * slots, "{slots} slots");
            assert_eq!(limit.limit(), slots);
            refused(&mut limit, &mut now, 0, 100);
            assert_eq!(limit.limit(), slots);
        }
    }

    #[test]
    fn a_shorter_wait_counts_although_the_rate_is_fixed() {
        let round = |in_flight, waiting, messages| Measurement {
            calls: 1,
            messages,
            in_flight,
            waiting,
            time: Duration::from_micros(200),
            ..Measurement::default()
        };
        assert!(round(4, 100, 1).improves_on(round(1, 200, 4)));
        assert!(!round(4, 790, 1).improves_on(round(1, 200, 4)));
    }
}
