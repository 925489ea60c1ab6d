//! Ids and running numbers across handovers, failed puts and slow changes.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hqueue_hbase::gateway::{GatewayOptions, Gateways};
use hqueue_hbase::store::HBaseOptions;
use hqueue_hbase::table::{self, TableName};
use hqueue_protocol::id::MessageId;
use hqueue_storage::admin::StoreAdmin;
use hqueue_storage::clock::SystemClock;
use hqueue_storage::conformance::{Queue, batch};
use hqueue_tests::Cluster;
use hqueue_tests::cluster::SESSION;
use hqueue_tests::hbase::HBase;
use tokio::time::Instant;

use crate::gate::Gate;
use crate::support::{open, options, queue};

#[test]
fn graceful_moves_keep_ids_on_the_clock() {
    let cluster = Cluster::in_hbase(2, SESSION, HBase::shared().gateway());
    cluster.brokers[0].create("q", 2);
    cluster.wait_until_even("q", 2, &[0, 1]);
    let partition = cluster.partition_of("q", 0);
    let mut is_late = false;
    for owner in [1, 0, 1] {
        let (former, next) = (&cluster.brokers[1 - owner], &cluster.brokers[owner]);
        former.put("q", partition, &["before"]);
        next.run(&["move", "q", &partition.to_string(), &next.address()]).text();
        let id = next.put("q", partition, &["after"])[0];
        let now_ms = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap();
        // A release that a busy HBase does not answer in time counts as a crash.
        is_late |= former.log().contains("waiting for the store to answer all puts");
        assert!(id.timestamp <= now_ms || is_late, "{id} is ahead of {now_ms}");
    }
}

#[tokio::test]
async fn a_put_that_times_out_leaves_no_gap_in_the_numbers() {
    let options = options();
    let gate = Gate::new(&options, "never stored").await;
    let (_store, first) = queue(HBaseOptions { write_patience: Duration::from_secs(20), ..gate.options.clone() }, 1).await;
    first.put(0, &["before"]).await;
    let failed = first.store.append(0, batch("t", &["never stored"; 300])).unwrap();
    gate.reached().await;
    let overtaking = first.store.append(0, batch("t", &["overtaking"; 300])).unwrap();
    assert!(failed.done.await.unwrap().unwrap_err().is_retryable());
    overtaking.done.await.unwrap().unwrap();
    first.put(0, &["after"]).await;

    let store = open(options, Arc::new(SystemClock::default())).await.unwrap();
    for queue in [&first, &Queue::open(&store, first.spec.clone()).await.unwrap()] {
        let found = queue.all(0).await;
        assert!(found.messages.iter().map(|message| message.number).eq(0..302) && found.missing.is_empty());
        assert_eq!(queue.count(0, MessageId::MIN, &[], 0).await, (302, true));
    }
}

#[tokio::test]
async fn a_ttl_change_without_an_answer_is_awaited() {
    let options = options();
    let (store, _queue) = queue(options.clone(), 1).await;
    let (name, deadline) = (TableName::new(&options.namespace, "orders"), Instant::now() + Duration::from_secs(120));
    let gate = Gate::new(&options, "modifyTable").await;
    let impatient = Gateways::new(GatewayOptions { call_timeout: Duration::from_secs(3), ..gate.options.gateway.clone() });
    // The gate never opens. The change takes effect without an answer, as a slow one does.
    let take_effect = async {
        gate.reached().await;
        store.set_storage_ttl("orders", 7_200_000).await.unwrap();
    };
    let (changed, ()) = tokio::join!(table::set_ttl(&impatient, &name, Some(7260), deadline), take_effect);
    changed.unwrap();
}
