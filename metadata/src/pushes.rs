//! The stored form of what a checkpoint node says about pushes to workers.

use std::collections::BTreeMap;

use hqueue_protocol::id::MessageId;
use serde::{Deserialize, Serialize};

use crate::Checkpoint;

#[derive(Serialize, Deserialize)]
pub(crate) struct Lineages {
    sent_to: BTreeMap<String, String>,
    /// The version that the node has after this write. Any other write may be a replay.
    version: i32,
}

impl Lineages {
    pub(crate) fn new(lineages: &BTreeMap<u32, MessageId>, replaced: Checkpoint) -> Option<Self> {
        let sent_to = lineages.iter().map(|(lineage, id)| (format!("{lineage:x}"), id.to_string())).collect();
        (!lineages.is_empty()).then_some(Self { sent_to, version: replaced.version.wrapping_add(1) })
    }

    pub(crate) fn parse(&self, checkpoint: Checkpoint) -> Option<BTreeMap<u32, MessageId>> {
        if self.version != checkpoint.version {
            return None;
        }
        self.sent_to.iter().map(|(lineage, id)| u32::from_str_radix(lineage, 16).ok().zip(id.parse().ok())).collect()
    }
}

pub(crate) fn parse_jobs(worker: &str, ids: &str) -> Option<(u64, Vec<MessageId>)> {
    let ids = ids.split_whitespace().map(|id| id.parse().ok()).collect::<Option<_>>()?;
    Some((u64::from_str_radix(worker, 16).ok()?, ids))
}

/// Each timestamp is relative to the one before it: `1700000000000:3 0:4 12:0`.
pub(crate) fn format_held(ids: &[MessageId]) -> String {
    let bases = std::iter::once(0).chain(ids.iter().map(|id| id.timestamp));
    let words = ids.iter().zip(bases).map(|(id, base)| format!("{}:{}", id.timestamp.saturating_sub(base), id.sequence));
    words.collect::<Vec<_>>().join(" ")
}

pub(crate) fn parse_held(worker: &str, ids: &str) -> Option<(u64, Vec<MessageId>)> {
    Some((u64::from_str_radix(worker, 16).ok()?, parse_relative(ids)?))
}

/// Reads what [`format_held`] has written.
pub(crate) fn parse_relative(ids: &str) -> Option<Vec<MessageId>> {
    let mut ids: Vec<MessageId> = ids.split_whitespace().map(|id| id.parse().ok()).collect::<Option<_>>()?;
    let mut base = 0;
    for id in &mut ids {
        id.timestamp = id.timestamp.checked_add(base)?;
        base = id.timestamp;
    }
    Some(ids)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Progress;

    fn at(version: i32) -> Checkpoint {
        Checkpoint { version, ..Checkpoint::at(MessageId::new(1, 0)) }
    }

    #[test]
    fn the_epochs_of_jobs_are_the_first_to_give_way() {
        let ids = vec![MessageId::new(9, 2), MessageId::new(12, 0)];
        let smaller =
            Progress { held: [(7, ids.clone())].into(), repeated_to: Some(MessageId::new(20, 1)), ..Progress::default() };
        let progress = Progress { job_epochs: [(0xabc, ids)].into(), ..smaller.clone() };
        let (payload, _) = progress.to_payload(at(6), 1000);
        assert!(payload.ends_with(br#""job_epochs":{"abc":"9:2 3:0"},"repeated_to":"20:1"}"#));
        assert_eq!(Progress::from_node(&payload, at(7)), progress);
        let (payload, _) = progress.to_payload(at(6), payload.len() - 1);
        assert_eq!(Progress::from_node(&payload, at(7)), smaller);
    }

    #[test]
    fn predecessors_count_only_with_their_epoch() {
        let epoch = Some(crate::StoredEpoch::new(0xdef, None));
        let progress = Progress { epoch, predecessors: vec![(0xabc, MessageId::new(9, 2))], ..Progress::default() };
        let (payload, _) = progress.to_payload(at(6), 1000);
        assert!(payload.ends_with(br#""predecessors":[["abc","9:2"]]}"#));
        assert_eq!(Progress::from_node(&payload, at(7)), progress);
        assert_eq!(Progress::from_node(&payload, at(8)), Progress::default());
    }

    #[test]
    fn lineages_count_only_at_the_version_of_their_write() {
        let progress = Progress { lineages: [(0xabc, MessageId::new(9, 2))].into(), ..Progress::default() };
        let (payload, _) = progress.to_payload(at(6), 1000);
        assert!(payload.ends_with(br#""lineages":{"sent_to":{"abc":"9:2"},"version":7}}"#));
        assert_eq!(Progress::from_node(&payload, at(7)), progress);
        assert_eq!(Progress::from_node(&payload, at(8)), Progress::default());
    }

    #[test]
    fn held_messages_are_left_out_if_they_are_invalid_or_do_not_fit() {
        let without = Progress { jobs: [(0xa1, Vec::new())].into(), ..Progress::default() };
        let ids = vec![MessageId::new(500, 3), MessageId::new(500, 4), MessageId::new(512, 0)];
        let progress = Progress { held: [(0xa1, ids)].into(), ..without.clone() };
        let payload = String::from_utf8(progress.to_payload(at(0), 1000).0).unwrap();
        assert!(payload.ends_with(r#""jobs":{"a1":""},"held":{"a1":"500:3 0:4 12:0"}}"#), "{payload}");
        assert_eq!(Progress::from_node(payload.as_bytes(), at(1)), progress);
        assert_eq!(Progress::from_node(payload.replace("0:4", "x").as_bytes(), at(1)), without);
        assert_eq!(Progress::from_node(&progress.to_payload(at(0), payload.len() - 1).0, at(1)), without);
    }
}
