//! Cancelling, retrying and listing jobs through any broker.

use hqueue_tests::Cluster;
use hqueue_tests::cluster::SHORT;
use hqueue_tests::hbase::HBase;
use hqueue_tests::job_changes::PendingChanges;

#[test]
fn changes_through_another_broker_survive_the_owner() {
    let mut cluster = Cluster::in_hbase(2, SHORT, HBase::shared().gateway());
    cluster.brokers[0].create("q", 1);
    cluster.wait_until_owned("q", 1);
    let owner = cluster.owner("q", 0).unwrap();
    let changes = PendingChanges::begin(&cluster.brokers[1 - owner]);
    changes.check_pending(&cluster.brokers[1 - owner]);
    cluster.brokers[owner].kill();
    changes.check_pending(&cluster.brokers[1 - owner]);
    changes.finish(&cluster.brokers[1 - owner]);
}
