//! The topics of a subscriber whose members ask for different ones.
//!
//! Members share the checkpoints, so the subscription reads the union of their topics. If that shrank as soon as a member went down,
//! the others would advance the checkpoints past its messages. The union is therefore retained for a grace period.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

const GRACE_MINUTES: u64 = 10;
const GRACE: Duration = Duration::from_secs(GRACE_MINUTES * 60);

/// Empty means all topics.
pub type Topics = BTreeSet<Vec<u8>>;
/// The topics of each member, by address.
pub type Requests = BTreeMap<String, Topics>;

pub fn union(a: Topics, b: Topics) -> Topics {
    if a.is_empty() || b.is_empty() { Topics::new() } else { &a | &b }
}

/// What follows from the current members.
pub struct Selection {
    /// `None` if nothing is known, because there are no members.
    pub topics: Option<Topics>,
    pub warning: Option<String>,
    /// The value for the record, so that a restart or handover keeps it.
    pub retained: Option<Topics>,
    /// Set when a grace period starts: select again at this time.
    pub recheck_at: Option<Instant>,
}

#[derive(Default)]
pub struct TopicSelector {
    retained: Option<Topics>,
    /// What the record said last time. A different value was written by another broker or by hand, and replaces ours.
    stored: Option<Topics>,
    expires: Option<Instant>,
}

impl TopicSelector {
    pub fn select(&mut self, requests: &Requests, stored: Option<Topics>, now: Instant) -> Selection {
        if stored != self.stored {
            *self = Self { retained: stored.clone(), stored, expires: None };
        }
        if self.expires.take_if(|expires| *expires <= now).is_some() {
            self.retained = None;
        }
        let requested = requests.values().cloned().reduce(union);
        let topics = requested.iter().chain(&self.retained).cloned().reduce(union);
        let disagree = requests.values().any(|topics| Some(topics) != requested.as_ref());
        if disagree {
            self.retained.clone_from(&topics);
        }
        // Without members nothing is delivered, so the grace period does not run.
        let in_grace = self.retained.is_some() && requested.is_some() && !(disagree && topics == requested);
        let recheck_at = (in_grace && self.expires.is_none()).then(|| now + GRACE);
        self.expires = self.expires.or(recheck_at).filter(|_| in_grace);
        let warning = if disagree {
            let examples: BTreeMap<_, _> = requests.iter().map(|(address, topics)| (describe(topics), address)).collect();
            let list = examples.iter().map(|(topics, address)| format!("{address}: {topics}")).collect::<Vec<_>>().join("; ");
            Some(format!(
                "members ask for different topics ({list}), so each receives all of them; use separate subscriber names"
            ))
        } else {
            let retained = topics.as_ref().filter(|_| in_grace && topics != requested).map(describe);
            retained
                .map(|list| format!("a member with different topics left; delivering {list} for up to {GRACE_MINUTES} minutes"))
        };
        Selection { topics, warning, retained: self.retained.clone(), recheck_at }
    }
}

fn describe(topics: &Topics) -> String {
    let quoted: Vec<_> = topics.iter().map(|topic| format!("{:?}", String::from_utf8_lossy(topic))).collect();
    if quoted.is_empty() { "all topics".to_owned() } else { quoted.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_topics_of_concurrent_members_are_retained() {
        // Each letter is a member that asks for the topic of that name.
        let topics = |letters: &str| letters.bytes().map(|letter| vec![letter]).collect::<Topics>();
        let mut selector = TopicSelector::default();
        let mut stored = None;
        let start = Instant::now();
        let steps = [
            (0, "c", "c"),
            (0, "abc", "abc"),
            (1, "ab", "abc"),
            (11, "ab", "ab"),
            (30, "a", "ab"),
            (39, "", "ab"),
            (90, "b", "ab"),
            (99, "b", "ab"),
            (100, "b", "b"),
            (100, "c", "c"),
        ];
        for (minute, members, expected) in steps {
            let requests = members.chars().map(String::from).map(|member| (member.clone(), topics(&member))).collect();
            let selection = selector.select(&requests, stored, start + Duration::from_secs(60 * minute));
            assert_eq!(selection.topics, Some(topics(expected)), "minute {minute}");
            assert_eq!(selection.warning.is_some(), expected.len() > 1 && !members.is_empty(), "minute {minute}");
            stored = selection.retained;
        }
    }
}
