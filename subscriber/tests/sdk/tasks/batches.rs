//! Enqueues that share a batch.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use hqueue::tasks::Tasks;
use tokio::runtime::{Builder, Runtime};

use super::{GREET, REPORT, greeting, stored};
use crate::support::Broker;
use crate::support::lossy::Lossy;

#[tokio::test(flavor = "multi_thread")]
async fn each_gets_its_own_receipt_although_a_reply_is_lost() {
    let mut broker = Broker::start().await;
    let (proxy, client) = Lossy::connect(&broker).await;
    let tasks = Tasks::with_client("jobs", &client);
    proxy.lose_reply("publish");
    let enqueue = |number: usize| {
        let tasks = tasks.clone();
        tokio::spawn(async move { tasks.enqueue(&GREET, &greeting(&number.to_string())).await.unwrap() })
    };
    let receipts = join_all((0..500).map(enqueue)).await;
    let values: HashMap<_, _> = stored(&tasks).await.into_iter().map(|job| ((job.partition, job.id), job.value)).collect();
    assert_eq!(values.len(), receipts.len());
    for (number, receipt) in receipts.into_iter().map(Result::unwrap).enumerate() {
        assert_eq!(values[&(receipt.partition, receipt.ids[0])], format!(r#"{{"name":"{number}"}}"#));
    }
    broker.stop().await;
}

#[tokio::test]
async fn one_that_is_dropped_while_it_waits_is_never_sent() {
    let mut broker = Broker::start().await;
    let tasks = Tasks::with_client("jobs", &broker.connect().await);
    tasks.enqueue(&REPORT, &()).await.unwrap();
    assert_eq!(tasks.enqueue(&REPORT, &()).now_or_never(), None);
    tasks.enqueue(&REPORT, &()).await.unwrap();
    assert_eq!(stored(&tasks).await.len(), 2);
    broker.stop().await;
}

#[test]
fn a_runtime_does_not_depend_on_another_that_is_idle_or_gone() {
    let server = Runtime::new().unwrap();
    let mut broker = server.block_on(Broker::start());
    let tasks = Tasks::with_client("jobs", &server.block_on(broker.connect())).retry_for(Duration::MAX);
    let enqueue_on_new_runtime = || {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(tasks.enqueue(&REPORT, &())).unwrap();
        runtime
    };
    drop([enqueue_on_new_runtime(), enqueue_on_new_runtime()]);
    drop(enqueue_on_new_runtime());
    assert_eq!(server.block_on(stored(&tasks)).len(), 3);
    server.block_on(broker.stop());
}
