//! The warning about options that a consumer's code names, but its subscriber does not have.

use std::collections::BTreeMap;

use hqueue_metadata::SubscriptionConfig;
use hqueue_protocol::text::sanitized;

/// No valid value is longer than a queue's name, but a record that was edited by hand can have any.
const MAX_VALUE_BYTES: usize = 255;

/// The sentence for `status` and for the consumer's log, if any option differs. The values in `in_code` are normalized.
pub fn unapplied_options(
    queue: &str,
    subscriber: &str,
    in_code: &BTreeMap<String, String>,
    stored: &SubscriptionConfig,
) -> Option<String> {
    let stored = stored.texts_of(in_code.keys().map(String::as_str));
    let mut differences = Vec::new();
    let mut command = vec![format!("hqueue set_subscriber {queue} {subscriber}")];
    for (name, actual) in &stored {
        if let Some(wanted) = in_code.get(name).filter(|wanted| *wanted != actual) {
            differences.push(format!("{name} is {}, not {}", shown(actual), shown(wanted)));
            command.push(format!("--{name} {}", shown(wanted)));
        }
    }
    (!differences.is_empty()).then(|| {
        let (differences, command) = (differences.join("; "), command.join(" "));
        format!(
            "options in the consumer's code are not in effect ({differences}): apply them with `{command}`, or change the code"
        )
    })
}

fn shown(value: &str) -> String {
    if value.is_empty() { "''".to_owned() } else { sanitized(value, MAX_VALUE_BYTES) }
}
