use std::time::Duration;

use hqueue_metadata::SubscriptionOptions;
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::*;
use crate::subscription::delivery::{Reply, Suspicion};
use crate::subscription::outcome::{Doubt, Outcome};

/// One endpoint, whose clock advances with every step.
struct Fixture {
    health: Health,
    guards: [Guard; 2],
    now: Instant,
}

impl Fixture {
    fn new() -> Self {
        let options = SubscriptionOptions { max_dead_in_a_row: 2, ..Default::default() };
        Self { health: Health::new(&options), guards: [Guard::new(&options), Guard::new(&options)], now: Instant::now() }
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
        let (first, suspicion, now) = (Some((0, MessageId::new(message, 0))), Suspicion { failures: 1, since }, self.tick());
        let case = Case { trial, outcome, messages: 1, first, suspicion, has_substitute: false, waiting: 0 };
        judge(case, &mut self.health, self.guards.each_mut(), now)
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
        let now = self.tick();
        self.health.on_ping_answered(is_proof, now);
    }
}

fn doubtful(has_timed_out: bool, can_ping: bool) -> Outcome {
    Outcome::Doubtful { reason: String::new(), doubt: Doubt { has_timed_out, can_ping, may_be_too_large: false } }
}

#[test]
fn a_doubtful_failure_counts_only_after_a_success_since_the_previous_one() {
    let (mut fixture, bad_gateway) = (Fixture::new(), doubtful(false, false));
    fixture.consume();
    assert!(!fixture.is_attempt(1, None, &bad_gateway));
    let since = Some(fixture.now);
    fixture.ping(false);
    assert!(!fixture.is_attempt(1, since, &bad_gateway));
    assert_eq!(fixture.health.state(fixture.now), State::Suspect);
    fixture.consume();
    assert!(fixture.is_attempt(1, since, &bad_gateway));
    assert!(!fixture.is_attempt(2, since, &bad_gateway), "one success is evidence against one message");
}

#[test]
fn calls_that_break_together_are_repeated_one_at_a_time() {
    let (mut fixture, closed) = (Fixture::new(), doubtful(false, true));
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
fn the_guard_charges_few_messages_and_refunds_an_outage() {
    let (mut fixture, failed) = (Fixture::new(), Outcome::Failed(String::new()));
    assert_eq!([1, 2, 3, 1].map(|message| fixture.is_attempt(message, None, &failed)), [true, true, false, true]);
    let mut refunds = Refunds::new();
    fixture.guards[0].clone().reset(Some(&mut refunds));
    assert_eq!(refunds, [((0, MessageId::new(1, 0)), 2), ((0, MessageId::new(2, 0)), 1)].into());
    fixture.guards[1].on_dead_letter((0, MessageId::new(1, 0)));
    fixture.now += Duration::from_secs(3600);
    assert_eq!([3, 4].map(|message| fixture.is_attempt(message, None, &failed)), [true, false], "only a stale place is reused");
}
