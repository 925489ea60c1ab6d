//! Calls that meet a table while HBase is deleting it.

use hqueue_hbase::gateway::Gateways;
use hqueue_hbase::table::{self, TableName};
use hqueue_storage::store::MessageStore;
use hqueue_tests::PATIENCE;
use tokio::time::Instant;

use crate::support::{block_on, options, queue};

#[test]
fn a_table_that_is_being_deleted_causes_no_error() {
    block_on(async {
        let options = options();
        let (store, _orders) = queue(options.clone(), 1).await;
        let gateways = Gateways::new(options.gateway.clone());
        let name = TableName::new(&options.namespace, "orders");
        let deadline = Instant::now() + 6 * PATIENCE;
        let describe = async || table::describe(&gateways, &name, deadline).await.unwrap();
        let incarnation = describe().await.unwrap().identity.unwrap().incarnation;
        store.close().await;
        table::set_enabled(&gateways, &name, false, deadline).await.unwrap();

        // The loops do not pause, because a step of the deletion can take only a few milliseconds.
        let describing = async { while describe().await.is_some() {} };
        let disabling = async {
            while table::exists(&gateways, &name, deadline).await.unwrap() {
                table::set_enabled(&gateways, &name, false, deadline).await.unwrap();
            }
        };
        let remove = async || table::remove(&gateways, &name, incarnation, deadline).await.unwrap();
        tokio::join!(describing, disabling, remove(), remove());
        assert_eq!(describe().await, None);
    });
}
