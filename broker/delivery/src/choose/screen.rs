//! Decides by its topic whether a message goes to the endpoint that has asked for a call.
//!
//! All messages of a call have the same policy, so that one time limit and one "last attempt" apply to it.

use hqueue_protocol::stored::StoredMessage;
use hqueue_storage::delayed::{HEADER, Handle};

use super::missed::Schedule;
use crate::ids::{Run, ordinal};
use crate::lanes::{Bodies, Lanes, Skips};
use crate::tasks::{Recipient, Roster, TaskPolicy, TopicId};

/// What is to be done with a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    Send(TaskPolicy),
    /// The same, unless a later occurrence of this schedule is waiting.
    SendIfLatest(TaskPolicy, TopicId, Schedule),
    /// The topic is paused or is not one of this worker's, or the message was skipped or cancelled.
    Wait,
    Expired(TopicId),
}

#[derive(Clone, Copy, Debug)]
pub struct Screen<'a> {
    roster: &'a Roster,
    skips: &'a Skips,
    recipient: Recipient<'a>,
}

impl<'a> Screen<'a> {
    /// Returns `None` if every message is sent, under the subscriber's options.
    #[inline]
    pub fn new(lanes: &'a Lanes, recipient: Recipient<'a>) -> Option<Self> {
        let roster = lanes.roster();
        let skips = lanes.skips();
        (recipient.tasks.is_some() || !roster.paused.is_empty() || !skips.is_empty()).then_some(Self { roster, skips, recipient })
    }

    /// The finding for a run's first message, and how many in a row have it. It is `None` if that body is not in memory.
    pub fn examine(self, run: Run, bodies: &Bodies) -> Option<(Finding, u32)> {
        self.examine_each(run, bodies, |_| ())
    }

    /// Also passes on the topic of each message that it looks at, which may be one more than it counts.
    pub fn examine_each(self, run: Run, bodies: &Bodies, mut note: impl FnMut(TopicId)) -> Option<(Finding, u32)> {
        let slice = bodies.get(run.first)?;
        let messages = slice.messages().flatten().skip_while(|message| ordinal(message.id) < run.first);
        let mut previous = None;
        let mut findings = messages.take(run.count as usize).map(|message| {
            let (id, by_topic) = match previous {
                Some((topic, id, finding)) if topic == message.topic => (id, finding),
                _ => {
                    let id = TopicId::of(message.topic);
                    (id, self.by_topic(id))
                }
            };
            previous = Some((message.topic, id, by_topic));
            note(id);
            match by_topic {
                _ if self.skips.covers(&message) => Finding::Wait,
                Finding::Send(policy) => self.by_age(&message, id, policy),
                other => other,
            }
        });
        let first = findings.next()?;
        let others = findings.take_while(|finding| *finding == first).count();
        Some((first, 1 + u32::try_from(others).ok()?))
    }

    fn by_topic(self, topic: TopicId) -> Finding {
        match self.recipient.tasks.map(|tasks| tasks.get(&topic)) {
            _ if self.roster.paused.contains(&topic) => Finding::Wait,
            Some(None) => Finding::Wait,
            Some(Some(policy)) => Finding::Send(*policy),
            None => Finding::Send(TaskPolicy::default()),
        }
    }

    fn by_age(self, message: &StoredMessage<'_>, topic: TopicId, policy: TaskPolicy) -> Finding {
        let Some(wall_ms) = self.recipient.wall_ms else { return Finding::Send(policy) };
        let age_ms = || u128::try_from(wall_ms.saturating_sub(due_ms(message))).unwrap_or(0);
        if self.recipient.replayed.is_some_and(|replayed| (replayed.from..=replayed.at).contains(&message.id.timestamp)) {
            Finding::Send(policy)
        } else if policy.expires.is_some_and(|expires| age_ms() > expires.as_millis()) {
            Finding::Expired(topic)
        } else if policy.skips_missed
            && let Some(schedule) = Schedule::of(message)
        {
            Finding::SendIfLatest(policy, topic, schedule)
        } else {
            Finding::Send(policy)
        }
    }
}

/// A delayed message gets its id when it is released, which is late if the broker was down.
fn due_ms(message: &StoredMessage<'_>) -> i64 {
    message.header(HEADER).and_then(Handle::from_stamp).map_or(message.id.timestamp, |handle| handle.due_ms())
}
