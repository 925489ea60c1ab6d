//! `hqueue import --positions`: translates checkpoints to the ids that the imported messages get.

use std::collections::BTreeMap;
use std::io::BufReader;
use std::ops::{Range, RangeInclusive};
use std::path::Path;

use encoding_rs_io::DecodeReaderBytesBuilder;
use hqueue::{Admin, Message, MessageId, Position, Queue, Scan, SubscriptionStatus};
use serde::Deserialize;

use crate::failure::Failure;
use crate::output::escaped;
use crate::stderr::warn;

const SCAN_BATCH: usize = 1000;

/// The part of `list_subscribers --format json` that is needed.
#[derive(Deserialize)]
struct Listing {
    subscribers: Vec<Subscriber>,
}

#[derive(Deserialize)]
struct Subscriber {
    name: String,
    checkpoints: Vec<Place>,
}

/// A checkpoint, or where a line of `scan --format json` was stored.
#[derive(Deserialize)]
struct Place {
    partition: i16,
    id: String,
}

/// One subscriber in one partition.
struct Cursor {
    subscriber: String,
    /// The last message that it had finished in the old queue.
    checkpoint: MessageId,
    /// Where it continues in the new queue, once a message of the partition has been stored.
    next: Option<MessageId>,
    has_reached_backlog: bool,
}

#[derive(Default)]
struct Partition {
    cursors: Vec<Cursor>,
    /// The new ids of each put that a subscriber may skip, in order.
    imported: Vec<RangeInclusive<MessageId>>,
}

pub(super) struct Positions {
    subscribers: Vec<String>,
    partitions: BTreeMap<i16, Partition>,
}

impl Positions {
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let failed = |reason: String| Failure::failed(format!("{}: {}", path.display(), escaped(reason.as_bytes())));
        let file = crate::paths::open(path).map_err(|error| failed(error.to_string()))?;
        let text = BufReader::new(DecodeReaderBytesBuilder::new().strip_bom(true).build(file));
        let listing: Listing = serde_json::from_reader(text)
            .map_err(|error| failed(format!("{error}; expected the output of list_subscribers --format json")))?;
        let mut positions = Self { subscribers: Vec::new(), partitions: BTreeMap::new() };
        for Subscriber { name, checkpoints } in listing.subscribers {
            for Place { partition, id } in checkpoints {
                let checkpoint = id.parse().map_err(|error| failed(format!("subscriber {name}: {error}")))?;
                let cursor = Cursor { subscriber: name.clone(), checkpoint, next: None, has_reached_backlog: false };
                positions.partitions.entry(partition).or_default().cursors.push(cursor);
            }
            positions.subscribers.push(name);
        }
        Ok(positions)
    }

    /// A subscriber that is not paused would receive the messages that it has already consumed.
    pub(super) async fn check(&self, admin: &Admin, queue: &str) -> Result<(), Failure> {
        let existing = admin.list_subscribers(queue).await?;
        let is_paused = |name: &str| existing.iter().any(|found| found.name == name && found.state == "paused");
        let others: Vec<_> = self.subscribers.iter().map(String::as_str).filter(|name| !is_paused(name)).collect();
        if others.is_empty() {
            return Ok(());
        }
        let names = others.join(", ");
        Err(Failure::failed(format!(
            "first add these subscribers to queue {queue} and pause them: {}",
            escaped(names.as_bytes())
        )))
    }

    /// The id that a line's message had in the old queue.
    pub(super) fn former_id(line: &[u8]) -> Result<MessageId, String> {
        let place = serde_json::from_slice::<Place>(line).ok().and_then(|place| place.id.parse().ok());
        place.ok_or_else(|| "--positions needs the partition and id that scan --format json prints".to_owned())
    }

    /// Called for each put, in order, with the former and the new ids of its messages.
    pub(super) fn stored(&mut self, partition: i16, former: &[MessageId], new: &[MessageId]) {
        let Some(Partition { cursors, imported }) = self.partitions.get_mut(&partition) else { return };
        if cursors.iter().any(|cursor| !cursor.has_reached_backlog) {
            imported.extend(new.first().zip(new.last()).map(|(first, last)| *first..=*last));
        }
        for (former, new) in former.iter().zip(new) {
            for cursor in cursors.iter_mut().filter(|cursor| !cursor.has_reached_backlog) {
                cursor.has_reached_backlog = *former > cursor.checkpoint;
                cursor.next = Some(if cursor.has_reached_backlog { *new } else { new.successor() });
            }
        }
    }

    /// Moves the subscribers in the partitions that got messages, but never past an unread message from another source.
    pub(super) async fn apply(&self, admin: &Admin, queue: &Queue, name: &str) -> Result<(), Failure> {
        let failed = |error| Failure::failed(format!("cannot move the subscribers: {error}\n{START_OVER}"));
        let statuses = admin.list_subscribers(name).await.map_err(failed)?;
        for (&index, partition) in &self.partitions {
            let mut moves: Vec<_> = partition.cursors.iter().filter_map(|cursor| Move::of(cursor, index, &statuses)).collect();
            partition.stop_at_other_messages(queue, index, &mut moves).await.map_err(failed)?;
            for Move { subscriber, skipped, is_cut_short, .. } in moves {
                admin.seek_subscriber_discarding(name, subscriber, Position::Id(skipped.end), &[index]).await.map_err(failed)?;
                if is_cut_short {
                    warn(format!(
                        "subscriber {subscriber} continues in partition {index} at the unread message {}, which is not from this \
                         import; it will also receive the imported messages after it, even those that it had already consumed",
                        skipped.end
                    ));
                }
            }
        }
        Ok(())
    }
}

/// A seek of one subscriber in one partition.
struct Move<'a> {
    subscriber: &'a str,
    status: Option<&'a SubscriptionStatus>,
    /// From its first unread id to the target.
    skipped: Range<MessageId>,
    is_cut_short: bool,
}

impl<'a> Move<'a> {
    fn of(cursor: &'a Cursor, partition: i16, statuses: &'a [SubscriptionStatus]) -> Option<Self> {
        let status = statuses.iter().find(|status| status.name == cursor.subscriber);
        let checkpoint = status.and_then(|status| status.checkpoints.iter().find(|(index, _)| *index == partition));
        let unread = checkpoint.map_or(MessageId::MIN, |(_, id)| id.successor());
        Some(Self { subscriber: &cursor.subscriber, status, skipped: unread..cursor.next?, is_cut_short: false })
    }

    fn skips(&self, message: &Message) -> bool {
        self.skipped.contains(&message.id) && self.status.is_none_or(|status| status.filter.matches(&status.topics, message))
    }
}

impl Partition {
    /// Reads what the moves would skip. This finds the messages that the queue already had, and those put during the import.
    async fn stop_at_other_messages(&self, queue: &Queue, index: i16, moves: &mut [Move<'_>]) -> Result<(), hqueue::Error> {
        let Some(start) = moves.iter().map(|one| one.skipped.start).min() else { return Ok(()) };
        let mut scanner = queue.partition_scanner(index, Scan::all().from(start));
        loop {
            let messages = scanner.next_batch(SCAN_BATCH).await?;
            for message in messages.iter().filter(|message| !self.is_imported(message.id)) {
                for one in moves.iter_mut().filter(|one| one.skips(message)) {
                    (one.skipped.end, one.is_cut_short) = (message.id, true);
                }
            }
            if messages.last().is_none_or(|last| moves.iter().all(|one| one.skipped.end <= last.id)) {
                scanner.close().await;
                return Ok(());
            }
        }
    }

    fn is_imported(&self, id: MessageId) -> bool {
        self.imported.get(self.imported.partition_point(|put| *put.end() < id)).is_some_and(|put| put.contains(&id))
    }
}

/// A resumed import would not know the new ids of the earlier lines.
pub(super) const START_OVER: &str = "repeat the import; to avoid duplicates, first empty the queue with truncate_queue, unless it has other messages that you need";
