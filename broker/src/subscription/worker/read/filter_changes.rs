//! Tells whether a broker's memory shows every filter under which a message may have been delivered.

use hqueue_protocol::id::MessageId;

/// The changes of the filter since a partition's worker has started.
#[derive(Clone, Copy, Debug)]
pub struct FilterChanges {
    /// An earlier worker may have delivered the messages up to here, under any filter.
    inherited_to: Option<MessageId>,
    /// No later message was passed under a former filter.
    passed_to: MessageId,
    count: usize,
}

impl FilterChanges {
    pub const fn new(inherited_to: Option<MessageId>) -> Self {
        Self { inherited_to, passed_to: MessageId::MIN, count: 0 }
    }

    pub fn add(&mut self, boundary: MessageId) {
        self.passed_to = self.passed_to.max(boundary);
        self.count += 1;
    }

    /// `remembered` is the number of changes that the call log still has.
    pub fn are_known_for(self, id: MessageId, remembered: usize) -> bool {
        Some(id) > self.inherited_to && (id > self.passed_to || remembered >= self.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_are_unknown_before_a_takeover_and_before_a_forgotten_change() {
        let id = |ms| MessageId::new(ms, 0);
        let mut changes = FilterChanges::new(Some(id(3)));
        changes.add(id(6));
        let known = |remembered| [3, 6, 7].map(|ms| changes.are_known_for(id(ms), remembered));
        assert_eq!(known(1), [false, true, true]);
        assert_eq!(known(0), [false, false, true]);
    }
}
