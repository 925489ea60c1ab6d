//! Adds up the unfinished messages that a command skips, and says how to get them back.

use hqueue_protocol::generated::TSkippedMessages;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::position::text_of_id;

use crate::peer::calls::Skipped;
use crate::wire::to_i64;

/// Keeps the warning well within the 4 KiB that a proxy allows for the headers of a response.
const MAX_LISTED_PARTITIONS: usize = 256;

impl Skipped {
    /// For partitions about which nothing is known.
    pub fn unknown() -> Self {
        Self { is_estimate: true, omits_partitions: true, ..Self::default() }
    }

    /// None of the messages is before `start`.
    pub fn in_partition(partition: i16, start: MessageId, messages: u64, is_exact: bool) -> Self {
        let mut skipped = Self { messages, is_estimate: !is_exact, ..Self::default() };
        if !skipped.is_nothing() {
            skipped.starts.insert(partition, (start.timestamp, start.sequence));
        }
        skipped
    }

    pub fn merge(&mut self, other: Self) {
        self.messages += other.messages;
        self.is_estimate |= other.is_estimate;
        self.omits_partitions |= other.omits_partitions;
        for (partition, start) in other.starts {
            let earliest = self.starts.entry(partition).or_insert(start);
            *earliest = start.min(*earliest);
        }
    }

    pub const fn is_nothing(&self) -> bool {
        self.messages == 0 && !self.is_estimate
    }

    /// The count in words. `qualifier` precedes an estimate.
    pub fn amount(&self, qualifier: &str, adjective: &str) -> String {
        let noun = if self.messages == 1 { "message" } else { "messages" };
        match (self.messages, self.is_estimate) {
            (0, true) => format!("any {adjective} {noun}"),
            (count, true) => format!("{qualifier} {count} {adjective} {noun}"),
            (count, false) => format!("{count} {adjective} {noun}"),
        }
    }

    /// What the operator can do to have the messages delivered.
    pub fn remedy(&self, queue: &str, subscriber: &str) -> String {
        let Some(&(timestamp, sequence)) = self.starts.values().min().filter(|_| !self.omits_partitions) else {
            return "seek back".to_owned();
        };
        let position = text_of_id(MessageId::new(timestamp, sequence));
        let mut command = format!("hqueue seek {queue} {subscriber} {position} --keep-waiting");
        if self.starts.len() <= MAX_LISTED_PARTITIONS {
            command.push_str(" --partition ");
            command.push_str(&self.starts.keys().map(i16::to_string).collect::<Vec<_>>().join(","));
        }
        format!("run `{command}`, which also repeats the finished messages from there on")
    }

    pub fn to_wire(&self, warning: String) -> TSkippedMessages {
        TSkippedMessages::new(to_i64(self.messages), !self.is_estimate, (!self.is_nothing()).then_some(warning))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_starts_at_the_oldest_message_unless_a_partition_is_unknown() {
        let mut total = Skipped::default();
        for (partition, offset, messages) in [(2, 7, 3), (1, 1, 0), (0, 9, 1)] {
            total.merge(Skipped::in_partition(partition, MessageId::new(1_700_000_000_000 + offset, 0), messages, true));
        }
        assert_eq!(total.amount("about", "unfinished"), "4 unfinished messages");
        assert!(total.remedy("q", "s").contains("`hqueue seek q s 1700000000007:0 --keep-waiting --partition 0,2`"));
        total.merge(Skipped::unknown());
        assert_eq!(total.amount("about", "unfinished"), "about 4 unfinished messages");
        assert_eq!(total.remedy("q", "s"), "seek back");
    }
}
