//! The options that a consumer's code names.

use std::collections::BTreeMap;

use hqueue_metadata::{OptionError, SubscriptionConfig};

/// Validates the options, and returns them with the names and texts that `status` uses.
pub(super) fn normalize(
    named: &BTreeMap<String, String>,
    stored: &SubscriptionConfig,
    defaults: &SubscriptionConfig,
) -> Result<BTreeMap<String, String>, OptionError> {
    let apply_to = |mut options: SubscriptionConfig| options.apply(named).map(|()| options);
    // One option may need another that only the operator has set, and an operator's change must not lock the consumer out.
    let options = apply_to(stored.clone()).or_else(|_| apply_to(defaults.clone()))?;
    Ok(options.texts_of(named.keys().map(String::as_str)))
}
