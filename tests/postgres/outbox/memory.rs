//! Large rows under a memory limit.

use hqueue_tests::Broker;

use super::rig::{database, values, wait_until_relayed};

#[test]
fn large_rows_for_many_queues_stay_within_the_memory_limit() {
    let server = database();
    let broker = Broker::with_flags(&["--outbox", &server.url(), "--memory-limit", "128MiB"]);
    for n in 1..=40 {
        // These settings make a queue's usual batch much smaller than its row.
        broker.run(&["create", &format!("q{n}"), "--partitions", "32", "--max-bytes", "8MB", "--compression", "zstd"]).text();
    }
    let before = broker.figures().rss_bytes;
    server.sql("SELECT count(hqueue_outbox.put('q' || n, 't', repeat('v', 4000000))) FROM generate_series(1, 40) n");
    wait_until_relayed(&server);
    let growth_mib = broker.figures().peak_rss_bytes.saturating_sub(before) >> 20;
    assert!(growth_mib < 104, "{growth_mib} MiB");
    assert_eq!(server.sql("SELECT count(*) FROM hqueue_outbox.failed").trim(), "0");
    assert_eq!(values(&broker, "q40").iter().map(String::len).collect::<Vec<_>>(), [4_000_000]);
}
