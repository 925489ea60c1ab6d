//! Who has chosen each of a subscriber's options, and whose choice applies.
//!
//! An operator's value outranks the code's, and the newest deployment's value outranks the default. Two services can share a subscriber,
//! so code cannot give up an order that the other may rely on.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Not;

use serde::{Deserialize, Serialize};

use crate::{OPTIONS, OptionError, OptionSpec, Ordering, SubscriberRecord, SubscriptionConfig};

/// These decide where the broker sends data, so a consumer's grant does not suffice to change them.
const OPERATOR_ONLY: [&str; 2] = ["destinations", "notify"];

/// Values by the name of their option, as [`SubscriptionConfig::texts`] returns them.
type Texts = BTreeMap<String, String>;

/// An option is the operator's if it is listed as such, or if its value is neither the code's nor the default. The second rule covers a
/// record that was edited by hand.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OptionOrigins {
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    operator: BTreeSet<String>,
    /// The other options that differ from their defaults.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    code: Texts,
    /// A command has added the subscriber, and no process has registered since.
    #[serde(skip_serializing_if = "Not::not")]
    awaits_first_process: bool,
}

/// `defaults` are the options that the subscriber would have if nobody had chosen any.
impl SubscriberRecord {
    /// Completes the record that a command adds. `by_operator` names the options that an operator has given.
    pub fn mark_added_by_command<'a>(&mut self, by_operator: impl Iterator<Item = &'a str>, defaults: &SubscriptionConfig) {
        let operator = self.options.texts_of(by_operator).into_keys().collect();
        self.store_origins(operator, defaults, self.addresses.is_empty());
    }

    /// Completes the record that a process adds with these options in its code.
    pub fn mark_added_by_process<'a>(&mut self, in_code: impl Iterator<Item = &'a str>, defaults: &SubscriptionConfig) {
        self.consumer_options = self.options.texts_of(in_code);
        self.store_origins(BTreeSet::new(), defaults, false);
    }

    /// Sets the `named` options for an operator, and hands those in `reset` back to the code or the default.
    pub fn change_options(&mut self, named: &Texts, reset: &[String], defaults: &SubscriptionConfig) -> Result<(), OptionError> {
        let mut operator = self.operator_options(defaults);
        let mut values = Texts::new();
        for name in reset {
            let option = OptionSpec::named(name)?;
            let in_code = self.consumer_options.get(option.name).filter(|_| !OPERATOR_ONLY.contains(&option.name));
            values.insert(option.name.to_owned(), in_code.cloned().unwrap_or_else(|| option.text(defaults)));
            operator.remove(option.name);
        }
        for (name, value) in named {
            let option = OptionSpec::named(name)?;
            values.insert(option.name.to_owned(), value.clone());
            operator.insert(option.name.to_owned());
        }
        self.options.apply(&values)?;
        self.store_origins(operator, defaults, self.awaits_first_process());
        Ok(())
    }

    /// Applies the options of a process that starts, as far as it may. An option that it omits keeps its value.
    pub fn deploy_options(&mut self, in_code: &Texts, defaults: &SubscriptionConfig) {
        let is_first = self.awaits_first_process();
        let operator = self.operator_options(defaults);
        let mut wanted = in_code.clone();
        wanted.retain(|name, _| !operator.contains(name) && !OPERATOR_ONLY.contains(&name.as_str()));
        let former = self.options.clone();
        let is_allowed = |next: &SubscriptionConfig| {
            let operator_values = |options: &SubscriptionConfig| options.texts_of(operator.iter().map(String::as_str));
            operator_values(next) == operator_values(&former) && (is_first || !loosens_order(&former, next))
        };
        let mut try_apply = |values: &Texts| {
            let Some(next) = changed(&self.options, values, defaults).filter(is_allowed) else { return false };
            self.options = next;
            true
        };
        if !try_apply(&wanted) {
            // One option can depend on another, as `retry-min` does on `retry-max`, so this repeats until no more of them apply.
            let mut before = usize::MAX;
            while wanted.len() < before {
                before = wanted.len();
                wanted.retain(|name, value| !try_apply(&[(name.clone(), value.clone())].into()));
            }
        }
        if is_first || self.options != former || self.consumer_options != *in_code {
            self.consumer_options.clone_from(in_code);
            self.store_origins(operator, defaults, false);
        }
    }

    /// Notes a process that was already running. From now on, another one may rely on the order.
    pub fn keep_options(&mut self) {
        if let Some(origins) = &mut self.option_origins {
            origins.awaits_first_process = false;
        }
    }

    fn awaits_first_process(&self) -> bool {
        self.consumer_options.is_empty() && self.option_origins.as_ref().is_some_and(|origins| origins.awaits_first_process)
    }

    fn operator_options(&self, defaults: &SubscriptionConfig) -> BTreeSet<String> {
        let (mut operator, code) = match &self.option_origins {
            Some(origins) => (origins.operator.clone(), &origins.code),
            None => (BTreeSet::new(), &self.consumer_options),
        };
        let is_unexplained = |option: &&OptionSpec| {
            option.text(&self.options) != code.get(option.name).cloned().unwrap_or_else(|| option.text(defaults))
        };
        operator.extend(OPTIONS.iter().filter(is_unexplained).map(|option| option.name.to_owned()));
        operator
    }

    fn store_origins(&mut self, operator: BTreeSet<String>, defaults: &SubscriptionConfig, awaits_first_process: bool) {
        let code = OPTIONS
            .iter()
            .filter(|option| !operator.contains(option.name) && option.text(&self.options) != option.text(defaults))
            .map(|option| (option.name.to_owned(), option.text(&self.options)))
            .collect();
        self.option_origins = Some(OptionOrigins { operator, code, awaits_first_process });
    }
}

/// Returns `None` if the result is invalid. The options that refine key ordering come and go with it.
fn changed(options: &SubscriptionConfig, values: &Texts, defaults: &SubscriptionConfig) -> Option<SubscriptionConfig> {
    let mut next = options.clone();
    if let Some(ordering) = values.get("ordering") {
        next.set("ordering", ordering).ok()?;
    }
    if options.ordering != Ordering::Key {
        next.concurrency_per_key = None;
        next.keyless = defaults.keyless.filter(|_| options.ordering == Ordering::None);
    }
    next.apply(values).ok().map(|()| next)
}

/// Whether any messages can overlap that could not before.
fn loosens_order(old: &SubscriptionConfig, new: &SubscriptionConfig) -> bool {
    match (old.ordering, new.ordering) {
        (Ordering::None, _) | (_, Ordering::Partition) => false,
        (Ordering::Partition, _) | (_, Ordering::None) => true,
        (Ordering::Key, Ordering::Key) => {
            new.concurrency_per_key() > old.concurrency_per_key() || (new.is_keyless_parallel() && !old.is_keyless_parallel())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Record;

    /// Parses `name=value` pairs.
    fn texts(pairs: &str) -> Texts {
        let pairs = pairs.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// A record that is stored after each step.
    struct Stored(SubscriberRecord);

    impl Stored {
        fn with(options: &str) -> Self {
            let mut record = SubscriberRecord { options: SubscriptionConfig::for_new_subscription(), ..Default::default() };
            record.options.apply(&texts(options)).unwrap();
            Self(record)
        }

        fn added_by_process(options: &str) -> Self {
            Self::with(options).step(|record, defaults| {
                record.mark_added_by_process(texts(options).keys().map(String::as_str), defaults);
            })
        }

        fn added_by_operator(options: &str) -> Self {
            Self::with(options).step(|record, defaults| {
                record.mark_added_by_command(texts(options).keys().map(String::as_str), defaults);
            })
        }

        fn step(mut self, change: impl FnOnce(&mut SubscriberRecord, &SubscriptionConfig)) -> Self {
            change(&mut self.0, &SubscriptionConfig::for_new_subscription());
            Self(SubscriberRecord::from_payload(&self.0.to_payload()).unwrap())
        }

        fn deploy(self, options: &str) -> Self {
            self.step(|record, defaults| record.deploy_options(&texts(options), defaults))
        }

        fn set(self, options: &str) -> Self {
            self.step(|record, defaults| record.change_options(&texts(options), &[], defaults).unwrap())
        }

        fn reset(self, name: &str) -> Self {
            self.step(|record, defaults| record.change_options(&Texts::new(), &[name.to_owned()], defaults).unwrap())
        }

        #[track_caller]
        fn has(self, options: &str) -> Self {
            let expected = texts(options);
            assert_eq!(self.0.options.texts_of(expected.keys().map(String::as_str)), expected);
            self
        }
    }

    #[test]
    fn the_newest_deployment_applies_and_an_omitted_option_stays() {
        let stored =
            Stored::added_by_process("max-attempts=5").deploy("max-attempts=7 linger=1s").has("max-attempts=7 linger=1s");
        stored.deploy("").has("max-attempts=7 linger=1s").deploy("max-attempts=3").has("max-attempts=3 linger=1s");
    }

    #[test]
    fn an_operators_value_stays_until_it_is_reset_even_if_it_is_the_default() {
        let stored =
            Stored::added_by_process("").set("Max_Attempts=16 linger=2s").deploy("max-attempts=7").has("max-attempts=16");
        let stored = stored.reset("max-attempts").reset("linger").has("max-attempts=7 linger=0s");
        stored.deploy("max-attempts=9").has("max-attempts=9");
    }

    #[test]
    fn code_tightens_the_order_but_does_not_loosen_it() {
        let stored = Stored::added_by_process("ordering=none")
            .deploy("ordering=key concurrency-per-key=4 keyless=parallel")
            .has("ordering=key concurrency-per-key=4 keyless=parallel")
            .deploy("concurrency-per-key=8 keyless=ordered")
            .has("concurrency-per-key=4 keyless=ordered")
            .deploy("ordering=none concurrency-per-key=2 keyless=parallel")
            .has("ordering=key concurrency-per-key=2 keyless=ordered");
        let stored = stored.deploy("ordering=partition").has("ordering=partition concurrency-per-key=1");
        stored
            .deploy("ordering=key max-attempts=3")
            .has("ordering=partition max-attempts=3")
            .reset("ordering")
            .has("ordering=key");
    }

    #[test]
    fn only_the_first_process_loosens_the_order_and_not_the_operators() {
        let loose = "ordering=key concurrency-per-key=4";
        Stored::added_by_operator("max-attempts=5").set("linger=1s").deploy(loose).has(loose);
        Stored::added_by_operator("max-attempts=5").deploy("").deploy(loose).has("ordering=partition");
        Stored::added_by_operator("").step(|record, _| record.keep_options()).deploy(loose).has("ordering=partition");
        Stored::added_by_operator("ordering=partition").deploy(loose).has("ordering=partition");
    }

    #[test]
    fn code_does_not_undo_an_operators_option_by_way_of_another() {
        let stored = Stored::added_by_process("ordering=key").set("concurrency-per-key=4");
        stored.deploy("ordering=partition").has("ordering=key concurrency-per-key=4");
    }

    #[test]
    fn options_that_depend_on_each_other_apply_beside_one_that_does_not() {
        let stored = Stored::added_by_process("retry-min=30s").deploy("ordering=none retry-min=1s retry-max=2s");
        stored.has("ordering=partition retry-min=1s retry-max=2s");
    }

    #[test]
    fn code_never_changes_where_data_is_sent() {
        let stored = Stored::added_by_process("destinations=public").deploy("destinations=any notify=ops");
        stored.has("destinations=public notify=").reset("notify").has("notify=");
    }

    #[test]
    fn without_stored_origins_a_value_that_differs_from_the_codes_last_is_the_operators() {
        let mut stored = Stored::with("max-attempts=5 linger=1s batch-messages=10");
        stored.0.consumer_options = texts("max-attempts=5 linger=2s retry-min=2s");
        let stored = stored.deploy("max-attempts=7 linger=3s batch-messages=20 retry-min=3s call-timeout=1m");
        stored.has("max-attempts=7 linger=1s batch-messages=10 retry-min=1s call-timeout=1m");
    }

    #[test]
    fn a_value_that_was_edited_by_hand_is_the_operators() {
        let stored = Stored::added_by_process("max-attempts=5").step(|record, _| record.options.max_attempts = 6);
        stored
            .deploy("max-attempts=7")
            .has("max-attempts=6")
            .deploy("max-attempts=6")
            .deploy("max-attempts=8")
            .has("max-attempts=6");
    }
}
