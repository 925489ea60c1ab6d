//! What a checkpoint node records besides the checkpoint itself.
//!
//! All of it is optional. A reader that ignores it repeats some deliveries and loses nothing.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use hqueue_protocol::id::MessageId;
use serde::{Deserialize, Serialize};

use crate::pushes::{Lineages, format_held, parse_held, parse_jobs, parse_relative};
use crate::record::from_json;
use crate::skip::{PendingSkip, SkipFields};
use crate::{Checkpoint, Selection};

/// The state of delivery after the checkpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Ranges of finished messages, in ascending order.
    pub finished: Vec<RangeInclusive<MessageId>>,
    /// How many messages those ranges hold, or 0 if unknown.
    pub count: u64,
    /// By key hash: the messages with that key after this id are unfinished, even inside a range.
    pub unfinished_keys: BTreeMap<u64, MessageId>,
    /// Either empty, or one for each of those keys, in their order. Then every other message up to the end of the only range is finished.
    pub backlogs: Vec<KeyBacklog>,
    /// Messages that later ones have overtaken, and whose dead letters are not stored yet. In ascending order.
    pub dead: Vec<MessageId>,
    /// A hash of the topics that the ranges apply to.
    pub topics: u64,
    /// Dead letters since a message was last consumed.
    pub dead_in_a_row: u32,
    /// By the hash of a task's name: its dead letters since one of its jobs last succeeded.
    pub dead_by_task: BTreeMap<u64, u32>,
    /// Workers may be running jobs of this partition, so its next owner waits for them to say so.
    pub has_workers: bool,
    /// The messages that workers are running, by the hash of the worker's id. An empty list stands for any of the partition's messages.
    pub jobs: BTreeMap<u64, Vec<MessageId>>,
    /// For workers whose list in `jobs` is empty: the messages of their pushes, in ascending order. Not all of them need have started.
    pub held: BTreeMap<u64, Vec<MessageId>>,
    /// By epoch: the messages in `jobs` and `held` whose pushes had an earlier epoch than `epoch`, in ascending order.
    pub job_epochs: BTreeMap<u64, Vec<MessageId>>,
    /// The dead letters that each worker is running.
    pub redriven: BTreeMap<u64, Vec<MessageId>>,
    /// The token of the subscriber's record of waiting messages, which the message store has. Only [`from_node`](Self::from_node) sets it.
    pub record: Option<u64>,
    /// The node names a record, but was written by hand since. Only [`from_node`](Self::from_node) sets it.
    pub has_void_record: bool,
    pub discards: Discards,
    pub replayed: Option<Replayed>,
    /// Set while a former owner may have calls in flight. Their results count only if they have this token, which is never 0.
    /// Only [`from_node`](Self::from_node) sets it.
    pub former_calls: Option<u64>,
    /// Which of the unread messages the filter selects.
    pub selected: Option<Selection>,
    /// Which results of workers count for this progress. Only [`from_node`](Self::from_node) sets it.
    pub epoch: Option<StoredEpoch>,
    /// Earlier epochs whose successes count too, oldest first, each with the id up to which they do.
    /// Only [`from_node`](Self::from_node) sets it.
    pub predecessors: Vec<(u64, MessageId)>,
    /// By the upper half of an earlier epoch: the id up to which its pushes have not been replayed.
    /// Only [`from_node`](Self::from_node) sets it.
    pub lineages: BTreeMap<u32, MessageId>,
    /// The unfinished messages up to this one may have run without a known result.
    pub started_to: Option<MessageId>,
    /// The messages up to this one may have been sent again after a run of an earlier epoch.
    pub repeated_to: Option<MessageId>,
    /// Messages that have run ahead of an unfinished one, and have to run again after it.
    pub ahead: Vec<MessageId>,
    pub skips: Vec<PendingSkip>,
    /// Skipped messages whose dead letters a restart might not know, in ascending order. They are not sent.
    pub skipped: Vec<MessageId>,
    /// Cancelled messages whose ending a restart might not know, in ascending order. They are not sent.
    pub cancelled: Vec<MessageId>,
    /// The same for the messages of these selections, which leave no dead letters.
    pub cancels: Vec<PendingSkip>,
}

/// The epoch of the pushes to workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredEpoch {
    pub token: u64,
    /// Set once its owner has gone: the newest id that the log had when the next one started.
    pub last: Option<MessageId>,
}

impl StoredEpoch {
    #[must_use]
    pub const fn new(token: u64, last: Option<MessageId>) -> Self {
        Self { token, last }
    }
}

/// The messages that a subscriber has passed in a partition without finishing them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Discards {
    /// Deleted by the TTL or the size limit.
    pub expired: u64,
    /// When the last of those was counted, in milliseconds since 1970.
    pub expired_at: i64,
    /// Passed by a seek, excluded by a new filter, or truncated.
    pub skipped: u64,
}

/// The messages whose age counts from a seek. Both times are in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replayed {
    /// The timestamp of the position.
    pub from: i64,
    /// The time of the seek.
    pub at: i64,
}

impl Replayed {
    #[must_use]
    pub const fn new(from: i64, at: i64) -> Self {
        Self { from, at }
    }
}

/// The unfinished messages of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyBacklog {
    pub messages: u64,
    /// How many messages lie between the checkpoint and the first of them.
    pub offset: u64,
    pub last: MessageId,
}

impl KeyBacklog {
    #[must_use]
    pub const fn new(messages: u64, offset: u64, last: MessageId) -> Self {
        Self { messages, offset, last }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Fields {
    #[serde(skip_serializing_if = "Option::is_none")]
    dead_in_a_row: Option<u32>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    dead_by_task: BTreeMap<String, u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    finished: Option<Finished>,
    #[serde(skip_serializing_if = "Option::is_none")]
    workers: Option<bool>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    jobs: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    held: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    job_epochs: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    redriven: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    record: Option<Record>,
    #[serde(skip_serializing_if = "Option::is_none")]
    discarded: Option<Discards>,
    #[serde(skip_serializing_if = "Option::is_none")]
    replayed: Option<Replayed>,
    #[serde(skip_serializing_if = "Option::is_none")]
    calls: Option<Record>,
    #[serde(skip_serializing_if = "Option::is_none")]
    selected: Option<Selection>,
    #[serde(skip_serializing_if = "Option::is_none")]
    epoch: Option<Record>,
    #[serde(skip_serializing_if = "Option::is_none")]
    epoch_to: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    predecessors: Vec<(String, String)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lineages: Option<Lineages>,
    #[serde(skip_serializing_if = "Option::is_none")]
    started_to: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    repeated_to: Option<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    ahead: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    skips: Vec<SkipFields>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    skipped: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    cancelled: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    cancels: Vec<SkipFields>,
}

impl Fields {
    fn epoch_at(&self, checkpoint: Checkpoint) -> Option<StoredEpoch> {
        let last = self.epoch_to.as_deref().map(str::parse).transpose().ok()?;
        Some(StoredEpoch::new(self.epoch.as_ref()?.token_at(checkpoint)?, last))
    }
}

#[derive(Serialize, Deserialize)]
struct Record {
    token: String,
    /// The version that the node has after this write. Any other write invalidates the token, even one of a saved copy.
    version: i32,
}

impl Record {
    fn new(token: u64, replaced: Checkpoint) -> Self {
        Self { token: format!("{token:x}"), version: replaced.version.wrapping_add(1) }
    }

    fn token_at(&self, checkpoint: Checkpoint) -> Option<u64> {
        u64::from_str_radix(&self.token, 16).ok().filter(|_| self.version == checkpoint.version)
    }
}

/// Ids other than `after` have timestamps relative to it.
#[derive(Serialize, Deserialize)]
struct Finished {
    /// The checkpoint that this belongs to. Editing the checkpoint by hand invalidates the rest.
    after: String,
    topics: String,
    count: u64,
    ranges: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    except_keys: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    dead: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    backlogs: String,
}

impl Progress {
    /// The payload of a checkpoint node, and whether it is complete. To stay within `max_bytes`, it omits `job_epochs`, then `held` and
    /// `redriven`, and then the last ranges.
    #[must_use]
    pub fn to_payload(&self, checkpoint: Checkpoint, max_bytes: usize) -> (Vec<u8>, bool) {
        let mut ranges = self.finished.len();
        let format = |lists: &BTreeMap<u64, Vec<MessageId>>| -> BTreeMap<_, _> {
            lists.iter().map(|(worker, ids)| (format!("{worker:x}"), format_held(ids))).collect()
        };
        let mut held = format(&self.held);
        let mut redriven = format(&self.redriven);
        let mut job_epochs = format(&self.job_epochs);
        loop {
            let fields = Fields {
                held: held.clone(),
                redriven: redriven.clone(),
                job_epochs: job_epochs.clone(),
                repeated_to: self.repeated_to.map(|id| id.to_string()),
                lineages: Lineages::new(&self.lineages, checkpoint),
                dead_in_a_row: Some(self.dead_in_a_row).filter(|n| *n > 0),
                dead_by_task: self.dead_by_task.iter().map(|(task, dead)| (format!("{task:x}"), *dead)).collect(),
                workers: self.has_workers.then_some(true),
                jobs: self
                    .jobs
                    .iter()
                    .map(|(worker, ids)| (format!("{worker:x}"), join(ids.iter().map(MessageId::to_string))))
                    .collect(),
                record: self.record.map(|token| Record::new(token, checkpoint)),
                calls: self.former_calls.map(|token| Record::new(token, checkpoint)),
                discarded: Some(self.discards).filter(|discards| *discards != Discards::default()),
                replayed: self.replayed,
                selected: self.selected.clone(),
                epoch: self.epoch.map(|epoch| Record::new(epoch.token, checkpoint)),
                epoch_to: self.epoch.and_then(|epoch| epoch.last).map(|id| id.to_string()),
                predecessors: self.predecessors.iter().map(|(epoch, id)| (format!("{epoch:x}"), id.to_string())).collect(),
                started_to: self.started_to.map(|id| id.to_string()),
                ahead: join(self.ahead.iter().map(MessageId::to_string)),
                skips: self.skips.iter().map(SkipFields::new).collect(),
                skipped: format_held(&self.skipped),
                cancelled: format_held(&self.cancelled),
                cancels: self.cancels.iter().map(SkipFields::new).collect(),
                finished: self.first(ranges, checkpoint.id),
            };
            let payload = checkpoint.to_payload_with(fields);
            if payload.len() > max_bytes && !job_epochs.is_empty() {
                job_epochs.clear();
                continue;
            }
            if payload.len() > max_bytes && !(held.is_empty() && redriven.is_empty()) {
                held.clear();
                redriven.clear();
                continue;
            }
            if payload.len() <= max_bytes || ranges == 0 {
                return (payload, ranges == self.finished.len());
            }
            ranges = (ranges * max_bytes / payload.len()).min(ranges * 7 / 8);
        }
    }

    /// Reads the payload of a node whose checkpoint is at `checkpoint`. Whatever is invalid or stale is left out.
    #[must_use]
    pub fn from_payload(payload: &[u8], checkpoint: MessageId) -> Self {
        let fields: Fields = from_json(payload).unwrap_or_default();
        let progress = fields.finished.and_then(|finished| finished.parse(checkpoint)).unwrap_or_default();
        Self {
            dead_in_a_row: fields.dead_in_a_row.unwrap_or_default(),
            dead_by_task: fields
                .dead_by_task
                .iter()
                .filter_map(|(task, dead)| Some((u64::from_str_radix(task, 16).ok()?, *dead)))
                .collect(),
            has_workers: fields.workers == Some(true),
            jobs: fields.jobs.iter().filter_map(|(worker, ids)| parse_jobs(worker, ids)).collect(),
            held: fields.held.iter().filter_map(|(worker, ids)| parse_held(worker, ids)).collect(),
            redriven: fields.redriven.iter().filter_map(|(worker, ids)| parse_held(worker, ids)).collect(),
            job_epochs: fields.job_epochs.iter().filter_map(|(epoch, ids)| parse_held(epoch, ids)).collect(),
            discards: fields.discarded.unwrap_or_default(),
            replayed: fields.replayed,
            skips: fields.skips.iter().filter_map(SkipFields::parse).collect(),
            skipped: parse_relative(&fields.skipped).unwrap_or_default(),
            cancelled: parse_relative(&fields.cancelled).unwrap_or_default(),
            cancels: fields.cancels.iter().filter_map(SkipFields::parse).collect(),
            selected: fields.selected.filter(Selection::is_valid),
            started_to: fields.started_to.and_then(|id| id.parse().ok()),
            repeated_to: fields.repeated_to.and_then(|id| id.parse().ok()),
            ahead: fields.ahead.split_whitespace().filter_map(|id| id.parse().ok()).collect(),
            ..progress
        }
    }

    /// Like [`from_payload`](Self::from_payload), and also reads the record's token if it is valid for the node's version.
    #[must_use]
    pub fn from_node(payload: &[u8], checkpoint: Checkpoint) -> Self {
        let fields: Fields = from_json(payload).unwrap_or_default();
        let epoch = fields.epoch_at(checkpoint);
        let has_record = fields.record.is_some();
        let record = fields.record.filter(|record| record.version == checkpoint.version);
        let predecessor = |(epoch, id): &(String, String)| u64::from_str_radix(epoch, 16).ok().zip(id.parse().ok());
        Self {
            epoch,
            predecessors: fields.predecessors.iter().filter(|_| epoch.is_some()).filter_map(predecessor).collect(),
            lineages: fields.lineages.and_then(|lineages| lineages.parse(checkpoint)).unwrap_or_default(),
            has_void_record: has_record && record.is_none(),
            record: record.and_then(|record| record.token_at(checkpoint)),
            former_calls: fields.calls.map(|calls| calls.token_at(checkpoint).unwrap_or(0)),
            ..Self::from_payload(payload, checkpoint.id)
        }
    }

    /// The highest id that a skip or a cancellation covers. A new message with this id or a lower one could be discarded.
    #[must_use]
    pub fn last_discarded(&self) -> Option<MessageId> {
        let selections = self.skips.iter().chain(&self.cancels).map(|selection| selection.to);
        selections.chain(self.skipped.iter().chain(&self.cancelled).copied()).max()
    }

    fn first(&self, count: usize, after: MessageId) -> Option<Finished> {
        let ranges = self.finished.get(..count)?;
        let end = *ranges.last()?.end();
        let text = |id: &MessageId| format!("{}:{}", id.timestamp - after.timestamp, id.sequence);
        let keys = self.unfinished_keys.iter().filter(|(_, id)| **id < end);
        Some(Finished {
            after: after.to_string(),
            topics: format!("{:x}", self.topics),
            count: if count == self.finished.len() { self.count } else { 0 },
            ranges: join(ranges.iter().map(|range| format!("{}-{}", text(range.start()), text(range.end())))),
            except_keys: keys.map(|(key, id)| (format!("{key:x}"), text(id.max(&after)))).collect(),
            dead: join(self.dead.iter().filter(|id| **id < end).map(text)),
            backlogs: join(self.backlogs.iter().map(|own| format!("{},{},{}", own.messages, own.offset, text(&own.last)))),
        })
    }
}

impl Finished {
    fn parse(self, checkpoint: MessageId) -> Option<Progress> {
        let id = |text: &str| {
            let (offset, sequence) = text.split_once(':')?;
            Some(MessageId::new(checkpoint.timestamp.checked_add(offset.parse().ok()?)?, sequence.parse().ok()?))
        };
        let range = |text: &str| text.split_once('-').and_then(|(first, last)| Some(id(first)?..=id(last)?));
        let hash = |text: &str| u64::from_str_radix(text, 16).ok();
        let backlog = |text: &str| {
            let (messages, (offset, last)) =
                text.split_once(',').and_then(|(first, rest)| Some((first, rest.split_once(',')?)))?;
            let count = |text: &str| text.parse().ok().filter(|count: &u64| *count < 1 << 48);
            Some(KeyBacklog::new(count(messages)?, count(offset)?, id(last)?))
        };
        let progress = Progress {
            backlogs: self.backlogs.split_whitespace().map(backlog).collect::<Option<_>>()?,
            finished: self.ranges.split_whitespace().map(range).collect::<Option<_>>()?,
            count: self.count,
            unfinished_keys: self.except_keys.iter().map(|(key, after)| hash(key).zip(id(after))).collect::<Option<_>>()?,
            dead: self.dead.split_whitespace().map(id).collect::<Option<_>>()?,
            topics: hash(&self.topics)?,
            ..Progress::default()
        };
        let bounds = progress.finished.iter().flat_map(|range| [*range.start(), *range.end()]);
        let is_sorted = std::iter::once(checkpoint).chain(bounds).is_sorted() && progress.dead.is_sorted();
        let end = progress.finished.first().map_or(checkpoint, |range| *range.end());
        let keys = progress.unfinished_keys.values().zip(&progress.backlogs);
        let valid = keys.filter(|(after, own)| checkpoint <= **after && **after < own.last && own.last <= end).count();
        let is_matched = valid == progress.backlogs.len() && (valid == 0 || valid == progress.unfinished_keys.len());
        (is_sorted && is_matched && self.after == checkpoint.to_string()).then_some(progress)
    }
}

fn join(words: impl Iterator<Item = String>) -> String {
    words.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: i64 = 1_700_000_000_000;

    fn id(offset: i64) -> MessageId {
        MessageId::new(START + offset, 7)
    }

    fn sample(ranges: i64) -> Progress {
        Progress {
            finished: (0..ranges).map(|n| id(n * 10 + 2)..=id(n * 10 + 9)).collect(),
            count: 5,
            has_workers: true,
            jobs: BTreeMap::new(),
            unfinished_keys: [(0xabc, id(4))].into(),
            backlogs: Vec::new(),
            dead: vec![id(1)],
            topics: 0xf,
            dead_in_a_row: 3,
            ..Progress::default()
        }
    }

    #[test]
    fn the_payload_is_as_documented_and_stays_a_checkpoint() {
        let (payload, is_complete) = sample(2).to_payload(Checkpoint::at(id(0)), 1000);
        let expected = r#"{"timestamp":1700000000000,"sequence":7,"dead_in_a_row":3,"finished":{"after":"1700000000000:7","topics":"f","count":5,"ranges":"2:7-9:7 12:7-19:7","except_keys":{"abc":"4:7"},"dead":"1:7"},"workers":true}"#;
        assert_eq!((String::from_utf8_lossy(&payload).as_ref(), is_complete), (expected, true));
        assert_eq!(Progress::from_payload(&payload, id(0)), sample(2));
        assert_eq!(Checkpoint::from_payload(&payload, 0), Ok(Checkpoint::at(id(0))));
        assert_eq!(Progress::default().to_payload(Checkpoint::at(id(0)), 0).0, Checkpoint::at(id(0)).to_payload());
    }

    #[test]
    fn a_token_counts_only_at_the_version_of_its_write() {
        let at = |version| Checkpoint { version, ..Checkpoint::at(id(0)) };
        let (payload, _) = Progress { record: Some(0xabc), ..Progress::default() }.to_payload(at(6), 1000);
        assert!(payload.ends_with(br#""record":{"token":"abc","version":7}}"#));
        assert_eq!([6, 7, 8].map(|version| Progress::from_node(&payload, at(version)).record), [None, Some(0xabc), None]);
    }

    #[test]
    fn an_edit_keeps_the_wait_for_former_calls_but_voids_their_results() {
        let at = |version| Checkpoint { version, ..Checkpoint::at(id(0)) };
        let (payload, _) = Progress { former_calls: Some(0xabc), ..Progress::default() }.to_payload(at(6), 1000);
        assert!(payload.ends_with(br#""calls":{"token":"abc","version":7}}"#));
        assert_eq!([7, 8].map(|version| Progress::from_node(&payload, at(version)).former_calls), [Some(0xabc), Some(0)]);
    }

    #[test]
    fn an_epoch_counts_only_at_the_version_of_its_write_and_with_a_valid_limit() {
        let at = |version| Checkpoint { version, ..Checkpoint::at(id(0)) };
        let epoch = Some(StoredEpoch::new(0xabc, Some(id(5))));
        let progress = Progress { epoch, started_to: Some(id(4)), ..Progress::default() };
        let payload = String::from_utf8(progress.to_payload(at(6), 1000).0).unwrap();
        let expected = r#""epoch":{"token":"abc","version":7},"epoch_to":"1700000000005:7","started_to":"1700000000004:7"}"#;
        assert!(payload.ends_with(expected), "{payload}");
        assert_eq!(Progress::from_node(payload.as_bytes(), at(7)), progress);
        assert_eq!(Progress::from_node(payload.as_bytes(), at(8)).epoch, None);
        assert_eq!(Progress::from_node(payload.replace("5:7", "5:x").as_bytes(), at(7)).epoch, None);
    }

    #[test]
    fn counts_and_replays_are_stored_as_documented() {
        let discards = Discards { expired: 20, expired_at: 5, skipped: 3 };
        let progress = Progress { discards, replayed: Some(Replayed::new(1, 2)), ..Progress::default() };
        let (payload, _) = progress.to_payload(Checkpoint::at(id(0)), 1000);
        assert!(payload.ends_with(br#""discarded":{"expired":20,"expired_at":5,"skipped":3},"replayed":{"from":1,"at":2}}"#));
        assert_eq!(Progress::from_payload(&payload, id(9)), progress);
    }

    #[test]
    fn jobs_are_stored_by_worker_and_invalid_ones_are_left_out() {
        let progress = Progress { jobs: [(0xa1, vec![id(1), id(2)]), (0xb2, Vec::new())].into(), ..Progress::default() };
        let payload = String::from_utf8(progress.to_payload(Checkpoint::at(id(0)), 1000).0).unwrap();
        assert!(payload.ends_with(r#""jobs":{"a1":"1700000000001:7 1700000000002:7","b2":""}}"#), "{payload}");
        assert_eq!(Progress::from_payload(payload.as_bytes(), id(0)), progress);
        let edited = Progress::from_payload(payload.replace("1:7", "1:x").as_bytes(), id(0));
        assert_eq!(edited.jobs, [(0xb2, Vec::new())].into());
    }

    #[test]
    fn backlogs_count_only_if_they_match_the_keys() {
        let progress = Progress { backlogs: vec![KeyBacklog::new(3, 1, id(8))], ..sample(1) };
        let payload = String::from_utf8(progress.to_payload(Checkpoint::at(id(0)), 1000).0).unwrap();
        assert_eq!(Progress::from_payload(payload.as_bytes(), id(0)), progress);
        for edited in ["3,1,3:7", "3,1,10:7", "3,8:7", "3,1,8:7 3,1,8:7"] {
            assert_eq!(Progress::from_payload(payload.replace("3,1,8:7", edited).as_bytes(), id(0)).finished, [], "{edited}");
        }
    }

    #[test]
    fn too_many_ranges_are_cut_from_the_end() {
        let (payload, is_complete) = sample(5000).to_payload(Checkpoint::at(id(0)), 4096);
        let read = Progress::from_payload(&payload, id(0));
        assert!(payload.len() <= 4096 && !is_complete && read.finished.len() > 100 && read.count == 0);
        assert!(sample(5000).finished.starts_with(&read.finished));
    }

    #[test]
    fn an_edited_node_skips_nothing() {
        let payload = String::from_utf8(sample(2).to_payload(Checkpoint::at(id(0)), 1000).0).unwrap();
        assert_eq!(Progress::from_payload(payload.as_bytes(), id(-50)).finished, []);
        for (from, to) in
            [("2:7-9:7", "9:7-2:7"), ("4:7", "x"), ("\"abc\"", "\"key\""), ("12:7", "9223372036854775807:0"), ("5,", "[],")]
        {
            assert_eq!(Progress::from_payload(payload.replace(from, to).as_bytes(), id(0)).finished, [], "{to}");
        }
    }
}
