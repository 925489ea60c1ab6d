//! Dashes, quotes and spaces that come with a command copied from a document or a web page.

mod characters;

use std::ffi::OsString;

use clap::Command;

pub(crate) use self::characters::{DOUBLE_QUOTES, SINGLE_QUOTES, is_dash, is_invisible, is_quote};
use crate::failure::Failure;
use crate::stderr::warn;

/// Rejects flags with the wrong kind of dash, and warns about other typography. Arguments after `--` are taken as they are.
pub(crate) fn check_arguments(program: &Command, args: &[OsString]) -> Result<(), Failure> {
    let command = args.get(1).and_then(|name| program.find_subcommand(name)).unwrap_or(program);
    // The shell reads its own lines, and accepts curly quotes.
    if command.get_name() == "shell" {
        return Ok(());
    }
    let takes_value = |word: &str| {
        let long = word.strip_prefix("--");
        long.is_some() && command.get_arguments().any(|arg| arg.get_long() == long && arg.get_action().takes_values())
    };
    let (mut is_value, mut has_warned) = (false, false);
    for (number, word) in args.iter().map(|arg| arg.to_string_lossy()).enumerate().skip(1).take_while(|(_, word)| word != "--") {
        if let Some(meant) = meant_flag(&word).filter(|_| !is_value) {
            return Err(Failure::usage(format!(
                "argument {number} starts with a dash that is not a hyphen: type {meant}, or put the argument after -- if it is a value"
            )));
        }
        // The argument is not repeated, since it may be a password.
        if let Some((what, c)) = oddity(&word).filter(|_| !has_warned) {
            warn(format_args!("argument {number} has {what} (U+{:04X}), which is kept as part of it", u32::from(c)));
            has_warned = true;
        }
        is_value = takes_value(&word);
    }
    Ok(())
}

/// The flag, or the lone `-`, that `word` would be with plain hyphens.
fn meant_flag(word: &str) -> Option<String> {
    let is_any_dash = |c: char| c == '-' || is_dash(c);
    let flag = word.split(|c: char| c == '=' || is_invisible(c)).next()?;
    let name = flag.trim_start_matches(is_any_dash);
    let is_name =
        name.starts_with(|c: char| c.is_ascii_alphabetic()) && name.chars().all(|c| c.is_ascii_alphabetic() || is_any_dash(c));
    match flag.strip_suffix(name)? {
        dashes if !dashes.contains(is_dash) => None,
        dashes if dashes == word => Some("- or --".to_owned()),
        _ => is_name.then(|| format!("--{}", name.replace(is_dash, "-"))),
    }
}

fn oddity(word: &str) -> Option<(&'static str, char)> {
    // Where a quote would have grouped words: at the start, after `name=`, or in JSON.
    let starts = [word.trim_start_matches(['{', '[', ' ']), word.split_once('=').map_or("", |(_, value)| value)];
    let mut firsts = starts.into_iter().filter_map(|text| text.chars().next());
    let quote = firsts.find(|c| (is_quote(*c) && !c.is_ascii()) || *c == '\u{201e}').map(|c| ("a curly quote", c));
    quote
        .or_else(|| word.chars().next().filter(|c| is_dash(*c)).map(|c| ("a dash that is not a hyphen", c)))
        .or_else(|| word.chars().find(|c| is_invisible(*c)).map(|c| ("an invisible character", c)))
        .or_else(|| word.ends_with('\r').then_some(("a carriage return at its end", '\r')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_recognized_with_any_dashes() {
        for typed in ["—dry-run", "–-dry-run", "-–dry-run", "––dry‑run", "−−dry-run=1", "—dry-run\u{a0}x"] {
            assert_eq!(meant_flag(typed).as_deref(), Some("--dry-run"), "{typed}");
        }
        for value in ["", "-", "--key", "a—b", "−5", "— said Ann", "--key=—a"] {
            assert_eq!(meant_flag(value), None, "{value}");
        }
    }

    #[test]
    fn ordinary_text_is_not_odd() {
        for odd in ["“hello", "--key=‘a’", "{“a”: 1}", "„a“", "−5", "a\u{a0}b", "a\u{200b}", "last\r"] {
            assert!(oddity(odd).is_some(), "{odd}");
        }
        for text in ["it’s", "a — b", r#"{"a": "“b”"}"#, "👩\u{200d}💻", "a\r\nb", "'a'"] {
            assert_eq!(oddity(text), None, "{text}");
        }
    }
}
