//! Adds the calls and other events of a message to the facts, from memory and from the stored history.

use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredMessage;

use super::facts::{Facts, Past};
use super::verdict::{Verdict, explanation};
use crate::partition::TopicFilter;
use crate::refusal::Refusal;
use crate::subscription::{Journal, LogEntry, StoredPast, Subscription, What};
use crate::time::Moment;

/// The message that is being explained.
#[derive(Clone, Copy)]
pub(super) struct Subject<'a> {
    pub(super) partition: i16,
    pub(super) id: MessageId,
    /// `None` if it is no longer stored.
    pub(super) message: Option<&'a StoredMessage<'a>>,
}

impl Subject<'_> {
    /// Replaces the past in the facts with what memory has, together with these stored entries.
    pub(super) fn add_past(self, facts: &mut Facts, subscription: &Subscription, stored: &[LogEntry]) {
        let calls = &subscription.reporter().calls;
        let filter = subscription.filter();
        let events = calls.of(self.partition, self.id, stored);
        let changes = events.iter().filter(|event| matches!(event.what, What::Topics { .. })).count();
        facts.may_be_unwanted = self.message.is_none() && (filter.is_selective() || changes > 0);
        facts.acknowledges_without_success = subscription.reporter().is_celery();
        facts.lacks_history = !calls.keeps_history();
        facts.knows_filters = calls.keeps_history()
            || subscription.worker(self.partition).is_some_and(|worker| worker.filter_changes().are_known_for(self.id, changes));
        apply_filters(facts, events, &filter, |filter| self.message.is_none_or(|message| filter.selects(message)));
    }

    /// Reads as much of the history as it takes to tell how the message has ended for each subscription.
    pub(super) async fn add_stored_past(self, journal: &Journal, all: &mut [(&Subscription, Facts)]) -> Result<(), Refusal> {
        let only = match all {
            [] => return Ok(()),
            [(subscription, _)] => Some(subscription.reporter().calls.id()),
            _ => None,
        };
        let mut stored = StoredPast::new(journal, self.partition, self.id, only);
        stored.read_cell().await?;
        let mut has_filters = false;
        for (subscription, facts) in all {
            let subscriber = subscription.reporter().calls.id();
            self.add_past(facts, subscription, stored.of(subscriber));
            if lacks_ending(facts) && !std::mem::replace(&mut has_filters, true) {
                stored.read_filters().await?;
                self.add_past(facts, subscription, stored.of(subscriber));
            }
            if lacks_ending(facts) && !facts.was_excluded {
                stored.read_ranges(subscriber, replayed(facts)).await?;
                self.add_past(facts, subscription, stored.of(subscriber));
            }
        }
        Ok(())
    }
}

fn lacks_ending(facts: &Facts) -> bool {
    let is_open = matches!(explanation(facts), Verdict::BelowCheckpoint | Verdict::Filtered { .. } | Verdict::PassedOver { .. });
    // A replay undoes a skip, so a later seek may have passed the message.
    is_open
        && !facts.past.iter().any(|past| matches!(past.event.what, What::Skipped { .. }) && Some(past.event.at) > replayed(facts))
}

fn replayed(facts: &Facts) -> Option<Moment> {
    facts.standing.as_ref()?.replayed
}

/// Follows the changes of the filter backwards, to find which calls have carried the message and which filter has decided about it.
fn apply_filters(facts: &mut Facts, events: Vec<LogEntry>, now: &TopicFilter, is_in: impl Fn(&TopicFilter) -> bool) {
    let mut is_wanted = is_in(now);
    // Delivery had passed the message at every change from here on, so the filters since then have not seen it.
    let mut was_passed = true;
    facts.was_excluded = !is_wanted;
    facts.was_unwanted = false;
    facts.past.clear();
    for event in events.into_iter().rev() {
        let carried = match &event.what {
            What::Topics { before, to } => {
                is_wanted = is_in(before);
                was_passed &= facts.id <= *to;
                facts.was_unwanted |= !is_wanted;
                if was_passed {
                    facts.was_excluded = !is_wanted;
                }
                continue;
            }
            What::Call(call) => match call.applies_to(facts.id) {
                Some(true) => true,
                Some(false) if call.consumed_to >= Some(facts.id) => false,
                _ => is_wanted,
            },
            _ => is_wanted,
        };
        facts.past.push(Past { event, carried });
    }
    facts.past.reverse();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscription::{Attempt, Call};
    use crate::time::Moment;

    fn topics(names: &[&str]) -> TopicFilter {
        TopicFilter::new(names.iter().map(|name| name.as_bytes().to_vec()).collect(), Default::default())
    }

    fn changed(before: &[&str], to: i64) -> What {
        What::Topics { before: topics(before), to: MessageId::new(to, 0) }
    }

    /// The facts of message 5 with this topic, while the filter is `a`.
    fn facts(events: &[What], topic: &[u8]) -> Facts {
        let events = events.iter().map(|what| LogEntry { at: Moment(0), order: 0, what: what.clone() }).collect();
        let mut facts = Facts::unread(MessageId::new(5, 0));
        apply_filters(&mut facts, events, &topics(&["a"]), |filter| {
            filter.conditions().matches_topic(filter.exact_topics(), topic)
        });
        facts
    }

    #[test]
    fn a_call_carried_what_was_wanted_at_its_time() {
        let call = What::Call(Call::from_failure(Attempt::default()));
        let events = [call.clone(), changed(&[], 9), call.clone(), changed(&["a", "b"], 9), call];
        let carried = |topic| facts(&events, topic).past.iter().map(|past| past.carried).collect::<Vec<_>>();
        assert_eq!(carried(b"a"), [true, true, true]);
        assert_eq!(carried(b"b"), [true, true, false]);
        assert_eq!(carried(b"c"), [true, false, false]);
        assert_eq!([b"b", b"c"].map(|topic| facts(&events, topic).was_unwanted), [false, true]);
    }

    #[test]
    fn the_filter_under_which_a_message_was_last_passed_decides() {
        let excluded = |events: &[What]| [b"a", b"b"].map(|topic| facts(events, topic).was_excluded);
        assert_eq!(excluded(&[changed(&["b"], 4)]), [false, true]);
        assert_eq!(excluded(&[changed(&["b"], 5), changed(&[], 9)]), [true, false]);
        assert_eq!(excluded(&[changed(&["b"], 9), changed(&[], 2)]), [false, true]);
    }
}
