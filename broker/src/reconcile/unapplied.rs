//! The warning about options that a consumer's code names, but its subscriber does not have.

use std::collections::BTreeMap;

use hqueue_metadata::SubscriptionConfig;
use hqueue_protocol::text::sanitized;

/// A header's value can be long, and the warning has to stay readable.
const MAX_VALUE_BYTES: usize = 100;

/// The sentence for `status` and for the consumer's log, if any option differs.
pub fn unapplied_options(
    queue: &str,
    subscriber: &str,
    in_code: &BTreeMap<String, String>,
    stored: &SubscriptionConfig,
) -> Option<String> {
    let stored = stored.texts_of(in_code.keys().map(String::as_str));
    let shown = |text: &str| if text.is_empty() { "unset".to_owned() } else { sanitized(text, MAX_VALUE_BYTES) };
    let difference = |(name, actual): (&String, &String)| {
        let wanted = in_code.get(name).filter(|wanted| *wanted != actual)?;
        Some(format!("{name} is {}, not {}", shown(actual), shown(wanted)))
    };
    let differences: Vec<String> = stored.iter().filter_map(difference).collect();
    (!differences.is_empty()).then(|| {
        let differences = differences.join("; ");
        format!("options in the consumer's code are not in effect ({differences}): apply them with `hqueue set_subscriber {queue} {subscriber}`, or change the code")
    })
}
