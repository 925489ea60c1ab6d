//! From a line to what it asks for: the same commands that the command line runs.

use std::ops::Range;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Command as Clap, FromArgMatches};
use hqueue_protocol::text::{is_keyword, nearest};

use super::arguments::{Argument, arguments};
use super::error::{LineError, name};
use super::line::{self, Line, Words};
use super::scanner::Word;
use crate::command::Command;
use crate::connection::{Connection, Format};
use crate::credentials::CredentialFlags;
use crate::stderr::warn;
use crate::table::{self, ENTRIES, Entry};
use crate::typography::{is_invisible, is_quote};

/// What a line asks for.
#[derive(Debug)]
pub(super) enum Input {
    Nothing,
    Exit,
    /// The text of some help.
    Help(String),
    Run(Box<Command>),
}

/// Reads lines.
#[derive(Debug)]
pub(super) struct Parser {
    clap: Clap,
}

impl Parser {
    /// Commands are connected, and print, as the shell was told to, unless their line says otherwise.
    pub(super) fn new(connection: &Connection) -> Self {
        let clap = table::in_shell().mut_subcommands(|command| command.mut_args(|arg| inherit(arg, connection)));
        let mut parser = Self { clap };
        parser.clap.build();
        parser
    }

    pub(super) const fn clap(&self) -> &Clap {
        &self.clap
    }

    pub(super) fn parse(&self, text: &str) -> Result<Input, LineError> {
        let Some(mut line) = line::parse(text)? else { return Ok(Input::Nothing) };
        let entry = entry(&line.name)?;
        match entry.name {
            "help" => self.help(&line),
            "exit" => match words(&line).first() {
                Some(word) => Err(LineError::new(word.at.clone(), "exit takes no arguments")),
                None => Ok(Input::Exit),
            },
            _ => {
                check_hashes(&line, text)?;
                check_invisible(&line, text);
                // `create 'q'` is the original's form with its numbers missing, so it gets no defaults.
                if let ("create", Words::Plain(words)) = (entry.name, &line.words)
                    && matches!(&words[..], [word] if is_quoted(word, text))
                {
                    line.words = Words::Original { words: words.clone(), dictionary: None };
                }
                let arguments = arguments(entry, &self.clap, &line, text.len())?;
                self.command(entry, &arguments, text.len()).map_err(|error| about_commas(error, &line))
            }
        }
    }

    fn help(&self, line: &Line) -> Result<Input, LineError> {
        let overview = || table::overview(&self.clap, Entry::in_shell) + HOW_LINES_ARE_WRITTEN;
        let text = match words(line).as_slice() {
            [] => overview(),
            [word] => match entry(word)? {
                Entry { name: "help" | "exit", .. } => overview(),
                found => {
                    self.clap.find_subcommand(found.name).map(|c| c.clone().render_long_help().to_string()).unwrap_or_default()
                }
            },
            // The help of a command has all of its actions.
            [name, action] if table::has_action(&self.clap, &name.os(), &action.os()) => self.help_of(entry(name)?),
            [_, extra, ..] => return Err(LineError::new(extra.at.clone(), "help takes one command")),
        };
        Ok(Input::Help(text))
    }

    fn help_of(&self, entry: &Entry) -> String {
        self.clap.find_subcommand(entry.name).map(|c| c.clone().render_long_help().to_string()).unwrap_or_default()
    }

    fn command(&self, entry: &Entry, arguments: &[Argument], end: usize) -> Result<Input, LineError> {
        let words = arguments.iter().map(|argument| argument.text.clone());
        let found = self.clap.clone().try_get_matches_from(words);
        match found.and_then(|matches: ArgMatches| Command::from_arg_matches(&matches)) {
            Ok(command) => Ok(Input::Run(Box::new(command))),
            Err(error) if error.kind() == ErrorKind::DisplayHelp => {
                let is_short = arguments.iter().any(|argument| argument.text == "-h");
                Ok(Input::Help(if is_short { error.to_string() } else { self.help_of(entry) }))
            }
            Err(error) => Err(LineError::new(place(&error, arguments, end), reason(&error))),
        }
    }
}

/// An unquoted `#word` is a value where one is expected, as in `--topic #news`. After another value it is more likely a comment.
fn check_hashes(line: &Line, text: &str) -> Result<(), LineError> {
    const ADVICE: &str = "quote it, or put a space after # to start a comment";
    let words = words(line);
    let starts_with = |word: &Word, sign: char| text.get(word.at.clone()).is_some_and(|typed| typed.starts_with(sign));
    let Some((index, word)) = words.iter().enumerate().find(|(_, word)| starts_with(word, '#')) else { return Ok(()) };
    let follows_a_value = matches!(words.get(..index), Some([.., a, b]) if !starts_with(a, '-') && !starts_with(b, '-'));
    if follows_a_value && matches!(line.words, Words::Plain(_)) {
        return Err(LineError::new(word.at.clone(), format!("this could be a value or a comment; {ADVICE}")));
    }
    warn(format_args!("{} is read as a value; {ADVICE}", word.text()));
    Ok(())
}

fn is_quoted(word: &Word, text: &str) -> bool {
    text.get(word.at.clone()).is_some_and(|typed| typed.ends_with(is_quote))
}

fn check_invisible(line: &Line, text: &str) {
    let mut unquoted = words(line).into_iter().filter(|word| !is_quoted(word, text));
    if let Some(c) = unquoted.find_map(|word| word.text().chars().find(|c| is_invisible(*c))) {
        warn(format_args!("{} is invisible, and is kept as part of its word", name(c)));
    }
}

/// A line with some of its commas is read as a plain one, which it was hardly meant to be.
fn about_commas(mut error: LineError, line: &Line) -> LineError {
    if matches!(&line.words, Words::Plain(words) if words.iter().any(|word| word.bytes.ends_with(b","))) {
        error.message.push_str("; if you use commas, put one between all arguments");
    }
    error
}

const HOW_LINES_ARE_WRITTEN: &str = "
Use the syntax of the original HQueue shell, or that of the command line:
  create 'q1', 32, 86400, {'hbase.hqueue.partitionsPerRegion' => '4'}
  create q1 --partitions 32 --ttl 86400 --set hbase.hqueue.partitionsPerRegion=4
Quotes may be straight or curly. Double quotes support the escapes that scan prints: \\n \\t \\r \\\\ \\xff \\u{200b}.
An unquoted # starts a comment if it begins the line or has spaces around it. help COMMAND shows details.
";

/// Defaults of a line's flags.
fn inherit(arg: clap::Arg, connection: &Connection) -> clap::Arg {
    match arg.get_id().as_str() {
        "connect" => arg.env(None).default_value(connection.connect.clone()).hide(true),
        "zookeeper_auth" => arg.env(None).hide(true),
        "format" => arg.default_value(match connection.format {
            Format::Text => "text",
            Format::Json => "json",
        }),
        // The shell does not ask, as the original's did not.
        "yes" => arg.default_value("true").hide(true),
        _ if CredentialFlags::contains(&arg) => {
            let inherited = connection.credentials.value_of(&arg);
            arg.env(None).default_values(inherited).hide(true)
        }
        _ => arg,
    }
}

fn entry(name: &Word) -> Result<&'static Entry, LineError> {
    let text = name.text();
    let wanted = if is_keyword(&text, "quit") { "exit" } else { &text };
    match ENTRIES.iter().find(|entry| is_keyword(wanted, entry.name)) {
        Some(entry) if entry.in_shell() => Ok(entry),
        Some(entry) => {
            let message =
                format!("{} is not available in the shell; on the command line, run hqueue {}", entry.name, entry.example);
            Err(LineError::new(name.at.clone(), message))
        }
        None => {
            if let Some(tips) = table::suggestions(&text, "") {
                return Err(LineError::new(name.at.clone(), format!("unknown command {text}; {}", tips.join("; "))));
            }
            let names = ENTRIES.iter().filter(|entry| entry.in_shell()).map(|entry| entry.name);
            let nearest = nearest(&text, names).unwrap_or_default();
            Err(LineError::new(name.at.clone(), format!("unknown command {text}; did you mean {nearest}?")))
        }
    }
}

fn words(line: &Line) -> Vec<&Word> {
    match &line.words {
        Words::Plain(words) => words.iter().collect(),
        Words::Original { words, dictionary } => {
            words.iter().chain(dictionary.iter().flat_map(|d| &d.pairs).map(|(key, _)| key)).collect()
        }
    }
}

/// Which word an error is about: the one that it names, else the end, where something is missing.
fn place(error: &clap::Error, arguments: &[Argument], end: usize) -> Range<usize> {
    let named = [ContextKind::InvalidValue, ContextKind::InvalidArg, ContextKind::InvalidSubcommand];
    let named = named.into_iter().filter_map(|kind| match error.get(kind) {
        Some(ContextValue::String(text)) if !text.is_empty() => Some(text),
        _ => None,
    });
    let missing = error.kind() == ErrorKind::MissingRequiredArgument;
    let mut named = named.filter(|_| !missing);
    named.find_map(|text| arguments.iter().rev().find(|argument| is_named(argument, text))).map_or(end..end, |a| a.at.clone())
}

/// A flag is named as `--partitions <N>`.
fn is_named(argument: &Argument, text: &str) -> bool {
    let word = argument.text.to_string_lossy();
    let flag = text.split([' ', '=']).next().filter(|flag| flag.starts_with('-'));
    word == text
        || word.strip_prefix("--").and_then(|flag| flag.split_once('=')).is_some_and(|(_, value)| value == text)
        || flag.is_some_and(|flag| word == flag || word.strip_prefix(flag).is_some_and(|rest| rest.starts_with('=')))
}

/// What clap says, without its usage and hints about `--help`.
fn reason(error: &clap::Error) -> String {
    let text = error.to_string();
    let text = text.strip_prefix("error: ").unwrap_or(&text);
    let end = ["\n\nUsage:", "\n\nFor more information"].iter().filter_map(|tail| text.find(tail)).min();
    text.get(..end.unwrap_or(text.len())).unwrap_or(text).trim_end().to_owned()
}
