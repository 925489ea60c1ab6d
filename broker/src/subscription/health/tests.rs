use std::time::Duration;

use hqueue_delivery::{AttemptLimit, FailureOrigin, Reply, Suspicion};
use hqueue_metadata::SubscriptionConfig;
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::*;
use crate::subscription::outcome::{Outcome, UnclearFailure};

/// One endpoint, whose clock advances with every step.
struct Fixture {
    health: Health,
    streak: FailureStreak,
    now: Instant,
    /// The circumstances of the next calls.
    losses: u8,
    was_apart: bool,
    has_substitute: bool,
}

impl Fixture {
    fn new() -> Self {
        Self {
            health: Health::new(&SubscriptionConfig::default(), HealthPolicy::LISTENER),
            streak: FailureStreak::new(2),
            now: Instant::now(),
            losses: 0,
            was_apart: true,
            has_substitute: false,
        }
    }

    fn worker() -> Self {
        Self { health: Health::new(&SubscriptionConfig::default(), HealthPolicy::WORKER), ..Self::new() }
    }

    fn tick(&mut self) -> Instant {
        self.now += Duration::from_millis(1);
        self.now
    }

    fn begin(&mut self) -> Trial {
        let now = self.tick();
        self.health.begin(now)
    }

    fn end(&mut self, trial: Trial, message: i64, since: Option<Instant>, outcome: &Outcome) -> Reply {
        let Self { losses, was_apart, has_substitute, .. } = *self;
        let suspicion = Suspicion { failures: 1, since, losses };
        let case = Case {
            trial,
            outcome,
            messages: 1,
            first: place(message),
            suspicion,
            was_apart,
            has_substitute,
            origin: FailureOrigin::Call,
            attempt: 1,
            limit: AttemptLimit::of_subscriber(10),
            has_single_requests: false,
            retry_after: None,
            holds_up_others: false,
            waiting: 0,
        };
        let now = self.tick();
        reply_to(case, &mut self.health, &mut self.streak, None, now)
    }

    fn is_attempt(&mut self, message: i64, since: Option<Instant>, outcome: &Outcome) -> bool {
        let trial = self.begin();
        matches!(self.end(trial, message, since, outcome), Reply::Failed(failure) if failure.is_attempt)
    }

    fn consume(&mut self) {
        let trial = self.begin();
        self.health.on_consumed(trial);
        self.end(trial, 0, None, &Outcome::Consumed(1));
    }

    fn ping(&mut self, is_proof: bool) {
        self.health.on_ping_answered(is_proof);
    }
}

fn doubtful(has_timed_out: bool, can_ping: bool) -> Outcome {
    Outcome::Doubtful { reason: String::new(), doubt: UnclearFailure { has_timed_out, can_ping, may_be_too_large: false } }
}

#[test]
fn a_doubtful_failure_counts_only_after_a_success_since_the_previous_one() {
    let mut fixture = Fixture::new();
    let bad_gateway = doubtful(false, false);
    fixture.consume();
    assert!(!fixture.is_attempt(1, None, &bad_gateway));
    let since = Some(fixture.now);
    fixture.ping(false);
    assert!(!fixture.is_attempt(1, since, &bad_gateway));
    assert_eq!(fixture.health.state(fixture.now), State::Suspect);
    fixture.consume();
    assert!(fixture.is_attempt(1, since, &bad_gateway));
    assert!((2..9).all(|message| fixture.is_attempt(message, since, &bad_gateway)));
}

#[test]
fn calls_that_break_together_are_repeated_one_at_a_time() {
    let mut fixture = Fixture::new();
    let closed = doubtful(false, true);
    let since = Some(fixture.now);
    fixture.ping(true);
    for trial in [fixture.begin(), fixture.begin(), fixture.begin()] {
        assert_eq!(fixture.end(trial, 1, since, &closed), Reply::Inconclusive);
    }
    fixture.ping(true);
    for _ in 0..2 {
        assert!(fixture.health.is_serial(fixture.now));
        fixture.consume();
    }
    assert!(fixture.is_attempt(1, since, &closed));
    fixture.ping(true);
    assert!(!fixture.health.is_serial(fixture.now));
}

#[test]
fn a_call_that_hangs_while_later_ones_succeed_is_charged() {
    let mut fixture = Fixture::new();
    let hangs = fixture.begin();
    fixture.consume();
    assert!(matches!(fixture.end(hangs, 1, None, &doubtful(true, true)), Reply::Failed(failure) if failure.is_attempt));
    assert!(fixture.health.takes_calls(fixture.now));
}

#[test]
fn a_lost_worker_counts_only_against_a_job_in_quarantine() {
    let mut fixture = Fixture::worker();
    let lost = Outcome::Lost(String::new());
    fixture.health.continue_serial(16);
    for (losses, trial) in [(0, fixture.begin()), (1, fixture.begin())] {
        fixture.losses = losses;
        assert_eq!(fixture.end(trial, 1, None, &lost), Reply::Lost);
    }
    assert!(!fixture.health.is_serial(fixture.now));
    fixture.losses = 2;
    for was_apart in [false, true] {
        fixture.was_apart = was_apart;
        assert_eq!(fixture.is_attempt(1, None, &lost), was_apart);
    }
}

#[test]
fn a_worker_is_suspect_only_if_different_jobs_fail_and_then_uses_up_no_attempts() {
    let mut fixture = Fixture { has_substitute: true, ..Fixture::worker() };
    let failed = Outcome::Failed(String::new());
    assert!((0..5).all(|_| fixture.is_attempt(1, None, &failed)));
    assert_eq!(fixture.health.state(fixture.now), State::Healthy);
    let trial = fixture.begin();
    assert!(matches!(fixture.end(trial, 2, None, &failed), Reply::Failed(failure) if !failure.is_attempt), "it has to back off");
    assert_eq!(fixture.health.state(fixture.now), State::Suspect);
}

#[test]
fn few_messages_are_charged_without_evidence() {
    for failed in [Outcome::Failed(String::new()), Outcome::Overrun(String::new())] {
        let mut fixture = Fixture::new();
        assert_eq!([1, 2, 3, 1].map(|message| fixture.is_attempt(message, None, &failed)), [true, true, false, true]);
        fixture.streak.on_dead_letter(place(1));
        fixture.streak.release(place(2));
        assert_eq!((fixture.streak.dead_in(0), fixture.streak.take_changed()), (1, [0].into()));
        assert_eq!(
            [3, 4].map(|message| fixture.is_attempt(message, None, &failed)),
            [true, false],
            "a dead letter keeps its place"
        );
    }
}

fn place(message: i64) -> Place {
    (0, MessageId::new(message, 0))
}

/// Each broker has its own clock.
fn ask(asker: &mut Fixture, other: &mut Fixture) {
    let now = asker.tick();
    let other_now = other.tick();
    asker.streak.learn(&[("other".into(), Some(other.streak.evidence([].into(), other_now)))], now..now);
}

#[test]
fn brokers_with_different_clocks_share_the_limit() {
    let mut a = Fixture::new();
    let mut b = Fixture::new();
    b.now += Duration::from_secs(86_400);
    assert!(a.streak.charge(place(1), a.now) && a.streak.claim(place(2)));
    ask(&mut b, &mut a);
    assert!(!b.streak.charge(place(3), b.now), "the last place is claimed");
    b.streak.learn(&[("other".into(), None)], b.now..b.now);
    assert_eq!([3, 4].map(|n| b.streak.charge(place(n), b.now)), [true, false], "a silent broker loses only its claims");
    a.streak.on_dead_letter(place(1));
    b.streak.on_dead_letter(place(3));
    ask(&mut b, &mut a);
    assert!(b.streak.is_failing());
    a.streak.on_success(a.now);
    ask(&mut b, &mut a);
    assert_eq!(b.streak.dead(), 0);
}

#[test]
fn only_one_place_is_given_out_while_a_partition_has_no_count() {
    let Fixture { mut streak, now, .. } = Fixture::new();
    streak.set_complete(false, now);
    assert_eq!([1, 2].map(|n| streak.charge(place(n), now)), [true, false]);
    streak.set_complete(true, now);
    assert!(streak.charge(place(2), now));
}

#[test]
fn a_broker_that_stays_down_limits_the_places_for_only_a_minute() {
    let Fixture { mut streak, now, .. } = Fixture::new();
    let second_places = [0, 30, 60, 90, 1000].map(|seconds| {
        let now = now + Duration::from_secs(seconds);
        streak.on_success(now);
        streak.set_complete(false, now);
        streak.charge(place(1), now) && streak.charge(place(2), now)
    });
    assert_eq!(second_places, [false, false, true, true, false]);
}
