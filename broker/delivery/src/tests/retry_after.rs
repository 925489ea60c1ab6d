//! An error's `Retry-After` is the shortest wait of its messages.

use super::*;
use crate::{RetryAfter, Verdict};

const HOUR: Duration = Duration::from_secs(3600);
const MOMENT: Duration = Duration::from_millis(5);

fn failure(verdict: Verdict, wait: Duration, is_for_batch: bool) -> Reply {
    Reply::Failed(Failure { retry_after: Some(RetryAfter { wait, is_for_batch }), ..verdict.to_failure(false) })
}

/// Has one message, which has failed twice. The second response has asked for this wait.
fn waiting(verdict: Verdict, wait: Duration) -> Fixture {
    let mut fixture = Fixture::new(Ordering::Key, 1, 1);
    fixture.delivery.handle(endpoints_are(&["a"]), fixture.now);
    fixture.drain(|_| Reply::Failed(verdict.to_failure(false)));
    pass(&mut fixture, HOUR);
    fixture.drain(|_| failure(verdict, wait, false));
    fixture
}

fn pass(fixture: &mut Fixture, time: Duration) {
    fixture.now += time;
    fixture.delivery.handle(Event::Tick { memory: usize::MAX / 2 }, fixture.now);
}

fn is_sent_after(fixture: &mut Fixture, time: Duration) -> bool {
    pass(fixture, time);
    fixture.next_call().is_some()
}

fn try_to_wake(fixture: &mut Fixture) {
    let options = fixture.options.clone();
    for event in [Event::Recovered(None), Event::Rerouted] {
        fixture.delivery.handle(event, fixture.now);
    }
    fixture.delivery.handle_with(options, |options| Event::Reconfigured(options, Parallelism::NONE), fixture.now);
}

#[test]
fn it_outlasts_a_restart_other_successes_and_new_options() {
    for verdict in [Verdict::Counted, Verdict::EndpointsFault] {
        let mut fixture = waiting(verdict, HOUR);
        fixture.disk.flush(&mut fixture.delivery, fixture.now);
        fixture.restart();
        try_to_wake(&mut fixture);
        assert!(!is_sent_after(&mut fixture, HOUR - Duration::from_secs(2)), "{verdict:?}");
        assert!(is_sent_after(&mut fixture, Duration::from_secs(4)), "{verdict:?}");
    }
}

#[test]
fn a_resume_or_a_changed_endpoint_ends_it() {
    for verdict in [Verdict::Counted, Verdict::EndpointsFault] {
        for event in [Event::Resume(1), Event::EndpointsChanged { current: EndpointIds::of(["a"]), has_removed: true }] {
            let mut fixture = waiting(verdict, HOUR);
            fixture.delivery.handle(event, fixture.now);
            assert!(is_sent_after(&mut fixture, Duration::ZERO), "{verdict:?}");
        }
    }
}

#[test]
fn a_longer_backoff_applies_until_another_message_succeeds() {
    let mut fixture = waiting(Verdict::EndpointsFault, MOMENT);
    assert!(!is_sent_after(&mut fixture, 2 * MOMENT));

    let mut fixture = waiting(Verdict::EndpointsFault, MOMENT);
    try_to_wake(&mut fixture);
    assert!(!is_sent_after(&mut fixture, MOMENT / 2));
    assert!(is_sent_after(&mut fixture, MOMENT));
}

#[test]
fn the_rest_of_a_call_waits_only_if_it_was_in_the_request() {
    for is_for_batch in [false, true] {
        let mut fixture = Fixture::new(Ordering::None, 8, 1);
        let mut calls = 0;
        fixture.drain(|_| {
            calls += 1;
            if calls == 1 { failure(Verdict::Counted, HOUR, is_for_batch) } else { Reply::All }
        });
        assert_eq!(calls == 1, is_for_batch, "{calls} calls");
    }
}
