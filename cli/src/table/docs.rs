//! `docs/commands.md`, made of the table and of what clap knows.

use std::fmt::Write;

use clap::{Arg, ArgAction, Command};

use super::help::about;
use super::{ENTRIES, Entry, Group, Scope, command_line};
use crate::credentials::CredentialFlags;

const HEAD: &str = "# Commands

Generated from the help texts by `HQUEUE_WRITE_DOCS=1 cargo test -p hqueue-cli docs`.

Every command works on the command line (`hqueue list`) and, unless noted, in `hqueue shell`. The shell accepts the command-line syntax without
`hqueue`, and the syntax of the original HQueue: comma-separated arguments with an optional dictionary at the end. Quotes may be straight or
curly. In a dictionary of flags, `'topics' => 'a, b'` means `--topic a --topic b`. An unquoted `#` starts a comment if it begins the line or has
spaces around it.

| Value | Examples | Notes |
|---|---|---|
| Duration | `500ms`, `1.5s`, `1h30m`, `7d`, `2 weeks` | A day is 24 hours. Months and years are rejected, and so is the ambiguous `1M`. |
| Size | `4096`, `1GB`, `10 MiB` | `kB`, `MB` and `GB` are powers of 1000; `KiB`, `MiB` and `GiB` are powers of 1024. The `B` is optional. |
| Position | `earliest`, `latest`, `now`, `-10m`, `2026-03-29T02:30:00Z`, `1700000000000`, `1700000000000:12` | A number is milliseconds since 1970. A time needs a date and a zone. |
| Keyword | `json`, `drop-oldest` | Letter case is ignored. |
| Topic | `orders` | Always literal: `--topic a,b` and `--topic '*'` each name one topic, and print a warning. |
| Pasted text | `—delay`, `“a”` | A flag with a typographic dash is rejected. Curly quotes and invisible characters print a warning, except after `--`. |

| Exit code | Meaning |
|---|---|
| 0 | Success |
| 1 | Rejected by a broker (the queue is missing, exists or is disabled; a partition is offline), or failed (no broker, unreadable file). Also any error in a line of `hqueue shell`. |
| 2 | Usage error, found without contacting a broker: an unknown command or flag, a missing or repeated flag, an invalid name or value, conflicting flags, a missing `--yes` |

";

/// The whole page.
pub(super) fn page() -> String {
    let mut clap = command_line();
    clap.build();
    let mut text = HEAD.to_owned();
    let list = clap.find_subcommand("list").into_iter().flat_map(Command::get_arguments).filter(|arg| arg.get_id() != "help");
    text.push_str("Commands that talk to a broker have these flags:\n\n");
    list.for_each(|flag| option(&mut text, flag));
    for group in Group::ALL {
        let _ = write!(text, "\n## {}\n", group.title());
        ENTRIES.iter().filter(|entry| entry.group == group).for_each(|entry| section(&mut text, &clap, entry));
    }
    text
}

fn section(text: &mut String, clap: &Command, entry: &Entry) {
    let _ = write!(text, "\n### {}\n\n{}.", entry.name, about(clap, entry));
    text.push_str(match entry.scope {
        Scope::Everywhere => "\n",
        Scope::CommandLine => " Not in the shell.\n",
        Scope::Shell(_) => " Only in the shell.\n",
    });
    let Some(command) = clap.find_subcommand(entry.name) else {
        let _ = write!(text, "\n```\n{}\n```\n", entry.example);
        return;
    };
    if let Some(long) = command.get_long_about().map(ToString::to_string) {
        // Its first paragraph is the description.
        if let Some((_, more)) = long.split_once("\n\n") {
            let _ = write!(text, "\n{more}\n");
        }
    }
    let yes = if entry.destroys { " --yes" } else { "" };
    let _ = write!(text, "\n```\nhqueue {}{yes}\n", entry.example);
    if let Some(signature) = entry.signature().filter(|_| entry.original_example != entry.example) {
        let _ = write!(text, "\n{signature}\n{}\n", entry.original_example);
    }
    text.push_str("```\n");
    // A name that is its own explanation needs none.
    let own: Vec<&Arg> =
        command.get_arguments().filter(|arg| !is_common(arg) && (arg.get_help().is_some() || !arg.is_positional())).collect();
    if !own.is_empty() {
        text.push('\n');
    }
    own.into_iter().for_each(|arg| option(text, arg));
    for action in command.get_subcommands().filter(|action| action.get_name() != "help") {
        let _ = write!(text, "\n`{} {}`: {}.\n\n", entry.name, action.get_name(), action.get_about().unwrap_or_default());
        action.get_arguments().filter(|arg| arg.get_id() != "help").for_each(|arg| option(text, arg));
    }
}

fn is_common(arg: &Arg) -> bool {
    matches!(arg.get_id().as_str(), "connect" | "zookeeper_auth" | "format" | "help" | "version")
        || CredentialFlags::contains(arg)
}

fn option(text: &mut String, arg: &Arg) {
    let value = arg.get_value_names().and_then(<[_]>::first).map(ToString::to_string).unwrap_or_default();
    let name = match arg.get_long() {
        Some(long) if matches!(arg.get_action(), ArgAction::SetTrue) => format!("--{long}"),
        Some(long) => format!("--{long} {value}"),
        None => value,
    };
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let default: Vec<_> = arg.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
    let choices: Vec<_> = arg.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect();
    let _ = write!(text, "- `{name}`");
    let _ = if help.is_empty() { Ok(()) } else { write!(text, ": {help}") };
    if !choices.is_empty() && !matches!(arg.get_action(), ArgAction::SetTrue) {
        let _ = write!(text, " ({})", choices.join(", "));
    }
    if !default.is_empty() && !matches!(arg.get_action(), ArgAction::SetTrue) {
        let _ = write!(text, " [default: {}]", default.join(", "));
    }
    text.push('\n');
}
