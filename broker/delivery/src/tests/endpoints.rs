//! After a restart, a new endpoint ends a backoff and a returning one does not. No time passes in these tests.

use super::*;

/// Has one message, for which the endpoints `a` and `b` were too busy.
fn backing_off() -> Fixture {
    let mut fixture = Fixture::new(Ordering::Key, 1, 1);
    fixture.delivery.handle(endpoints_are(&["a", "b"]), fixture.now);
    fixture.drain(|_| Reply::Busy { has_evidence: false });
    fixture.disk.flush(&mut fixture.delivery, fixture.now);
    fixture
}

fn is_retried_after(fixture: &mut Fixture, event: Event<'static>) -> bool {
    fixture.delivery.handle(event, fixture.now);
    fixture.next_call().is_some()
}

#[test]
fn only_an_unknown_address_ends_the_backoff() {
    let mut fixture = backing_off();
    fixture.restart();
    assert!(!is_retried_after(&mut fixture, endpoints_are(&["b"])));
    assert!(!is_retried_after(&mut fixture, endpoints_are(&["b", "a"])));
    assert!(is_retried_after(&mut fixture, endpoints_are(&["b", "a", "c"])));
}

#[test]
fn an_address_that_changes_between_two_owners_ends_the_backoff() {
    for (address, is_retried) in [("a", false), ("c", true)] {
        let mut fixture = backing_off();
        fixture.disk.endpoints = EndpointIds::of([address]);
        fixture.restart();
        assert_eq!(fixture.next_call().is_some(), is_retried, "{address}");
    }
}

#[test]
fn a_change_while_the_record_opens_is_not_lost() {
    let replaced = Event::EndpointsChanged { current: EndpointIds::of(["a"]), has_removed: true };
    for (event, is_retried) in [(endpoints_are(&["a"]), false), (endpoints_are(&["c"]), true), (replaced, true)] {
        let mut fixture = backing_off();
        fixture.delivery.replace(fixture.disk.start(&fixture.options, 0, fixture.now));
        assert_eq!(is_retried_after(&mut fixture, event), is_retried);
    }
}
