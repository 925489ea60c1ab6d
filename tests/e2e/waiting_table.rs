//! What backups and adoptions do with the table of waiting messages.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use hqueue_storage::clock::SystemClock;
use hqueue_storage::conformance::Queue;
use hqueue_storage::delayed::{Change, DelayTable};
use hqueue_storage::disk::RealDisk;
use hqueue_storage::log::{SegmentStore, StoreOptions};
use hqueue_storage::store::{MessageStore, QueueSpec};
use hqueue_tests::{Broker, run};

/// Works on the table of queue `q`, in a data directory that no broker uses.
fn with_table<T>(data: &Path, work: impl AsyncFnOnce(&dyn DelayTable) -> T) -> T {
    let uid = fs::read_to_string(data.join("queues/q/uid")).unwrap().trim().parse().unwrap();
    let spec = QueueSpec { name: "q".to_owned(), uid, partitions: 1, ttl_ms: 3_600_000, hold_ms: None, limit: None };
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let store = SegmentStore::open(StoreOptions::new(data), Arc::new(SystemClock::default()), Arc::new(RealDisk)).unwrap();
        let table = Queue::open(&store, spec).await.unwrap().store.waiting_table().unwrap();
        table.acquire(0).await.unwrap();
        let result = work(&*table).await;
        store.close().await;
        result
    })
}

fn rows(data: &Path) -> usize {
    with_table(data, async |table| table.scan(0, "a".into().."z".into(), 9).await.unwrap().len())
}

#[test]
fn a_backup_has_the_table_and_an_adopted_queue_does_not() {
    let mut broker = Broker::start();
    let dir = tempfile::tempdir().unwrap();
    broker.create("q", 1);
    broker.put("q", 0, &["m"]);
    broker.stop();
    with_table(&broker.data(), async |table| table.write(0, vec![Change::put("k".into(), "v")]).await.unwrap());
    broker.restart();
    let copy = dir.path().join("copy");
    broker.run(&["backup", copy.to_str().unwrap()]).text();
    run(["verify", copy.to_str().unwrap()], b"").text();
    assert_eq!(rows(&copy), 1);

    let mut broker = Broker::start();
    fs::rename(copy.join("queues/q"), broker.data().join("queues/q")).unwrap();
    broker.run(&["create", "q", "--partitions", "1", "--ttl", "1d", "--adopt"]).text();
    assert_eq!(broker.scan("q", 0).len(), 1);
    broker.stop();
    assert_eq!(rows(&broker.data()), 0);
}

#[test]
fn a_backup_says_that_it_omits_a_damaged_table() {
    let mut broker = Broker::start();
    let dir = tempfile::tempdir().unwrap();
    broker.create("q", 1);
    broker.stop();
    with_table(&broker.data(), async |table| table.write(0, vec![Change::put("k".into(), "v")]).await.unwrap());
    fs::write(broker.data().join("queues/q/waiting/journal"), "damaged").unwrap();
    broker.restart();
    let copy = dir.path().join("copy");
    for done in [broker.run(&["backup", copy.to_str().unwrap()]), run(["verify", copy.to_str().unwrap()], b"")] {
        assert!(done.to_string().contains("of queue q is damaged and was left out"), "{done}");
        done.text();
    }
    broker.stop();
    fs::remove_dir_all(broker.data()).unwrap();
    fs::rename(copy, broker.data()).unwrap();
    broker.restart();
    assert!(!broker.data().join("omitted-records").exists());
}
