//! An asynchronous standby that has all messages, but has missed the subscriber's latest progress.

use bytes::Bytes;
use hqueue_coordination::Node;
use hqueue_metadata::paths;
use hqueue_storage::delayed::{Change, DelayTable, Row};
use hqueue_storage::memory::MemoryTable;

use crate::simulation::cluster::Cluster;

pub(super) struct Standby {
    checkpoints: Vec<(String, Node)>,
    /// Each table of waiting messages, with the rows of each partition.
    records: Vec<(MemoryTable, Vec<Vec<Row>>)>,
}

impl Standby {
    pub(super) async fn copy(cluster: &Cluster, partitions: i16) -> Self {
        let mut standby = Self { checkpoints: Vec::new(), records: Vec::new() };
        for partition in 0..partitions {
            let path = paths::checkpoint("q", partition, "s");
            let node = cluster.ensemble.lock().unwrap().get(&path).unwrap();
            standby.checkpoints.push((path, node));
        }
        for table in cluster.database.waiting_tables() {
            let mut rows = Vec::new();
            for partition in 0..partitions {
                // A key has at most 255 bytes.
                let all_keys = Bytes::new()..Bytes::from_static(&[u8::MAX; 256]);
                rows.push(table.scan(partition, all_keys, usize::MAX).await.unwrap());
            }
            standby.records.push((table, rows));
        }
        standby
    }

    /// Call this while no broker is running.
    pub(super) async fn promote(self, cluster: &Cluster) {
        for (path, node) in self.checkpoints {
            cluster.ensemble.lock().unwrap().roll_back(&path, node);
        }
        for (table, partitions) in self.records {
            table.clear().await.unwrap();
            for (partition, rows) in (0..).zip(partitions) {
                table.acquire(partition).await.unwrap();
                table.write(partition, rows.into_iter().map(|(key, value)| Change::put(key, value)).collect()).await.unwrap();
            }
        }
    }
}
