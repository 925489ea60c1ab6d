//! Says why a webhook's message was still unfinished at `--give-up-after`. The state machine knows only that it was too old.
//!
//! The cause takes the place of the letter's stack trace, which a webhook does not have. It must stay out of the letter's error, by which
//! programs select the letters that they drop or redrive.

use std::collections::{BTreeMap, BTreeSet};

use hqueue_delivery::{GIVEN_UP, Letter};
use hqueue_metadata::is_webhook;
use hqueue_protocol::id::MessageId;

use crate::subscription::worker::context::WorkerContext;
use crate::webhook::without_excerpt;

/// What is known about the letters of a batch that were given up.
pub struct Causes {
    is_paused: bool,
    outage: Option<String>,
    own_errors: BTreeMap<MessageId, String>,
}

impl Causes {
    /// Returns `None` unless a webhook's message was given up.
    pub fn of(letters: &[Letter], context: &WorkerContext, partition: i16) -> Option<Self> {
        let messages: BTreeSet<_> =
            letters.iter().filter(|letter| is_given_up(letter)).map(|letter| (partition, letter.id)).collect();
        if messages.is_empty() {
            return None;
        }
        let endpoint = context.group().route(partition).filter(|endpoint| is_webhook(&endpoint.address))?;
        let outage = endpoint.last_error().filter(|_| !endpoint.is_answering());
        // The body of that response may quote another message.
        let outage = outage.as_ref().map(|error| without_excerpt(&error.text).to_owned());
        let own_errors = context.reporter.calls.last_errors(&messages);
        let own_errors = own_errors.into_iter().map(|((_, id), error)| (id, error)).collect();
        Some(Self { is_paused: context.gate.is_paused(), outage, own_errors })
    }

    /// One line for each cause. The message's own error comes last, because it may end with the start of a response.
    pub fn describe(&self, letter: &Letter) -> Option<String> {
        let own = self.own_errors.get(&letter.id).map(String::as_str);
        let outage = self.outage.as_deref().filter(|outage| own.map(without_excerpt) != Some(outage));
        let lines = [
            self.is_paused.then(|| "the subscriber was paused".to_owned()),
            outage.map(|outage| format!("the endpoint was failing: {outage}")),
            own.map(|own| format!("last error: {own}")),
        ];
        let lines: Vec<_> = lines.into_iter().flatten().collect();
        (is_given_up(letter) && !lines.is_empty()).then(|| lines.join("\n"))
    }
}

fn is_given_up(letter: &Letter) -> bool {
    *letter.error == *GIVEN_UP
}
