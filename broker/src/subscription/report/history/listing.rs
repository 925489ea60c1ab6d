//! Lists a subscriber's stored calls, newest first.

use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use tokio::time::Instant;

use super::codec::decode;
use super::journal::Journal;
use super::keys::{Place, SubscriberId, period_start_ms};
use super::lookup::StoredPast;
use super::scan::Scan;
use crate::refusal::Refusal;
use crate::subscription::report::attempt::{Attempt, AttemptFilter, AttemptOutcome, keep_newest};
use crate::subscription::report::entry::LogEntry;

/// Hides the round trips to the store, and leaves most of its connections to puts.
const CONCURRENT_PARTITIONS: usize = 4;
/// A search for rare calls ends after this time, and the next page continues it.
const SEARCH_TIME: Duration = Duration::from_secs(1);
/// Each partition is searched this far whatever the time, so that every page makes progress.
const MIN_SEARCH_ROWS: usize = 2000;

struct Listing<'a> {
    journal: &'a Journal,
    subscriber: SubscriberId,
    filter: &'a AttemptFilter,
    limit: usize,
    deadline: Instant,
}

/// Adds the calls of these partitions to `found`, and keeps the newest `limit`.
pub async fn list_calls(
    journal: &Journal,
    subscriber: SubscriberId,
    partitions: Vec<i16>,
    filter: &AttemptFilter,
    limit: usize,
    found: &mut Vec<Attempt>,
) -> Result<(), Refusal> {
    let listing = Listing { journal, subscriber, filter, limit, deadline: Instant::now() + SEARCH_TIME };
    if filter.id.is_none() {
        journal.visit_unstored(|noted| {
            if noted.subscriber == subscriber {
                found.extend(listing.matching(noted.partition, &noted.entry));
            }
        });
    }
    let mut lists = stream::iter(partitions).map(|partition| listing.of(partition)).buffer_unordered(CONCURRENT_PARTITIONS);
    while let Some(list) = lists.next().await {
        found.extend(list?);
        keep_newest(found, limit);
    }
    Ok(())
}

impl Listing<'_> {
    fn matching(&self, partition: i16, entry: &LogEntry) -> Option<Attempt> {
        entry.to_attempt(partition).filter(|attempt| self.filter.matches(attempt))
    }

    async fn of(&self, partition: i16) -> Result<Vec<Attempt>, Refusal> {
        let AttemptFilter { id, outcomes, topic, .. } = self.filter;
        if let Some(id) = *id {
            let mut past = StoredPast::new(self.journal, partition, id.into(), Some(self.subscriber));
            past.read_cell().await?;
            return Ok(past.of(self.subscriber).iter().filter_map(|entry| self.matching(partition, entry)).collect());
        }
        let mut found = Vec::new();
        // A success is stored without its topic.
        if topic.is_none() && (outcomes.is_empty() || outcomes.contains(&AttemptOutcome::Delivered)) {
            found.extend(self.search(partition, true).await?);
        }
        if *outcomes != [AttemptOutcome::Delivered] {
            found.extend(self.search(partition, false).await?);
        }
        Ok(found)
    }

    /// The rows of a period are in no order, so this stops only between two periods.
    async fn search(&self, partition: i16, are_delivered: bool) -> Result<Vec<Attempt>, Refusal> {
        let newest = Place::calls(are_delivered, self.filter.before.map_or(i64::MAX, |cursor| cursor.ended_ms));
        let mut scan =
            Scan::new(&*self.journal.table, partition, newest.through(Place::calls(are_delivered, 0), self.subscriber));
        let mut found = Vec::new();
        let mut period = None;
        let mut rows = 0;
        while let Some((key, value)) = scan.next().await? {
            let previous = std::mem::replace(&mut period, period_start_ms(&key));
            if let Some(searched_to) = previous.filter(|_| previous != period) {
                keep_newest(&mut found, self.limit);
                if found.len() == self.limit {
                    break;
                } else if rows >= MIN_SEARCH_ROWS && Instant::now() >= self.deadline {
                    found.push(Attempt::end_of_search(searched_to));
                    break;
                }
            }
            found.extend(decode(&value, None).iter().flatten().filter_map(|entry| self.matching(partition, entry)));
            rows += 1;
        }
        Ok(found)
    }
}
