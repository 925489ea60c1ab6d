//! A correction of one broker's clock reaches the others.

use hqueue_tests::clock::{LateClock, check_nothing_is_early};
use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, PATIENCE, wait};

use crate::cluster::{setup, wait_until_even};

#[test]
fn the_next_owner_ends_nothing_early_that_came_under_a_clock_that_was_behind() {
    let url = Postgres::shared_url();
    let (clock, mut first) = LateClock::start(setup(&url, "10s"));
    first.run(&["balancer", "off"]).text();
    let next = [Broker::with(setup(&url, "10s"))];
    clock.set("+0");
    assert_eq!(first.scan("q", 0).len(), 1);
    wait("the jump is recorded", PATIENCE, || first.log().contains("recorded the jump"));
    first.stop();
    wait_until_even(&next, "q");
    check_nothing_is_early(&next[0]);
}
