//! Says why a webhook's message was still unfinished at `--give-up-after`. The state machine knows only that it was too old.

use std::collections::BTreeSet;
use std::sync::Arc;

use hqueue_delivery::{GIVEN_UP, Letter};
use hqueue_metadata::is_webhook;

use crate::subscription::worker::context::WorkerContext;
use crate::webhook::without_excerpt;

/// Extends the errors of the letters that were given up.
pub fn add_to(letters: &mut [Letter], context: &WorkerContext, partition: i16) {
    let is_given_up = |letter: &Letter| *letter.error == *GIVEN_UP;
    let messages: BTreeSet<_> =
        letters.iter().filter(|letter| is_given_up(letter)).map(|letter| (partition, letter.id)).collect();
    if messages.is_empty() {
        return;
    }
    let Some(endpoint) = context.group().route(partition).filter(|endpoint| is_webhook(&endpoint.address)) else { return };
    let outage = endpoint.last_error().filter(|_| !endpoint.is_answering());
    // The body of that response may quote another message.
    let outage = outage.as_ref().map(|error| without_excerpt(&error.text));
    let is_paused = context.gate.is_paused();
    let own_errors = context.reporter.calls.last_errors(&messages);
    let of_untried = describe(is_paused, outage, None);
    for letter in letters.iter_mut().filter(|letter| is_given_up(letter)) {
        let own = own_errors.get(&(partition, letter.id));
        letter.error = own.map_or_else(|| Arc::clone(&of_untried), |own| describe(is_paused, outage, Some(own)));
    }
}

/// The message's own error comes last, because everything after the start of a response is hidden from some readers.
fn describe(is_paused: bool, outage: Option<&str>, own: Option<&str>) -> Arc<str> {
    let mut text = GIVEN_UP.to_owned();
    if is_paused {
        text.push_str("; the subscriber was paused");
    }
    if let Some(outage) = outage.filter(|outage| own.map(without_excerpt) != Some(outage)) {
        text.push_str("; the endpoint was failing: ");
        text.push_str(outage);
    }
    if let Some(own) = own {
        text.push_str("; last error: ");
        text.push_str(own);
    }
    text.into()
}
