//! The options of a subscription, as flags of the commands that set them.

use std::collections::BTreeMap;

use clap::builder::{PossibleValue, PossibleValuesParser};
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use hqueue_metadata::{OPTION_NAMES, OPTIONS, OptionSpec, SubscriptionConfig};

/// The options that `-h` shows.
const COMMON: [&str; 5] = ["call-timeout", "max-attempts", "rate-messages", "ordering", "connections"];

/// Those that were given, by name. The broker checks them again, because it may be of another version.
#[derive(Debug, Default)]
pub(crate) struct Options(pub(super) BTreeMap<String, String>);

impl Args for Options {
    fn augment_args(command: Command) -> Command {
        command.args(OPTIONS.iter().map(flag))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Options {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut options = Self::default();
        options.update_from_arg_matches(matches).map(|()| options)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.extend(OPTION_NAMES.iter().filter_map(|&name| Some((name.to_owned(), matches.get_one::<String>(name)?.clone()))));
        Ok(())
    }
}

fn default(option: &OptionSpec) -> String {
    let text = option.text(&SubscriptionConfig::for_new_subscription());
    if text.is_empty() { "\"\"".to_owned() } else { text }
}

fn flag(option @ OptionSpec { name, value_name, help, values }: &'static OptionSpec) -> Arg {
    let (effect, default) = (help.split(". ").next().unwrap_or_default(), default(option));
    let accepted = if values.keywords.is_empty() { format!("It takes {}. ", values.wanted) } else { String::new() };
    let flag = Arg::new(name)
        .long(name)
        .value_name(value_name)
        .help_heading("Delivery options")
        .help(format!("{effect} [default: {default}]"))
        .long_help(format!("{help}\n\n{accepted}The default is {default}."))
        .hide_short_help(!COMMON.contains(name));
    if !values.keywords.is_empty() {
        let keywords = values.keywords.iter().map(|word| PossibleValue::new(word).alias(word.replace('-', "_")));
        return flag.value_parser(PossibleValuesParser::new(keywords));
    }
    flag.value_parser(|text: &str| match values.apply(&mut SubscriptionConfig::default(), text) {
        Ok(()) => Ok(text.to_owned()),
        Err(wanted) => Err(format!("expected {wanted}")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_in_docs_is_fresh() {
        let row = |option @ OptionSpec { name, help, values, .. }: &OptionSpec| {
            let values = if values.keywords.is_empty() { values.wanted.to_owned() } else { values.keywords.join(", ") };
            format!("| `--{name}` | {help} | `{}` | {values} |\n", default(option))
        };
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/options.md");
        let page = std::fs::read_to_string(path).unwrap();
        let (start, end) = (page.find("| `--").unwrap(), page.find("\n<!-- generated: end -->").unwrap());
        let fresh = [&page[..start], &OPTIONS.iter().map(row).collect::<String>(), &page[end..]].concat();
        if std::env::var_os("HQUEUE_WRITE_DOCS").is_some() {
            return std::fs::write(path, fresh).unwrap();
        }
        assert!(page == fresh, "docs/options.md is stale: HQUEUE_WRITE_DOCS=1 cargo test -p hqueue-cli docs");
    }
}
