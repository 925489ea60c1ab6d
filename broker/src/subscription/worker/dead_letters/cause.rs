//! Says why a message was still unfinished at `--give-up-after`. The state machine knows only that it was too old.

use std::collections::BTreeSet;

use hqueue_delivery::{GIVEN_UP, Letter};

use crate::problem::redaction::redacted;
use crate::subscription::worker::context::WorkerContext;

/// Appends what is known to the error of each letter that was given up.
pub fn add_causes(letters: &mut [Letter], context: &WorkerContext, partition: i16) {
    let given_up: Vec<_> = letters.iter_mut().filter(|letter| *letter.error == *GIVEN_UP).collect();
    if given_up.is_empty() {
        return;
    }
    let messages: BTreeSet<_> = given_up.iter().map(|letter| (partition, letter.id)).collect();
    let own_errors = context.reporter.calls.last_errors(&messages);
    let failing_endpoint = context.group().route(partition).filter(|endpoint| !endpoint.is_answering());
    let endpoint_error = failing_endpoint.and_then(|endpoint| endpoint.last_error());
    // The private part of that error may quote another message.
    let outage = endpoint_error.as_ref().map(|error| redacted(&error.text));
    let is_paused = context.gate.is_paused();
    for letter in given_up {
        let own = own_errors.get(&(partition, letter.id)).map(String::as_str);
        let outage = outage.filter(|outage| own.map(redacted) != Some(outage));
        let parts = [
            Some(GIVEN_UP.to_owned()),
            is_paused.then(|| "the subscriber was paused".to_owned()),
            outage.map(|outage| format!("the endpoint was failing: {outage}")),
            // This comes last, because redaction removes everything from its private part on.
            own.map(|own| format!("last error: {own}")),
        ];
        letter.error = parts.into_iter().flatten().collect::<Vec<_>>().join("; ").into();
    }
}
