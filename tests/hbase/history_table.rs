//! The table of a queue's history in HBase.

use std::sync::Arc;

use hqueue_hbase::gateway::Gateways;
use hqueue_hbase::table::{self, TableName};
use hqueue_storage::HistoryRow;
use hqueue_storage::admin::StoreAdmin;
use hqueue_storage::clock::{Clock, SystemClock};
use hqueue_storage::conformance::Queue;
use hqueue_storage::store::{MessageStore, QueueSpec};
use hqueue_tests::PATIENCE;
use tokio::time::{Instant, sleep};

use crate::support::{block_on, open, options, queue, spec};

#[test]
fn the_table_follows_its_queue_also_after_a_drop_that_left_it_behind() {
    block_on(async {
        let options = options();
        let (store, orders) = queue(options.clone(), 1).await;
        let kept = Queue::open(&store, QueueSpec { name: "kept".to_owned(), ..spec(1) }).await.unwrap();
        let gateways = Gateways::new(options.gateway.clone());
        let deadline = Instant::now() + 6 * PATIENCE;
        let name = |name: &str| TableName::new(&options.namespace, name);
        let describe = async |table: &str| table::describe(&gateways, &name(table), deadline).await.unwrap();
        let incarnation = async |queue: &str| describe(queue).await.unwrap().identity.unwrap().incarnation;
        let of_orders = format!("hqueue.history.{}", incarnation("orders").await.simple());
        let of_kept = format!("hqueue.history.{}", incarnation("kept").await.simple());
        for (queue, table) in [(&orders, &of_orders), (&kept, &of_kept)] {
            let history = queue.store.history_table().unwrap();
            assert_eq!(history.scan(0, "a".into().."z".into(), 9).await.unwrap(), []);
            assert_eq!(describe(table).await, None);
            history.append(vec![HistoryRow::new(0, "k".into(), "v".into(), 0)]).await.unwrap();
        }

        // HBase hides the row a minute after the queue's TTL, so this stands for one second.
        let history = orders.store.history_table().unwrap();
        assert_eq!(history.scan(0, "a".into().."z".into(), 9).await.unwrap().len(), 1);
        let in_an_hour = SystemClock::default().now_ms() + 3_600_000;
        history.append(vec![HistoryRow::new(1, "due".into(), "v".into(), in_an_hour)]).await.unwrap();
        history.append(vec![HistoryRow::new(0, "later".into(), "v".into(), 0)]).await.unwrap();
        store.set_storage_ttl("orders", -59_000).await.unwrap();
        while !history.scan(0, "a".into().."z".into(), 9).await.unwrap().is_empty() {
            assert!(Instant::now() < deadline, "the row does not expire");
            sleep(PATIENCE / 100).await;
        }
        assert_eq!(history.scan(1, "a".into().."z".into(), 9).await.unwrap().len(), 1, "a row about the future has expired");
        store.close().await;

        table::remove(&gateways, &name("orders"), incarnation("orders").await, deadline).await.unwrap();
        let marker = [&orders.spec.uid.as_bytes()[..], &[0xff, 0xff], name("orders").to_string().as_bytes()].concat();
        table::delete_rows(&gateways, b"hqueue:partitions", &[marker], deadline).await.unwrap();
        let store = open(options.clone(), Arc::new(SystemClock::default())).await.unwrap();
        while describe(&of_orders).await.is_some() {
            sleep(PATIENCE / 100).await;
        }
        assert!(describe(&of_kept).await.is_some());
        store.remove_queue("kept", kept.spec.uid).await.unwrap();
        assert_eq!(describe(&of_kept).await, None);
    });
}
