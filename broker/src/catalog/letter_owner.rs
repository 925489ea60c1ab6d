//! Keeps a subscriber from seeing or getting the dead letters of an earlier one with its name, which may have been another customer's.
//!
//! A letter has only its subscriber's name. It is *left out* if the present subscriber's topics or conditions on headers exclude it, and
//! it is not that subscriber's own. Two facts show whose it is:
//!
//! - A subscriber that still has its first topics, or its first conditions on headers, cannot have made a letter that they exclude. This needs no clock.
//! - Otherwise it owns the letters from its first one on, whose place is noted in its record before that letter is stored. Letters' ids keep
//!   rising if the clock steps back.
//!
//! Whatever reads letters applies the rule to each. Counts use the index, in which those letters are set apart.

use std::sync::Arc;

use hqueue_protocol::generated::TMessage;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;

use super::letter_format::{self, TOPIC};
use super::{LetterIndex, Queue, RetryMark};
use crate::partition::HiddenMessages;
use crate::subscription::Recipient;

impl Recipient {
    /// `stored_id` is the letter's id in the dead-letter queue.
    pub fn leaves_out<'a>(&self, stored_id: MessageId, header: impl Fn(&str) -> Option<&'a [u8]>) -> bool {
        let is_earlier = RetryMark::read(&header)
            .map_or(Some(stored_id) < self.first_own_letter, |mark| mark.subscriber_created != self.created);
        let has_topic = || self.filter.matches_topic(&self.topics, header(TOPIC).unwrap_or_default());
        self.leaves_out_offer(&header)
            || (is_earlier && self.excludes(&header))
            || ((is_earlier || self.has_first_topics) && !has_topic())
    }

    /// The same for the message of an offer, which does not say when its letter was stored.
    pub fn leaves_out_offer<'a>(&self, header: impl Fn(&str) -> Option<&'a [u8]>) -> bool {
        self.has_first_match && self.excludes(header)
    }

    fn excludes<'a>(&self, header: impl Fn(&str) -> Option<&'a [u8]>) -> bool {
        let mut conditions = self.filter.headers.iter();
        conditions.any(|(name, value)| header(name) != Some(value.as_slice()) && !letter_format::replaces_header(name))
    }
}

impl Queue {
    /// Whether a letter of this queue belongs to an earlier subscriber than the one that has its name now.
    pub fn leaves_out(&self, stored_id: MessageId, letter: &TMessage) -> bool {
        let subscriber = String::from_utf8_lossy(letter.topic.as_deref().unwrap_or_default());
        self.recipient(&subscriber).leaves_out(stored_id, |name| letter_format::header(letter, name))
    }
}

/// Hides the removed letters, and those that a subscriber leaves out.
#[derive(Debug)]
pub struct OwnLetters {
    pub index: Arc<LetterIndex>,
    pub recipient: Arc<Recipient>,
}

impl HiddenMessages for OwnLetters {
    fn hides(&self, message: &StoredMessage<'_>) -> bool {
        self.index.hides(message)
            || (self.recipient.is_selective() && self.recipient.leaves_out(message.id, |name| message.header(name)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use hqueue_metadata::SubscriberRecord;
    use hqueue_protocol::filter::Filter;

    use super::*;

    const CREATED: i64 = 100;

    fn letter(customer: &str) -> TMessage {
        let headers = [("hq-key", customer), ("hq-attempts", "1"), (TOPIC, "order.paid")];
        TMessage::new(None, None, None, None, BTreeMap::from(headers.map(|(name, value)| (name.to_owned(), value.into()))))
    }

    fn recipient(first: Filter, present: Filter) -> Recipient {
        let mut record = SubscriberRecord::default();
        record.set_filter(first);
        record.set_created(CREATED);
        record.last_earlier_letter = Some(MessageId::new(CREATED, 0).to_string());
        record.set_filter(present);
        Recipient::new(&record)
    }

    fn globex() -> Filter {
        Filter::default().header("hq-key", "globex")
    }

    /// Whether the letter is left out if it was stored before the subscriber was added, and if it was stored afterwards.
    fn left_out(recipient: &Recipient, letter: &TMessage) -> [bool; 2] {
        let header = |name: &str| letter_format::header(letter, name);
        [CREATED - 1, CREATED + 1].map(|stored_ms| recipient.leaves_out(MessageId::new(stored_ms, 0), header))
    }

    #[test]
    fn the_first_match_decides_whatever_the_clocks_say() {
        let recipient = recipient(globex(), globex());
        assert_eq!(left_out(&recipient, &letter("acme")), [true, true]);
        assert_eq!(left_out(&recipient, &letter("globex")), [false, false]);
        assert!(recipient.leaves_out_offer(|_| None));
    }

    #[test]
    fn a_subscriber_that_has_narrowed_its_match_keeps_only_its_own_letters() {
        let recipient = recipient(Filter::default(), globex());
        assert_eq!(left_out(&recipient, &letter("acme")), [true, false]);
        assert!(!recipient.leaves_out_offer(|_| None));
        for (subscriber_created, expected) in [(CREATED, [false; 2]), (1, [true; 2])] {
            let mut pending = letter("acme");
            RetryMark { attempts: 0, crashes: 0, due_ms: 0, subscriber_created }.put_on(&mut pending);
            assert_eq!(left_out(&recipient, &pending), expected);
        }
    }

    #[test]
    fn topics_and_prefixes_exclude_earlier_letters() {
        for (topic, prefix, is_excluded) in [("order.paid", "x", false), ("x", "order.", false), ("order", "user.", true)] {
            let filter = Filter::default().topic_prefix(prefix);
            let mut recipient = Recipient { topics: vec![topic.into()], ..recipient(filter.clone(), filter) };
            assert_eq!(left_out(&recipient, &letter("acme")), [is_excluded, false]);
            recipient.has_first_topics = true;
            assert_eq!(left_out(&recipient, &letter("acme")), [is_excluded; 2]);
        }
    }

    #[test]
    fn a_header_that_letters_replace_excludes_nothing() {
        let filter = globex().header("hq-attempts", "of the producer");
        assert_eq!(left_out(&recipient(filter.clone(), filter), &letter("globex")), [false, false]);
    }
}
