//! Cancelling, retrying and listing jobs through any broker.

use hqueue_tests::cluster::SHORT;
use hqueue_tests::job_changes::PendingChanges;
use hqueue_tests::postgres::Postgres;

use crate::cluster::{name, owners, start, wait_until_even};

#[test]
fn changes_through_another_broker_survive_the_owner() {
    let url = Postgres::shared_url();
    let mut brokers = start([&url, &url], SHORT);
    brokers[0].create("q", 1);
    wait_until_even(&brokers, "q");
    let owner = usize::from(owners(&brokers[0], "q").unwrap() == [name(&brokers[1])]);
    let changes = PendingChanges::begin(&brokers[1 - owner]);
    changes.check_pending(&brokers[1 - owner]);
    brokers[owner].kill();
    changes.check_pending(&brokers[1 - owner]);
    changes.finish(&brokers[1 - owner]);
}
