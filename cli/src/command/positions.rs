//! `hqueue import --positions`: translates checkpoints to the ids that the imported messages get.

use std::collections::BTreeMap;
use std::io::BufReader;
use std::path::Path;

use encoding_rs_io::DecodeReaderBytesBuilder;
use hqueue::{Admin, MessageId, Position};
use serde::Deserialize;

use crate::failure::Failure;
use crate::output::escaped;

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

pub(super) struct Positions {
    subscribers: Vec<String>,
    cursors: BTreeMap<i16, Vec<Cursor>>,
}

impl Positions {
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let failed = |reason: String| Failure::failed(format!("{}: {}", path.display(), escaped(reason.as_bytes())));
        let file = crate::paths::open(path).map_err(|error| failed(error.to_string()))?;
        let text = BufReader::new(DecodeReaderBytesBuilder::new().strip_bom(true).build(file));
        let listing: Listing = serde_json::from_reader(text)
            .map_err(|error| failed(format!("{error}; expected the output of list_subscribers --format json")))?;
        let mut positions = Self { subscribers: Vec::new(), cursors: BTreeMap::new() };
        for Subscriber { name, checkpoints } in listing.subscribers {
            for Place { partition, id } in checkpoints {
                let checkpoint = id.parse().map_err(|error| failed(format!("subscriber {name}: {error}")))?;
                let cursor = Cursor { subscriber: name.clone(), checkpoint, next: None, has_reached_backlog: false };
                positions.cursors.entry(partition).or_default().push(cursor);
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

    /// Called for each stored message, in order.
    pub(super) fn stored(&mut self, partition: i16, former: MessageId, new: MessageId) {
        for cursor in self.cursors.get_mut(&partition).into_iter().flatten().filter(|cursor| !cursor.has_reached_backlog) {
            cursor.has_reached_backlog = former > cursor.checkpoint;
            cursor.next = Some(if cursor.has_reached_backlog { new } else { new.successor() });
        }
    }

    /// Moves the subscribers in the partitions that got messages.
    pub(super) async fn apply(&self, admin: &Admin, queue: &str) -> Result<(), Failure> {
        for (partition, cursors) in &self.cursors {
            for cursor in cursors {
                let Some(next) = cursor.next else { continue };
                admin.seek_subscriber(queue, &cursor.subscriber, Position::Id(next), &[*partition]).await.map_err(|error| {
                    Failure::failed(format!("cannot move subscriber {}: {error}\n{START_OVER}", cursor.subscriber))
                })?;
            }
        }
        Ok(())
    }
}

/// A resumed import would not know the new ids of the earlier lines.
pub(super) const START_OVER: &str = "empty the queue with truncate_queue, then repeat the import";
