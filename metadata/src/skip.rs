//! A `skip` of many messages that a subscriber has not completed in a partition.

use hqueue_protocol::id::MessageId;
use serde::{Deserialize, Serialize};

/// The matching messages become dead letters instead of being sent. A part that is `None` matches every message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingSkip {
    /// The hash of their topic.
    pub topic: Option<u64>,
    /// The hash of their key.
    pub key: Option<u64>,
    /// Later messages are not affected.
    pub to: MessageId,
    /// If it is set, only the released messages of delayed puts match, and only if their handles have a lower sequence number.
    pub released_below: Option<u64>,
}

/// The form in a checkpoint node.
#[derive(Serialize, Deserialize)]
pub(crate) struct SkipFields {
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// Confirms that it has neither a topic nor a key.
    #[serde(skip_serializing_if = "Option::is_none")]
    all: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<String>,
    /// Takes the place of `to`, so that a broker that does not know this limit ignores the entry instead of matching more.
    #[serde(skip_serializing_if = "Option::is_none")]
    released: Option<ReleasedFields>,
}

#[derive(Serialize, Deserialize)]
struct ReleasedFields {
    to: String,
    below: u64,
}

impl PendingSkip {
    #[must_use]
    pub const fn new(topic: Option<u64>, key: Option<u64>, to: MessageId) -> Self {
        Self { topic, key, to, released_below: None }
    }
}

impl SkipFields {
    pub(crate) fn new(skip: &PendingSkip) -> Self {
        let text = |hash: u64| format!("{hash:x}");
        Self {
            topic: skip.topic.map(text),
            key: skip.key.map(text),
            all: (skip.topic.is_none() && skip.key.is_none()).then_some(true),
            to: skip.released_below.is_none().then(|| skip.to.to_string()),
            released: skip.released_below.map(|below| ReleasedFields { to: skip.to.to_string(), below }),
        }
    }

    /// An invalid entry is ignored, because it could otherwise match more than the command did.
    pub(crate) fn parse(&self) -> Option<PendingSkip> {
        let hash = |text: Option<&str>| text.map(|text| u64::from_str_radix(text, 16)).transpose().ok();
        let released = self.released.as_ref();
        let to = released.map(|released| &released.to).or(self.to.as_ref())?.parse().ok()?;
        let skip = PendingSkip::new(hash(self.topic.as_deref())?, hash(self.key.as_deref())?, to);
        let released_below = released.map(|released| released.below);
        (skip.topic.is_some() || skip.key.is_some() || self.all == Some(true)).then_some(PendingSkip { released_below, ..skip })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Checkpoint, Progress};

    #[test]
    fn skips_are_stored_with_the_checkpoint() {
        let progress = Progress { skips: vec![PendingSkip::new(Some(255), None, MessageId::new(7, 1))], ..Progress::default() };
        let (payload, _) = progress.to_payload(Checkpoint::at(MessageId::MIN), usize::MAX);
        assert!(payload.ends_with(br#""skips":[{"topic":"ff","to":"7:1"}]}"#));
        assert_eq!(Progress::from_payload(&payload, MessageId::MIN), progress);
    }

    #[test]
    fn cancellations_are_stored_apart_from_skips() {
        let cancelled = vec![MessageId::new(5, 0), MessageId::new(9, 2)];
        let cancels = vec![PendingSkip::new(None, Some(1), MessageId::new(7, 1))];
        let progress = Progress { cancelled, cancels, ..Progress::default() };
        let (payload, _) = progress.to_payload(Checkpoint::at(MessageId::MIN), usize::MAX);
        assert!(payload.ends_with(br#""cancelled":"5:0 4:2","cancels":[{"key":"1","to":"7:1"}]}"#));
        assert_eq!(Progress::from_payload(&payload, MessageId::MIN), progress);
        assert_eq!(progress.last_discarded(), Some(MessageId::new(9, 2)));
    }

    #[test]
    fn stored_ids_keep_their_meaning() {
        let payload = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/compat/fixtures/v9/checkpoint.json")).unwrap();
        let expected = Progress {
            skipped: vec![MessageId::new(5, 0), MessageId::new(9, 2)],
            cancelled: vec![MessageId::new(6, 1)],
            cancels: vec![
                PendingSkip { released_below: Some(40), ..PendingSkip::new(None, Some(1), MessageId::new(7, 1)) },
                PendingSkip::new(None, None, MessageId::new(4, 5)),
            ],
            ..Progress::default()
        };
        assert_eq!(Progress::from_payload(&payload, MessageId::MIN), expected);
        assert_eq!(expected.last_discarded(), Some(MessageId::new(9, 2)));
        let (written, _) = expected.to_payload(Checkpoint::at(MessageId::new(4, 0)), usize::MAX);
        assert_eq!(written, payload.trim_ascii());
    }

    #[test]
    fn a_cancellation_can_be_limited_to_released_jobs() {
        let cancel = PendingSkip { released_below: Some(40), ..PendingSkip::new(None, Some(1), MessageId::new(7, 1)) };
        let progress = Progress { cancels: vec![cancel], ..Progress::default() };
        let (payload, _) = progress.to_payload(Checkpoint::at(MessageId::MIN), usize::MAX);
        assert!(payload.ends_with(br#""cancels":[{"key":"1","released":{"to":"7:1","below":40}}]}"#));
        assert_eq!(Progress::from_payload(&payload, MessageId::MIN), progress);
    }

    #[test]
    fn an_invalid_skip_matches_nothing() {
        let payload = br#"{"workers":true,"skips":[{"topic":"x","key":"1","to":"7:1"},{"to":"7:1"},{"topic":"1"}]}"#;
        assert_eq!(Progress::from_payload(payload, MessageId::MIN), Progress { has_workers: true, ..Progress::default() });
    }
}
