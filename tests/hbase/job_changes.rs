//! Cancelling, retrying and listing jobs through any broker.

use hqueue_hbase::gateway::Gateways;
use hqueue_hbase::table::{self, TableName};
use hqueue_tests::cluster::SHORT;
use hqueue_tests::hbase::HBase;
use hqueue_tests::job_changes::PendingChanges;
use hqueue_tests::{Broker, Cluster, PATIENCE, wait};
use tokio::time::Instant;

use crate::support::{block_on, options};

/// The first entry creates the table, which can take seconds. Jobs do not wait for that, so a crash meanwhile leaves them `unknown`.
fn wait_for_history_table(broker: &Broker) {
    let description = broker.run(&["describe", "q"]);
    let namespace = description.text().split("hbase.table = ").nth(1).unwrap().split(':').next().unwrap();
    let is_enabled = async || {
        let gateways = Gateways::new(options().gateway);
        let deadline = Instant::now() + PATIENCE;
        let messages = table::describe(&gateways, &TableName::new(namespace, "q"), deadline).await.unwrap().unwrap();
        let history = TableName::new(namespace, &format!("hqueue.history.{}", messages.identity.unwrap().incarnation.simple()));
        table::exists(&gateways, &history, deadline).await.unwrap()
            && table::is_enabled(&gateways, &history, deadline).await.unwrap_or(false)
    };
    wait("the history has a table", 2 * PATIENCE, || block_on(is_enabled()));
}

#[test]
fn changes_through_another_broker_survive_the_owner() {
    let mut cluster = Cluster::in_hbase(2, SHORT, HBase::shared().gateway());
    cluster.brokers[0].create("q", 1);
    cluster.wait_until_owned("q", 1);
    let owner = cluster.owner("q", 0).unwrap();
    let changes = PendingChanges::begin_with(&cluster.brokers[1 - owner], || wait_for_history_table(&cluster.brokers[owner]));
    changes.check_pending(&cluster.brokers[1 - owner]);
    cluster.brokers[owner].kill();
    changes.check_pending(&cluster.brokers[1 - owner]);
    changes.finish(&cluster.brokers[1 - owner]);
}
