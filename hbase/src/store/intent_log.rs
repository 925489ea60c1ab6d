//! Writes, recovers and rolls back [intents](super::intent).

use std::collections::{BTreeMap, BTreeSet};

use hqueue_protocol::id::MessageId;
use hqueue_protocol::limits::PRODUCER_EXPIRY_MS;
use hqueue_storage::dedup::{MAX_KEYS, Receipt};
use hqueue_storage::engine::Partitions;
use hqueue_storage::store::StoreError;

use super::intent::{Intent, KEY_INTENT, PRODUCER_INTENT};
use super::owner::Owner;
use super::page::{KEYS_PER_CALL, MESSAGE_COLUMN, PartitionRows};
use super::queue_table::QueueTable;
use super::record::Record;
use super::records::RecordWriter;
use super::shared::failed;
use super::verdict::Verdict;
use crate::gateway::{Column, PutCall, Scan, Values};
use crate::schema::{INDEX, parse_row_key, row_key};
use crate::table;

/// A new owner reads this many of a partition's latest producer batches. Only unacknowledged ones are retried.
const RECOVERED_BATCHES: usize = 10_000;

/// What a new owner makes of the intents.
#[derive(Default)]
pub(super) struct Recovered {
    /// In id order.
    pub(super) receipts: Vec<Receipt>,
    /// Why a verdict could not be stored. The partition can be read, but the receipts are incomplete.
    pub(super) undecided: Option<StoreError>,
}

#[derive(Clone, Copy)]
pub(super) struct IntentLog<'a> {
    pub(super) table: &'a QueueTable,
    pub(super) records: &'a RecordWriter,
    pub(super) partitions: &'a Partitions<Owner>,
}

impl IntentLog<'_> {
    /// Rolls back the failed appends of these partitions, and stores the intents of their pending ones.
    pub(super) async fn prepare(&self, which: &BTreeSet<i16>) -> Result<(), StoreError> {
        let (partitions, mut intents) = (self.partitions, Vec::new());
        for &partition in which {
            let due = partitions.with(partition, |held| {
                (held.session, held.state.intents.aborted().to_vec(), held.state.intents.unrecorded_window())
            });
            let Some((session, aborted, window)) = due.ok().filter(|(session, ..)| partitions.is_current(*session)) else {
                continue;
            };
            self.abort(&aborted, session).await?;
            if let Some(window_ms) = window {
                self.records.write(&self.table.shared, partitions, &[partition], false).await?;
                let _ = partitions.with(partition, |held| held.state.intents.window_recorded(window_ms));
            }
            let _ = partitions.with(partition, |held| {
                held.state.intents.deleted(&aborted);
                if held.state.is_marked() {
                    intents.extend(held.state.intents.send());
                }
            });
        }
        for intents in intents.chunks(KEYS_PER_CALL as usize) {
            self.write(intents).await?;
        }
        Ok(())
    }

    async fn write(&self, intents: &[Intent]) -> Result<(), StoreError> {
        let shared = &self.table.shared;
        let mut call = PutCall::new(&self.table.rows_name, self.table.policy.durability(), 0);
        intents.iter().for_each(|intent| intent.write(&mut call));
        let written = shared.gateways.repeat(PutCall::METHOD, call.finish(), shared.write_deadline()).await;
        written.map_err(failed("writing to HBase"))?;
        for Intent { receipt, .. } in intents {
            let _ = self.partitions.with(receipt.partition, |held| {
                // Still being the owner proves that any later owner will see the intent.
                if self.partitions.is_current(held.session) {
                    held.state.intents.stored(receipt.first);
                }
            });
        }
        Ok(())
    }

    /// Deletes what former owners left incomplete, and collects the receipts of the rest.
    pub(super) async fn recover(&self, partition: i16, record: &Record, session: u64) -> Result<Recovered, StoreError> {
        let Some(key_window_ms) = record.key_window_ms else { return Ok(Recovered::default()) };
        let now = self.partitions.now();
        let since = |window_ms| record.summary.gone.begin(MessageId::new(now.cutoff_ms(window_ms).max(0), 0));
        let mut intents = self.latest(partition, PRODUCER_INTENT, since(PRODUCER_EXPIRY_MS), RECOVERED_BATCHES).await?;
        if key_window_ms > 0 {
            // The latest puts may need a rollback even if their keys have expired.
            let last_page = self.latest(partition, KEY_INTENT, since(key_window_ms.max(PRODUCER_EXPIRY_MS)), 1).await?;
            if last_page.len() >= KEYS_PER_CALL as usize {
                intents.extend(self.latest(partition, KEY_INTENT, since(key_window_ms), MAX_KEYS).await?);
            }
            intents.extend(last_page);
        }
        intents.sort_by_key(|intent| intent.receipt.first);
        intents.dedup_by_key(|intent| intent.receipt.first);
        let mut resolved = BTreeMap::new();
        resolved.extend(intents.iter().map(|intent| (intent.resolved.start, intent.resolved.end)));
        let (mut stored, mut aborted, mut undecided) = (Vec::new(), Vec::<Intent>::new(), None);
        for intent in intents {
            let owner = intent.resolved.start;
            // Each broker numbers its own chains, so a recovered put must not seem to belong to one of ours.
            let receipt = intent.receipt.with_chain(None);
            if resolved.get(&owner).is_some_and(|end| receipt.first < *end) {
                stored.push(receipt);
                continue;
            }
            let is_orphan =
                aborted.iter().any(|earlier| earlier.resolved.start == owner && intent.receipt.follows(&earlier.receipt));
            let rows = self.count_rows(&receipt).await?;
            let proposal = if !is_orphan && rows >= u64::from(receipt.count) { Verdict::Commit } else { Verdict::Abort };
            // Rows that have expired may be missing although they were written.
            if proposal == Verdict::Abort && intent.arrival_ms < self.partitions.cut_ms() {
                continue;
            }
            // Still being the owner proves that the intent is not a later owner's.
            self.check_current(partition, session)?;
            match proposal.propose(self.table, &intent).await {
                Ok(Some(Verdict::Commit)) => stored.push(receipt),
                Ok(Some(Verdict::Abort)) => aborted.push(intent),
                Ok(None) => {}
                // Subscribers must be able to drain a full table, as long as they see no rows that are about to be deleted.
                Err(full @ StoreError::NoSpace { .. }) if proposal == Verdict::Commit || rows == 0 => undecided = Some(full),
                Err(error) => return Err(error),
            }
        }
        if !aborted.is_empty() {
            tracing::info!(
                queue = self.partitions.spec.name,
                partition,
                puts = aborted.len(),
                "rolling back unacknowledged puts"
            );
            self.roll_back(&aborted).await?;
        }
        stored.retain(|receipt| receipt.is_needed(&now));
        Ok(Recovered { receipts: stored, undecided })
    }

    /// Up to about `limit` intents at or after `from`, newest first.
    async fn latest(&self, partition: i16, qualifier: &[u8], from: MessageId, limit: usize) -> Result<Vec<Intent>, StoreError> {
        let columns = [Column { family: INDEX, qualifier: Some(qualifier) }];
        let (mut found, mut to) = (Vec::new(), MessageId::MAX);
        while found.len() < limit && to > from.predecessor() {
            let (start, stop) = (row_key(partition, to), row_key(partition, from.predecessor()));
            let (values, limit) = (Values::Whole, KEYS_PER_CALL);
            let scan = Scan { start: &start, stop: &stop, columns: &columns, not_before_ms: None, values, limit, reversed: true };
            let rows = self.table.scan(&scan).await?;
            found.extend(rows.iter().filter_map(Intent::read));
            match rows.last().and_then(|row| parse_row_key(&row.key)) {
                Some((_, oldest)) if rows.len() >= limit as usize => to = oldest.predecessor(),
                _ => break,
            }
        }
        Ok(found)
    }

    async fn count_rows(&self, receipt: &Receipt) -> Result<u64, StoreError> {
        let end = receipt.ids().iter().last().unwrap_or(receipt.first).successor();
        let rows = PartitionRows { table: self.table, partition: receipt.partition };
        rows.count((receipt.first, end), None, &[MESSAGE_COLUMN], |_| true).await
    }

    /// Rolls back this owner's failed appends, unless a later owner has accepted one.
    async fn abort(&self, intents: &[Intent], session: u64) -> Result<(), StoreError> {
        let Some(partition) = intents.first().map(|intent| intent.receipt.partition) else { return Ok(()) };
        let mut aborted = Vec::new();
        for intent in intents {
            match Verdict::Abort.propose(self.table, intent).await? {
                Some(Verdict::Commit) => return Err(lost(partition)),
                Some(Verdict::Abort) => aborted.push(intent.clone()),
                None => {}
            }
        }
        self.roll_back(&aborted).await?;
        // A later owner may have read these intents, and would count them as stored if they were reported as resolved.
        self.check_current(partition, session)
    }

    /// Deletes appends whose verdict is to abort: the latest first and each intent last, so that the next owner can finish an
    /// interrupted rollback.
    async fn roll_back(&self, intents: &[Intent]) -> Result<(), StoreError> {
        let shared = &self.table.shared;
        for Intent { receipt, arrival_ms, .. } in intents.iter().rev() {
            let keys: Vec<_> = receipt.ids().iter().map(|id| row_key(receipt.partition, id).to_vec()).collect();
            let Some((first, rest)) = keys.split_at_checked(1) else { continue };
            for keys in rest.chunks(KEYS_PER_CALL as usize).chain([first]) {
                let deleted = table::delete_cells(
                    &shared.gateways,
                    &self.table.rows_name,
                    keys,
                    Some(*arrival_ms),
                    shared.write_deadline(),
                );
                deleted.await.map_err(failed("rolling back a put in HBase"))?;
            }
        }
        Ok(())
    }

    fn check_current(&self, partition: i16, session: u64) -> Result<(), StoreError> {
        if self.partitions.is_current(session) { Ok(()) } else { Err(lost(partition)) }
    }
}

pub(super) const fn lost(partition: i16) -> StoreError {
    StoreError::NotHeld { partition, reason: "ownership was lost during a write" }
}
