//! The topics of a call's messages, kept so that counting them needs no second pass over the bodies.

use std::ops::Range;

use smallvec::SmallVec;

use crate::tasks::TopicId;

/// Each run of messages with one topic, and their positions in the call.
#[derive(Clone, Debug, Default)]
pub struct TopicRuns(SmallVec<[(TopicId, Range<u32>); 1]>);

impl TopicRuns {
    #[inline]
    pub fn messages(&self) -> u32 {
        self.0.last().map_or(0, |(_, run)| run.end)
    }

    /// Appends one message.
    #[inline]
    pub fn push(&mut self, topic: TopicId) {
        match self.0.last_mut() {
            Some((last, run)) if *last == topic => run.end += 1,
            _ => {
                let start = self.messages();
                self.0.push((topic, start..start + 1));
            }
        }
    }

    pub fn first(&self) -> Option<TopicId> {
        self.0.first().map(|(topic, _)| *topic)
    }

    /// Removes the first `count` messages.
    #[inline]
    pub fn skip(&mut self, count: u32) {
        self.0.retain_mut(|(_, run)| {
            *run = run.start.saturating_sub(count)..run.end.saturating_sub(count);
            run.end > 0
        });
    }

    pub(crate) fn truncate(&mut self, messages: u32) {
        while let Some((_, run)) = self.0.last_mut() {
            if run.start < messages {
                run.end = run.end.min(messages);
                return;
            }
            self.0.pop();
        }
    }

    /// The topic and the length of each run among these positions.
    pub fn within(&self, positions: Range<u32>) -> impl Iterator<Item = (TopicId, u32)> {
        let overlap = move |run: &Range<u32>| run.end.min(positions.end).saturating_sub(run.start.max(positions.start));
        self.0.iter().map(move |(topic, run)| (*topic, overlap(run))).filter(|(_, count)| *count > 0)
    }
}
