//! Reads several partitions, one after the other.

use std::collections::BTreeMap;
use std::collections::btree_map;

use hqueue_protocol::client::RpcClient;
use hqueue_protocol::filter::Filter;

use super::origin::Origin;
use super::{PartitionScanner, Scan};
use crate::error::Error;
use crate::message::Message;

/// Reads several partitions in sequence. It moves to the next one on reaching a partition's current end, and does not go back.
/// It fails with the code `NotFound` if the queue is created again meanwhile.
#[derive(Debug)]
pub struct CombinedPartitionScanner {
    client: RpcClient,
    queue: String,
    filter: Filter,
    left: btree_map::IntoIter<i16, Scan>,
    current: Option<PartitionScanner>,
    /// In the partitions that are finished.
    damaged: u64,
    origin: Origin,
}

impl CombinedPartitionScanner {
    pub(crate) fn new(client: RpcClient, queue: &str, scans: BTreeMap<i16, Scan>) -> Self {
        Self {
            client,
            queue: queue.to_owned(),
            origin: Origin::new(scans.len()),
            left: scans.into_iter(),
            current: None,
            filter: Filter::default(),
            damaged: 0,
        }
    }

    /// Adds topic prefixes and other conditions to the scan's topics. Call it before the first read.
    #[must_use]
    pub fn filter(mut self, filter: Filter) -> Self {
        self.filter = filter;
        self
    }

    /// The next message; `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Message>, Error> {
        while let Some(scanner) = self.scanner() {
            if let Some(message) = scanner.next().await? {
                return Ok(Some(message));
            }
            self.end_partition().await;
        }
        Ok(None)
    }

    /// Returns up to `max` messages, all from the same partition. Empty at the end, or if `max` is 0.
    pub async fn next_batch(&mut self, max: usize) -> Result<Vec<Message>, Error> {
        while let Some(scanner) = self.scanner().filter(|_| max > 0) {
            let messages = scanner.next_batch(max).await?;
            if !messages.is_empty() {
                return Ok(messages);
            }
            self.end_partition().await;
        }
        Ok(Vec::new())
    }

    /// The sum of [`PartitionScanner::damaged`] over the partitions read so far.
    #[must_use]
    pub fn damaged(&self) -> u64 {
        self.damaged + self.current.as_ref().map_or(0, PartitionScanner::damaged)
    }

    /// Closes the scanner on the broker.
    pub async fn close(mut self) {
        self.end_partition().await;
    }

    /// That of the partition at hand.
    fn scanner(&mut self) -> Option<&mut PartitionScanner> {
        if self.current.is_none() {
            let (partition, scan) = self.left.next()?;
            let scanner = PartitionScanner::new(self.client.clone(), &self.queue, partition, scan).filter(self.filter.clone());
            self.current.insert(scanner).origin = self.origin;
        }
        self.current.as_mut()
    }

    async fn end_partition(&mut self) {
        if let Some(scanner) = self.current.take() {
            self.damaged += scanner.damaged();
            self.origin = scanner.origin;
            scanner.close().await;
        }
    }
}

/// Returns the messages of a queue, partition by partition.
///
/// A scan moves no subscriber's position. It skips the messages that are damaged on the broker's disk, and [counts](Self::damaged)
/// them.
///
#[cfg_attr(doc, doc = concat!("```no_run\n", include_str!("../../tests/sdk/manual/scan.rs"), "```"))]
#[derive(Debug)]
pub struct QueueScanner(CombinedPartitionScanner);

impl QueueScanner {
    pub(crate) const fn new(all: CombinedPartitionScanner) -> Self {
        Self(all)
    }

    /// Adds topic prefixes and other conditions to the scan's topics. Call it before the first read.
    #[must_use]
    pub fn filter(mut self, filter: Filter) -> Self {
        self.0.filter = filter;
        self
    }

    /// The next message; `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Message>, Error> {
        self.0.next().await
    }

    /// Returns up to `max` messages, all from the same partition. Empty at the end, or if `max` is 0.
    pub async fn next_batch(&mut self, max: usize) -> Result<Vec<Message>, Error> {
        self.0.next_batch(max).await
    }

    /// The sum of [`PartitionScanner::damaged`] over the partitions read so far.
    #[must_use]
    pub fn damaged(&self) -> u64 {
        self.0.damaged()
    }

    /// Closes the scanner on the broker.
    pub async fn close(self) {
        self.0.close().await;
    }
}
