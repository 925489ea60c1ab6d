//! Decides how many connections an endpoint may use.
//!
//! With `--connections auto`, calls are measured in rounds. If work was waiting although all allowed connections were busy, the limit
//! is raised for a trial round. The new limit stays if throughput improved, or if partitions waited less at the same throughput;
//! otherwise it is reverted, and tried again later. A server that answers busy to the extra calls lowers the limit at once.

use std::time::Duration;

use hqueue_metadata::MAX_CONNECTIONS;
use hqueue_protocol::backoff::Backoff;
use tokio::time::Instant;

use super::overload::Overload;

const MIN_ROUND: Duration = Duration::from_millis(20);
/// Faster handlers are limited by CPU, where more connections only make the batches smaller.
const MIN_CALL_TIME: Duration = Duration::from_millis(1);
const MIN_MESSAGE_TIME: Duration = Duration::from_micros(50);
/// The exception is a backlog of small messages, where a few connections hide the round trips. The gain is too noisy to measure.
const BACKLOG_BATCH: u32 = 1000;
const BACKLOG_CONNECTIONS: u32 = 4;
/// Each added connection must deliver this fraction of what an existing one did.
const MIN_EFFICIENCY: f64 = 0.15;
/// Even a fast handler gets a trial if partitions wait this long for a connection.
const MIN_QUEUEING: Duration = Duration::from_millis(1);
/// Such a trial has to cut the delay to this fraction, and may lose no more than the second one of the throughput.
const MAX_DELAY_RATIO: f64 = 0.8;
const MAX_THROUGHPUT_LOSS: f64 = 0.1;
/// A stream starts with this many calls, so that a few slow partitions do not hold up the others.
const STREAM_CALLS: u32 = 8;
const TRIAL_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
const CEILING_BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(600));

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

#[derive(Clone, Copy, Debug)]
struct Requests {
    timeout: Duration,
    fastest: Duration,
    latest: Duration,
}

impl Requests {
    /// Whether they could time out in the server's queue if there were `factor` times as many.
    fn may_time_out(self, round: Measurement, factor: u32) -> bool {
        let time = self.latest.max(round.time / round.messages.max(1));
        let is_queueing = time > self.fastest.saturating_add(self.fastest / 4);
        // The queue may still be growing, and the times vary.
        is_queueing && time * 2 * factor > self.timeout
    }
}

#[derive(Debug)]
pub struct ConcurrencyLimit {
    is_auto: bool,
    /// Set if each message is a request of its own.
    requests: Option<Requests>,
    limit: u32,
    round: Measurement,
    round_started: Instant,
    /// During a trial: the previous limit and its last round.
    baseline: Option<(u32, Measurement)>,
    failed_trials: u32,
    next_trial: Instant,
    /// What the server was found to serve, and until when that is assumed.
    ceiling: Option<(u32, Instant)>,
    failed_probes: u32,
    overload: Overload,
    /// When refusals last changed the limit.
    lowered: Instant,
}

impl ConcurrencyLimit {
    pub fn new(limit: u32, is_auto: bool, now: Instant) -> Self {
        Self {
            is_auto,
            requests: None,
            limit,
            round: Measurement::default(),
            round_started: now,
            baseline: None,
            failed_trials: 0,
            next_trial: now,
            ceiling: None,
            failed_probes: 0,
            overload: Overload::default(),
            lowered: now,
        }
    }

    /// Each message is a request with this timeout.
    pub const fn for_round_trips(self, timeout: Duration) -> Self {
        Self { requests: Some(Requests { timeout, fastest: Duration::MAX, latest: Duration::ZERO }), ..self }
    }

    /// Starts from a number of calls that are in flight already.
    pub fn start_from(&mut self, calls: u32) {
        if self.is_auto {
            self.limit = self.limit.max(calls);
        }
    }

    pub fn for_stream(self) -> Self {
        Self { limit: if self.is_auto { self.limit.max(STREAM_CALLS) } else { self.limit }, ..self }
    }

    pub const fn is_auto(&self) -> bool {
        self.is_auto
    }

    pub const fn limit(&self) -> u32 {
        self.limit
    }

    /// The most connections that may be open.
    pub fn ceiling(&self, now: Instant) -> u32 {
        self.ceiling.filter(|(_, until)| now < *until).map_or(MAX_CONNECTIONS.into(), |(ceiling, _)| ceiling)
    }

    /// The limit is rising quickly, and short calls let it rise sooner.
    pub const fn is_ramping_up(&self) -> bool {
        self.baseline.is_some() && self.failed_trials == 0
    }

    pub fn record(&mut self, sample: Sample, now: Instant) {
        self.overload.on_success();
        if let Some(requests) = &mut self.requests {
            requests.latest = (now - sample.started) / sample.messages.max(1);
            requests.fastest = requests.fastest.min(requests.latest);
        }
        if !self.is_auto || sample.started < self.round_started {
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
            self.end_round(now);
        }
    }

    /// The server answered busy to a call that started beside `others`.
    pub fn on_refused(&mut self, started: Instant, others: u32, now: Instant) {
        let settled = self.baseline.map_or(self.limit, |(limit, _)| limit);
        if self.is_auto
            && started >= self.lowered
            && let Some(limit) = self.overload.on_refused(others, self.limit, settled, now)
        {
            self.lower(limit, now);
        }
    }

    /// A request has timed out that no other had overtaken, so it may have waited in the server's queue.
    pub fn on_timed_out(&mut self, started: Instant, now: Instant) {
        if self.is_auto && self.requests.is_some() && started >= self.lowered && self.limit > 1 {
            self.lower(self.baseline.map_or(self.limit / 2, |(limit, _)| limit), now);
        }
    }

    fn lower(&mut self, limit: u32, now: Instant) {
        // One overload can take several steps, which count as one failed trial.
        self.failed_trials += u32::from(now >= self.next_trial);
        self.next_trial = now + TRIAL_BACKOFF.delay(self.failed_trials);
        self.limit = limit;
        self.baseline = None;
        self.lowered = now;
        self.round = Measurement::default();
        self.round_started = now;
    }

    /// The server did not serve another connection beside `open` others. `auto` then leaves one of those to other clients.
    pub fn on_probe_failed(&mut self, open: u32, now: Instant) {
        self.failed_probes += u32::from(self.ceiling.is_none_or(|(_, until)| now >= until));
        let until = now + CEILING_BACKOFF.delay(self.failed_probes);
        self.ceiling = Some((open.saturating_sub(self.is_auto.into()).max(1), until));
    }

    /// Probes that failed during an outage say nothing about the server's capacity.
    pub fn on_recovered(&mut self) {
        self.ceiling = None;
        self.failed_probes = 0;
    }

    fn end_round(&mut self, now: Instant) {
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
        let factor = factors.iter().find(|factor| !self.requests.is_some_and(|requests| requests.may_time_out(round, **factor)));
        let is_due = round.is_worth_scaling() && now >= self.next_trial && self.limit < self.ceiling(now);
        if let Some(factor) = factor.filter(|_| is_due) {
            self.baseline = Some((self.limit, round));
            self.limit = (self.limit * factor).min(MAX_CONNECTIONS.into());
        } else if round.was_saturated && round.is_backlog() {
            self.limit = self.limit.max(BACKLOG_CONNECTIONS);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// The longest request to a server with this many threads, which serves a backlog in the order of arrival.
    fn longest_request(threads: usize, time: Duration, timeout: Duration) -> Duration {
        let mut now = Instant::now();
        let mut limit = ConcurrencyLimit::new(1, true, now).for_round_trips(timeout);
        let mut free_at = VecDeque::from(vec![now; threads]);
        let mut requests = VecDeque::new();
        let mut longest = Duration::ZERO;
        for _ in 0..5000 {
            while requests.len() < limit.limit() as usize {
                let end = free_at.pop_front().unwrap().max(now) + time;
                free_at.push_back(end);
                requests.push_back((now, end));
            }
            let in_flight = requests.len().try_into().unwrap();
            let (started, end) = requests.pop_front().unwrap();
            now = end;
            longest = longest.max(end - started);
            limit.record(Sample { started, messages: 1, in_flight, waiting: 1 }, now);
        }
        longest
    }

    #[test]
    fn requests_do_not_time_out_in_the_queue_of_a_thread_pool() {
        for (threads, millis, timeout) in [(8, 500, 5), (4, 1000, 5), (4, 1000, 30), (1, 2000, 30), (32, 3000, 30)] {
            let timeout = Duration::from_secs(timeout);
            let longest = longest_request(threads, Duration::from_millis(millis), timeout);
            assert!(longest < timeout, "{threads} threads of {millis} ms: {longest:?}");
        }
    }

    #[test]
    fn timeouts_halve_the_limit_once_per_round() {
        let start = Instant::now();
        let later = |seconds| start + Duration::from_secs(seconds);
        let mut limit = ConcurrencyLimit::new(28, true, start).for_round_trips(Duration::from_secs(5));
        limit.on_timed_out(start, later(5));
        limit.on_timed_out(later(1), later(6));
        assert_eq!(limit.limit(), 14);
        limit.on_timed_out(later(5), later(10));
        assert_eq!(limit.limit(), 7);
    }

    /// The median number of calls in flight to a server with this many threads.
    fn settles_at(threads: u32, partitions: u32, call_time: Duration, messages: u32) -> u32 {
        let mut now = Instant::now();
        let mut limit = ConcurrencyLimit::new(1, true, now);
        let mut seen = Vec::new();
        for _ in 0..500 {
            let in_flight = limit.limit().min(partitions);
            let sample = Sample { started: now, messages, in_flight, waiting: partitions - in_flight };
            now += call_time * in_flight / in_flight.min(threads);
            for _ in 0..in_flight {
                limit.record(sample, now);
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
    fn refused(limit: &mut ConcurrencyLimit, now: &mut Instant, slots: u32, rounds: u32) -> u32 {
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
                limit.record(sample, *now);
            }
            4 * calls.saturating_sub(slots)
        };
        (0..rounds).map(round).sum()
    }

    #[test]
    fn settles_at_the_slots_of_a_server_that_refuses_more_and_survives_its_outage() {
        for slots in [1, 3, 4, 10] {
            let mut now = Instant::now();
            let mut limit = ConcurrencyLimit::new(1, true, now);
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
