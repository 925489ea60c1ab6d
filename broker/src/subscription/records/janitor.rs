//! Deletes the records that no subscriber uses: those that a checkpoint has passed or a seek has replaced, and those of deleted
//! subscribers, whichever release deleted them.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use hqueue_delivery::{Token, head_key, rows_of, subscriber_of, token_of};
use hqueue_metadata::{Checkpoint, MetadataStore, Progress, paths};
use hqueue_storage::delayed::Change;

use super::table::{Lease, RecordTable};
use crate::refusal::Refusal;

/// Pieces have a few kilobytes, so a page of them takes a few megabytes at most.
const PAGE_ROWS: usize = 1000;
/// Leaves the disk to delivery, and still deletes the record of a million jobs within two minutes.
const PAGES_PER_PASS: usize = 500;

pub struct Janitor<'a, F> {
    pub table: &'a RecordTable,
    pub metadata: &'a MetadataStore,
    pub queue: &'a str,
    /// The token of the record that a subscriber's worker has in a partition.
    pub token_in_use: F,
}

impl<F: Fn(&str, i16) -> Option<Token>> Janitor<'_, F> {
    /// Does a bounded amount of work, and none if the table is known to be empty.
    pub async fn sweep(&self) -> Result<(), Refusal> {
        if !self.table.may_have_rows.swap(false, Relaxed) {
            return Ok(());
        }
        let partitions = self.table.owned_partitions().await.inspect_err(|_| self.table.may_have_rows.store(true, Relaxed))?;
        let mut pages = PAGES_PER_PASS;
        for partition in partitions {
            let lease = self.table.acquire(partition).await?;
            let mut from = head_key(Token::MIN);
            while let Some((key, value)) = self.table.scan(lease, from..rows_of(Token::MAX).end, 1).await?.pop()
                && let Some(token) = token_of(&key)
                && pages > 0
            {
                let subscriber = if key == head_key(token) { subscriber_of(&value) } else { None };
                if !self.is_used(subscriber.as_deref(), partition, token).await? {
                    self.delete(lease, token, &mut pages).await?;
                }
                from = rows_of(token).end;
            }
        }
        Ok(())
    }

    async fn is_used(&self, subscriber: Option<&str>, partition: i16, token: Token) -> Result<bool, Refusal> {
        let Some(subscriber) = subscriber else { return Ok(false) };
        let is_open = || (self.token_in_use)(subscriber, partition) == Some(token);
        if is_open() {
            return Ok(true);
        }
        let node = self.metadata.coordinator().get(&paths::checkpoint(self.queue, partition, subscriber)).await?;
        let named = node.and_then(|node| {
            let checkpoint = Checkpoint::from_payload(&node.payload, node.version).ok()?;
            Progress::from_node(&node.payload, checkpoint).record
        });
        Ok(named == Some(token) || is_open())
    }

    /// The head is the first row, so the record is unusable before any other is gone.
    async fn delete(&self, lease: Lease, token: Token, pages: &mut usize) -> Result<(), Refusal> {
        let mut keys = rows_of(token);
        while *pages > 0 {
            let rows = self.table.scan(lease, keys.clone(), PAGE_ROWS).await?;
            let Some((last, _)) = rows.last() else { break };
            keys.start = Bytes::copy_from_slice(last);
            *pages -= 1;
            self.table.write(lease, rows.into_iter().map(|(key, value)| Change::delete(key, value.len())).collect()).await?;
        }
        Ok(())
    }
}
