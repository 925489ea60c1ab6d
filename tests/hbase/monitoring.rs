//! Lag, expiry counts and metrics with messages in HBase.

use hqueue_hbase::store::HBaseOptions;
use hqueue_protocol::id::MessageId;
use hqueue_storage::store::{Backlog, Count, MessageStore};
use hqueue_tests::hbase::HBase;
use hqueue_tests::{Broker, openmetrics};

use crate::support::{block_on, options, queue};

#[test]
fn metrics_are_valid_openmetrics() {
    let flags = ["--store", "hbase", "--hbase", HBase::shared().gateway(), "--hbase-namespace", &options().namespace];
    openmetrics::check(&Broker::with_flags(&flags));
}

#[test]
fn lag_reads_no_message_bodies() {
    block_on(async {
        for tail_bytes in [0, 1 << 30] {
            let (store, queue) = queue(HBaseOptions { tail_bytes, ..options() }, 1).await;
            let body = "x".repeat(100_000);
            let common = queue.put_as(0, "common", &[&body[..]; 20]).await;
            let rare = queue.put_as(0, "rare", &[&body]).await;
            for (topic, messages, oldest) in
                [(None, 21, Some(common[0])), (Some("rare"), 1, Some(rare[0])), (Some("absent"), 0, None)]
            {
                let backlog = queue.store.backlog(0, MessageId::MIN, topic.into_iter().map(Vec::from).collect()).await.unwrap();
                assert_eq!(backlog, Some(Backlog::new(Count { messages, exact: true }, oldest)), "{topic:?}");
            }
            queue.put_as(0, "common", &["later"]).await;
            let absent = queue.put_as(0, "absent", &["later"]).await;
            for (topic, messages, oldest) in [("common", 21, common[0]), ("rare", 1, rare[0]), ("absent", 1, absent[0])] {
                let backlog = queue.store.backlog(0, MessageId::MIN, [topic.into()].into()).await.unwrap();
                assert_eq!(backlog, Some(Backlog::new(Count { messages, exact: true }, Some(oldest))), "{topic} again");
            }
            assert!(store.counters().disk_read_bytes < 10_000, "{:?}", store.counters());
        }
    });
}

#[test]
fn a_put_that_hbase_rejects_is_not_counted_as_expired() {
    block_on(async {
        let (_store, queue) = queue(options(), 1).await;
        queue.put(0, &["before"]).await;
        let error = queue.try_put(0, &[&"x".repeat(21 << 20)]).await.unwrap_err();
        assert!(!error.is_retryable(), "{error}");
        queue.put(0, &["after"]).await;
        assert_eq!(queue.all(0).await.messages.iter().map(|message| message.number).collect::<Vec<_>>(), [0, 1]);
    });
}
