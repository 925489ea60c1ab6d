//! Makes the rows of a partition agree again after its table has skipped damage.
//!
//! Any change may be missing, so rows can be absent, outdated or back from deletion. The table has paired entries with bodies. Here the
//! puts that are known to have left are removed, and everything else is derived from the rest. Each step works in pages and can be
//! repeated, and the row that requests the rebuild is deleted last.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Range;

use bytes::Bytes;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;

use super::entry::{DelayedPut, Kind, to_u32};
use super::handle::Handle;
use super::idempotency::{self, EXPIRY_ROW, KEY_ROW};
use super::last_run::LAST_RUN_ROW;
use super::name::NAME_ROW;
use super::rows::{DUE, MARK, NEVER, REBUILD_KEY, Rows, SCHEDULE, State, Update};
use super::stamp::{HEADER, READ_BYTES, handle_of};
use super::table::{Change, Row};
use crate::store::{Cursor, QueueStore, StoreError};

/// The changes for this many entries fit into one write, even with the longest names and topics.
const PAGE_ROWS: usize = 128;

/// The entry for a body: `stored` if it describes that body, and otherwise one without a name.
pub(crate) fn entry_of_body(body: Bytes, stored: Option<Bytes>) -> Option<Bytes> {
    // The handle is not part of an entry.
    let handle = Handle::last_before(0);
    let bytes = to_u32(body.len());
    if let Some(entry) = stored
        && DelayedPut::decode(handle, &entry)?.bytes == bytes
    {
        return Some(entry);
    }
    let slice = StoredSlice::from_stored(body).ok()??;
    let topic = slice.messages().next()?.ok()?.topic.to_vec();
    let put = DelayedPut {
        handle,
        messages: slice.count,
        bytes,
        topic,
        kind: Kind::Absolute,
        label: None,
        last_run: None,
        suspension: None,
    };
    Some(put.encode().into())
}

/// Acquires the partition and returns its state, after a rebuild if the table asks for one.
pub(super) async fn load(rows: &mut Rows, store: &dyn QueueStore) -> Result<State, StoreError> {
    let (old, request) = rows.load().await?;
    let Some(path) = request else { return Ok(old) };
    let rebuild = Rebuild { rows, store, old };
    rebuild.check_names().await?;
    rebuild.delete_all(SCHEDULE).await?;
    // The write of a later run may be among the missing ones.
    rebuild.delete_all(LAST_RUN_ROW).await?;
    // So may the deletion of a mark. The workers mark their schedules again, and a suspended one gets its mark from its entry.
    rebuild.delete_all(MARK).await?;
    rebuild.index_puts().await?;
    rebuild.remove_released().await?;
    let mut update = Update::of(rebuild.count().await?);
    update.state.key_expiry_ms = rebuild.index_keys().await?;
    update.changes.push(Change::delete(Bytes::from_static(REBUILD_KEY), path.len()));
    let state = rows.write(update).await?;
    if state.totals != old.totals {
        tracing::warn!(
            path = %String::from_utf8_lossy(&path), partition = rows.partition(), event = "delayed_recounted",
            messages_before = old.totals.messages, messages = state.totals.messages,
            schedules_before = old.totals.schedules, schedules = state.totals.schedules,
            "damage has changed the pending messages of a partition"
        );
    }
    Ok(state)
}

struct Rebuild<'a> {
    rows: &'a Rows,
    store: &'a dyn QueueStore,
    /// The last intact state. It was true at some time, which need not be that of the last write.
    old: State,
}

impl Rebuild<'_> {
    /// Deletes the names that lead nowhere, and gives an entry that was derived from its body its name back.
    async fn check_names(&self) -> Result<(), StoreError> {
        let mut pages = Pages::of(self.rows, NAME_ROW);
        while let Some(page) = pages.next().await? {
            let mut update = Update::of(self.old);
            for (key, value) in page {
                let named = self.rows.decode_named(&value)?;
                match self.rows.put_at(named.handle).await? {
                    Some(put) if put.label.is_some() => {}
                    Some(put) if put.bytes == named.bytes => update.insert_entry(&named),
                    _ => update.changes.push(Change::delete(key, value.len())),
                }
            }
            self.write(update.changes).await?;
        }
        Ok(())
    }

    /// Removes the puts that the old state shows to have left, and all but the latest of each name. Indexes the others.
    async fn index_puts(&self) -> Result<(), StoreError> {
        let now_ms = self.store.now().earliest_ms;
        let mut pages = Pages::of(self.rows, DUE);
        while let Some(puts) = pages.next_puts().await? {
            let names: Vec<_> = puts.iter().filter_map(DelayedPut::name).collect();
            let found = self.rows.named(&names).await?;
            let mut owners: HashMap<_, _> = names.into_iter().zip(found).collect();
            let mut update = Update::of(self.old);
            for put in &puts {
                let mut owner = put.name().and_then(|name| owners.remove(name)).flatten();
                let owns_name = owner.take_if(|owner| owner.handle == put.handle).is_some();
                let has_left = put.handle < self.old.head && put.handle.sequence < self.old.next_sequence;
                if has_left && owns_name && put.handle.due_ms <= now_ms {
                    owner = retire(&mut update, put);
                } else if has_left || owner.as_ref().is_some_and(|owner| owner.handle.sequence > put.handle.sequence) {
                    update.remove(put);
                } else if let Some(replaced) = owner.replace(put.clone()) {
                    update.remove(&replaced);
                }
                // Last, because removing a put deletes the row of its name.
                if let Some((name, owner)) = put.name().zip(owner) {
                    update.insert_entry(&owner);
                    owners.insert(name, Some(owner));
                }
            }
            self.write(update.changes).await?;
        }
        Ok(())
    }

    /// Removes the puts whose messages are in the partition, which also resolves an interrupted release.
    async fn remove_released(&self) -> Result<(), StoreError> {
        let start = Handle { due_ms: 0, sequence: 0, ..self.old.head };
        let Some(first) = self.rows.puts(start, NEVER, 1).await?.pop() else { return Ok(()) };
        // This fails until the log is reopened, which may bring a failed append to light.
        self.store.sync().await?;
        let last = self.store.committed(start.partition)?.last;
        let first_due = MessageId::new(first.handle.due_ms, 0);
        let mut cursor = Cursor::at(self.old.intent.map_or(first_due, |intent| intent.after.min(first_due)));
        while last.is_some_and(|last| cursor.from <= last) {
            let batch = self.store.read(start.partition, cursor, READ_BYTES).await?;
            let mut stamps = HashSet::new();
            for part in batch.blocks.iter().flat_map(|block| &block.parts) {
                stamps.extend(part.messages().filter_map(|message| message.ok()?.header(HEADER)));
            }
            self.remove_stamped(&stamps).await?;
            if batch.at_end {
                break;
            }
            cursor = batch.next;
        }
        Ok(())
    }

    /// A put is released once its last message is.
    async fn remove_stamped(&self, stamps: &HashSet<&[u8]>) -> Result<(), StoreError> {
        let handles: BTreeSet<_> = stamps.iter().copied().filter_map(handle_of).collect();
        for handles in Vec::from_iter(handles).chunks(PAGE_ROWS) {
            let mut update = Update::of(self.old);
            for handle in handles {
                let Some(put) = self.rows.put_at(*handle).await? else { continue };
                let body = self.rows.bodies(std::slice::from_ref(&put)).await?.pop().unwrap_or_default();
                let slice = StoredSlice::from_stored(body).ok().flatten().ok_or_else(|| self.rows.damaged())?;
                let last = slice.messages().last().and_then(|message| message.ok()?.header(HEADER));
                if last.is_some_and(|stamp| stamps.contains(stamp)) {
                    retire(&mut update, &put);
                }
            }
            self.write(update.changes).await?;
        }
        Ok(())
    }

    async fn count(&self) -> Result<State, StoreError> {
        let mut counted = Update::of(State { next_sequence: self.old.next_sequence, ..State::empty(self.rows.partition()) });
        let mut pages = Pages::of(self.rows, DUE);
        while let Some(puts) = pages.next_puts().await? {
            for put in &puts {
                counted.insert_entry(put);
            }
            counted.changes.clear();
        }
        Ok(counted.state)
    }

    /// Lists the idempotency keys by their expiry again, and returns the first expiry.
    async fn index_keys(&self) -> Result<i64, StoreError> {
        self.delete_all(EXPIRY_ROW).await?;
        let mut first_ms = NEVER;
        let mut pages = Pages::of(self.rows, KEY_ROW);
        while let Some(page) = pages.next().await? {
            let mut changes = Vec::new();
            for row in &page {
                let (expires_ms, change) =
                    idempotency::expiry_of(self.rows.partition(), row).ok_or_else(|| self.rows.damaged())?;
                first_ms = first_ms.min(expires_ms);
                changes.push(change);
            }
            self.write(changes).await?;
        }
        Ok(first_ms)
    }

    async fn delete_all(&self, kind: u8) -> Result<(), StoreError> {
        let mut pages = Pages::of(self.rows, kind);
        while let Some(page) = pages.next().await? {
            self.write(page.into_iter().map(|(key, value)| Change::delete(key, value.len())).collect()).await?;
        }
        Ok(())
    }

    /// Keeps the old state, which the next attempt needs if this one is interrupted.
    async fn write(&self, changes: Vec<Change>) -> Result<(), StoreError> {
        if !changes.is_empty() {
            self.rows.write(Update { state: self.old, changes }).await?;
        }
        Ok(())
    }
}

/// Removes a put that was released. A schedule stays and is returned: as an unplanned one, it is renewed without a release.
fn retire(update: &mut Update, put: &DelayedPut) -> Option<DelayedPut> {
    if put.recurrence().is_none() {
        update.remove(put);
        return None;
    }
    let kind = if put.is_unplanned() { put.kind } else { Kind::Unplanned(put.handle.due_ms) };
    let unplanned = DelayedPut { kind, ..put.clone() };
    update.insert_entry(&unplanned);
    Some(unplanned)
}

/// Reads all rows of one kind.
struct Pages<'a> {
    rows: &'a Rows,
    rest: Range<Bytes>,
}

impl<'a> Pages<'a> {
    fn of(rows: &'a Rows, kind: u8) -> Self {
        Self { rows, rest: vec![kind].into()..vec![kind + 1].into() }
    }

    async fn next(&mut self) -> Result<Option<Vec<Row>>, StoreError> {
        let page = self.rows.scan(self.rest.clone(), PAGE_ROWS).await?;
        let Some((last, _)) = page.last() else { return Ok(None) };
        self.rest.start = [&last[..], &[0]].concat().into();
        Ok(Some(page))
    }

    async fn next_puts(&mut self) -> Result<Option<Vec<DelayedPut>>, StoreError> {
        let page = self.next().await?;
        page.map(|page| self.rows.decode_entries(page)).transpose()
    }
}
