//! Tells roughly what has happened to many messages of a partition, with one read for each cell. A list uses it to choose the jobs whose
//! states are worth looking up.

use std::collections::{BTreeMap, BTreeSet};

use hqueue_protocol::id::MessageId;

use super::codec::decode;
use super::journal::Journal;
use super::keys::{Place, SubscriberId, cell_of};
use super::scan::Scan;
use crate::refusal::Refusal;
use crate::subscription::report::entry::{LogEntry, Mover, What};
use crate::time::Moment;

/// A search for successes keeps about this many cells, which take a few megabytes if they are full.
const KEPT_CELLS: usize = 32;

/// The latest thing that a message's cell says about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trace {
    Failed,
    Consumed,
    Dead,
    Skipped,
}

#[derive(Debug)]
pub struct Traces<'a> {
    journal: &'a Journal,
    partition: i16,
    subscriber: SubscriberId,
    unstored: Vec<LogEntry>,
    cells: BTreeMap<Place, Vec<LogEntry>>,
}

impl<'a> Traces<'a> {
    /// It keeps every cell that it reads, and misses later entries, so it suits one page of messages.
    pub fn new(journal: &'a Journal, partition: i16, subscriber: SubscriberId) -> Self {
        let mut unstored = Vec::new();
        journal.visit_unstored(|noted| {
            if noted.partition == partition && noted.subscriber == subscriber {
                unstored.push(noted.entry.clone());
            }
        });
        Self { journal, partition, subscriber, unstored, cells: BTreeMap::new() }
    }

    pub async fn of(&mut self, id: MessageId) -> Result<Option<Trace>, Refusal> {
        let (place, _) = cell_of(id);
        self.load(place).await?;
        let entries = self.cells.get(&place).into_iter().flatten().chain(&self.unstored);
        let traces = entries.filter_map(|entry| Some((trace_in(&entry.what, id)?, entry)));
        // As in `explain`, a failed redrive does not undo a skip, and neither undoes an ending.
        let rank = |(trace, entry): &(Trace, &LogEntry)| {
            let is_ending = !matches!(entry.what, What::Skipped { by, .. } if by != Mover::Cancel);
            (*trace != Trace::Failed, is_ending, entry.order)
        };
        // Nor does cancelling a replay undo a success.
        let uncancelled = traces.clone().filter(|(_, entry)| !matches!(entry.what, What::Skipped { by: Mover::Cancel, .. }));
        let success = uncancelled.max_by_key(rank).filter(|(trace, _)| *trace == Trace::Consumed);
        Ok(success.or_else(|| traces.max_by_key(rank)).map(|(trace, _)| trace))
    }

    /// The end and the first message of each call that has delivered one of these messages, and that one.
    pub async fn successes_of(&mut self, ids: &BTreeSet<MessageId>) -> Result<Vec<((Moment, MessageId), MessageId)>, Refusal> {
        let success = |entry: &LogEntry| {
            let What::Call(call) = &entry.what else { return None };
            let id = call.ids.iter().find_map(|run| ids.range(run.start()..).next().filter(|id| *id <= run.end()).copied())?;
            call.is_delivered().then_some(((entry.at, call.first), id))
        };
        let mut found: Vec<_> = self.unstored.iter().filter_map(success).collect();
        for place in ids.iter().map(|id| cell_of(*id).0).collect::<BTreeSet<_>>() {
            if self.cells.len() >= KEPT_CELLS {
                self.cells.clear();
            }
            self.load(place).await?;
            found.extend(self.cells.get(&place).into_iter().flatten().filter_map(success));
        }
        Ok(found)
    }

    async fn load(&mut self, place: Place) -> Result<(), Refusal> {
        if !self.cells.contains_key(&place) {
            let mut entries = Vec::new();
            let mut scan = Scan::new(&*self.journal.table, self.partition, place.keys(Some(self.subscriber)));
            while let Some((_, value)) = scan.next().await? {
                entries.extend(decode(&value, None).into_iter().flatten());
            }
            self.cells.insert(place, entries);
        }
        Ok(())
    }
}

fn trace_in(what: &What, id: MessageId) -> Option<Trace> {
    match what {
        What::Call(call) if call.applies_to(id) != Some(true) || call.is_busy() => None,
        What::Call(call) if call.consumed_to >= Some(id) => Some(Trace::Consumed),
        What::Call(_) => Some(Trace::Failed),
        What::Buried { .. } if what.touches(id) => Some(Trace::Dead),
        What::Skipped { .. } if what.touches(id) => Some(Trace::Skipped),
        _ => None,
    }
}
