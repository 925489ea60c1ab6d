//! Finds the stored entries of one message.

use std::collections::BTreeMap;

use hqueue_protocol::id::MessageId;

use super::codec::decode;
use super::journal::Journal;
use super::keys::{Place, SubscriberId, cell_of};
use super::scan::Scan;
use crate::refusal::Refusal;
use crate::subscription::report::entry::{LogEntry, What};
use crate::time::Moment;

/// Rows of ranges come from commands, and from a pull consumer, whose next row has the answer. No real history needs more.
const MAX_RANGE_ROWS: usize = 2000;

/// What the history has about a message, for one subscriber or for all.
///
/// The message's cell tells how nearly every message has ended. The filters and the ranges are read only for the others.
#[derive(Debug)]
pub struct StoredPast<'a> {
    journal: &'a Journal,
    partition: i16,
    id: MessageId,
    only: Option<SubscriberId>,
    entries: BTreeMap<SubscriberId, Vec<LogEntry>>,
}

impl<'a> StoredPast<'a> {
    /// Begins with the entries that are still in memory.
    pub fn new(journal: &'a Journal, partition: i16, id: MessageId, only: Option<SubscriberId>) -> Self {
        let mut entries = BTreeMap::<_, Vec<_>>::new();
        journal.visit_unstored(|noted| {
            if noted.partition != partition || only.is_some_and(|only| only != noted.subscriber) {
                return;
            }
            let is_concerned = match &noted.entry.what {
                What::Call(call) => call.applies_to(id) == Some(true),
                other => other.touches(id),
            };
            if is_concerned {
                entries.entry(noted.subscriber).or_default().push(noted.entry.clone());
            }
        });
        Self { journal, partition, id, only, entries }
    }

    /// The entries so far, in no order. Some may be repeated.
    pub fn of(&self, subscriber: SubscriberId) -> &[LogEntry] {
        self.entries.get(&subscriber).map_or(&[], Vec::as_slice)
    }

    pub async fn read_cell(&mut self) -> Result<(), Refusal> {
        self.read(cell_of(self.id).0, Some(self.id)).await
    }

    pub async fn read_filters(&mut self) -> Result<(), Refusal> {
        self.read(Place::Filters, None).await
    }

    /// Looks for a range in which the subscriber has skipped or committed the message. One from before a replay is not the last word.
    pub async fn read_ranges(&mut self, subscriber: SubscriberId, replayed: Option<Moment>) -> Result<(), Refusal> {
        let keys = Place::Ranges(self.id).through(Place::Ranges(MessageId::MAX), subscriber);
        let mut scan = Scan::new(&*self.journal.table, self.partition, keys);
        for _ in 0..MAX_RANGE_ROWS {
            let Some((_, value)) = scan.next().await? else { break };
            if let Some(found) = decode(&value, Some(self.id)).filter(|found| !found.is_empty()) {
                let is_current = found.iter().any(|entry| Some(entry.at) > replayed);
                self.entries.entry(subscriber).or_default().extend(found);
                if is_current {
                    break;
                }
            }
        }
        Ok(())
    }

    async fn read(&mut self, place: Place, about: Option<MessageId>) -> Result<(), Refusal> {
        let mut scan = Scan::new(&*self.journal.table, self.partition, place.keys(self.only));
        while let Some((key, value)) = scan.next().await? {
            if let Some((subscriber, found)) = SubscriberId::of_key(&key).zip(decode(&value, about)) {
                self.entries.entry(subscriber).or_default().extend(found);
            }
        }
        Ok(())
    }
}
