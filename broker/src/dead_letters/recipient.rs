//! Keeps a subscriber from getting the dead letters of an earlier one with its name, which may have been another customer's.
//!
//! A letter is *left out* if the subscriber's conditions on headers exclude it and it is not the subscriber's own. A letter has only
//! its subscriber's name. Two facts show whose they are:
//!
//! - A subscriber that still has its first conditions cannot have made a letter that they exclude. This needs no clock.
//! - One that has changed them owns the letters that were stored since it was added.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_metadata::SubscriberRecord;
use hqueue_protocol::generated::TMessage;
use hqueue_protocol::id::MessageId;

use crate::catalog::{RetryMark, letter_format};
use crate::subscription::Subscription;

/// Follows "because".
pub(super) const WHY_LEFT_OUT: &str = "they belong to an earlier subscriber of this name, and the present one's match excludes them \
     (if they are its own, give it the earlier match while you redrive)";

/// The subscriber to which letters are about to be sent.
#[derive(Debug)]
pub(super) struct Recipient {
    pub created: i64,
    conditions: BTreeMap<String, Vec<u8>>,
    has_first_match: bool,
}

impl Recipient {
    pub fn new(record: &SubscriberRecord) -> Self {
        let conditions = record.options.filter.headers.clone();
        Self { created: record.created, conditions, has_first_match: record.has_first_match() }
    }

    /// For the owner of a partition, which checks each offer again: the name may have been reused since the command read the record.
    pub fn running(subscription: &Subscription) -> Self {
        let reporter = subscription.reporter();
        let conditions = subscription.options().filter.headers.clone();
        Self {
            created: reporter.calls.created().unwrap_or(0),
            conditions,
            has_first_match: reporter.has_first_match.load(Relaxed),
        }
    }

    /// `stored_id` is the letter's id in the dead-letter queue.
    pub fn leaves_out(&self, stored_id: MessageId, letter: &TMessage) -> bool {
        let is_earlier =
            || RetryMark::of(letter).map_or(stored_id.timestamp < self.created, |mark| mark.subscriber_created != self.created);
        self.excludes(|name| header(letter, name)) && (self.has_first_match || is_earlier())
    }

    /// The same for the message of an offer, which does not say when its letter was stored.
    pub fn leaves_out_offer<'a>(&self, header: impl Fn(&str) -> Option<&'a [u8]>) -> bool {
        self.has_first_match && self.excludes(header)
    }

    fn excludes<'a>(&self, header: impl Fn(&str) -> Option<&'a [u8]>) -> bool {
        self.conditions
            .iter()
            .any(|(name, value)| header(name) != Some(value.as_slice()) && !letter_format::replaces_header(name))
    }
}

pub(super) fn header<'a>(message: &'a TMessage, name: &str) -> Option<&'a [u8]> {
    message.headers.as_ref()?.get(name).map(Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::filter::Filter;

    use super::*;

    const CREATED: i64 = 100;

    fn letter(customer: &str) -> TMessage {
        let headers = [("hq-key", customer), ("hq-attempts", "1")].map(|(name, value)| (name.to_owned(), value.into()));
        TMessage::new(None, None, None, None, BTreeMap::from(headers))
    }

    fn recipient(first: Filter, present: Filter) -> Recipient {
        let mut record = SubscriberRecord::default();
        record.set_filter(first);
        record.set_created(CREATED);
        record.set_filter(present);
        Recipient::new(&record)
    }

    fn globex() -> Filter {
        Filter::default().header("hq-key", "globex")
    }

    /// Whether the letter is left out if it was stored before the subscriber was added, and if it was stored afterwards.
    fn left_out(recipient: &Recipient, letter: &TMessage) -> [bool; 2] {
        [CREATED - 1, CREATED + 1].map(|stored_ms| recipient.leaves_out(MessageId::new(stored_ms, 0), letter))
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
            RetryMark { attempts: 0, due_ms: 0, subscriber_created }.put_on(&mut pending);
            assert_eq!(left_out(&recipient, &pending), expected);
        }
    }

    #[test]
    fn a_header_that_letters_replace_excludes_nothing() {
        let filter = globex().header("hq-attempts", "of the producer");
        assert_eq!(left_out(&recipient(filter.clone(), filter), &letter("globex")), [false, false]);
    }
}
