//! The topics of a subscription that an operator has paused.

use crate::{Record, SubscriptionConfig, TopicsRecord, check_topics};

/// A quarter of a node's payload, which leaves room for the fields that brokers write.
const MAX_STORED_BYTES: usize = 16 * 1024;

impl SubscriptionConfig {
    /// The topics whose messages are not pushed, in ascending order.
    pub fn paused_topics(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.paused_topics.iter().map(Vec::as_slice)
    }

    /// Adds to the paused topics. Nothing changes if a topic is invalid or the list would be too long.
    pub fn pause_topics(&mut self, topics: &[Vec<u8>]) -> Result<(), String> {
        let mut all = self.paused_topics.clone();
        all.extend(check_topics(topics.to_vec())?);
        let bytes = TopicsRecord(all.iter().cloned().collect()).to_payload().len();
        if bytes > MAX_STORED_BYTES {
            let advice = "unpause some, or pause the whole subscriber";
            return Err(format!("the paused topics would take {bytes} bytes, and the limit is {MAX_STORED_BYTES}: {advice}"));
        }
        self.paused_topics = all;
        Ok(())
    }

    /// Removes these from the paused topics.
    pub fn unpause_topics(&mut self, topics: &[Vec<u8>]) {
        for topic in topics {
            self.paused_topics.remove(topic);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SubscriberRecord;

    #[test]
    fn paused_topics_are_stored_only_while_there_are_some() {
        let topics = [b"mail".to_vec(), vec![255, 0]];
        let mut record = SubscriberRecord::default();
        record.options.pause_topics(&topics).unwrap();
        let mut stored = SubscriberRecord::from_payload(&record.to_payload()).unwrap();
        assert_eq!(Vec::from_iter(stored.options.paused_topics()), topics);
        stored.options.unpause_topics(&topics);
        assert!(!String::from_utf8(stored.to_payload()).unwrap().contains("paused_topics"));
    }

    #[test]
    fn a_rejected_list_changes_nothing() {
        let mut config = SubscriptionConfig::default();
        let too_many = (0..100).map(|n| format!("{n:0200}").into_bytes()).collect();
        for topics in [vec![b"mail".to_vec(), Vec::new()], vec![vec![b't'; 256]], too_many] {
            config.pause_topics(&topics).unwrap_err();
            assert_eq!(config.paused_topics().len(), 0);
        }
    }
}
