//! `--config FILE`: broker options from a TOML file.
//!
//! Each key becomes the flag of the same name before the command line is parsed, so every flag works in the file, with the same checks.
//! Errors name the line and the key but do not quote the file, which may contain a password.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use clap::builder::PossibleValue;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint, value_parser};
use toml::{Spanned, Value};

use crate::failure::Failure;
use crate::stderr::warn;
use crate::text_file::TextFile;

const FLAG: &str = "config";

/// Adds `--config` to a subcommand if it runs a broker.
pub(crate) fn add_flag(command: Command) -> Command {
    if !matches!(command.get_name(), "standalone" | "broker") {
        return command;
    }
    let help = "Read options from a TOML file whose keys are the flag names";
    let long_help = format!("{help}.\n\nFlags and environment variables override it. By default, no file is read.");
    command.arg(Arg::new(FLAG).long(FLAG).value_name("FILE").value_parser(value_parser!(PathBuf)).help(help).long_help(long_help))
}

/// Returns `args` with the options of the configuration file, if they name one.
pub(crate) fn expand(program: &Command, mut args: Vec<OsString>) -> Result<Vec<OsString>, Failure> {
    // Required flags may still be missing. The caller's parse reports any error that remains.
    let matches = program.clone().ignore_errors(true).try_get_matches_from(&args).unwrap_or_default();
    if let Some((name, given)) = matches.subcommand()
        && let Ok(Some(path)) = given.try_get_one::<PathBuf>(FLAG)
        && let Some(command) = program.find_subcommand(name)
    {
        // After the program and the subcommand.
        let rest = args.split_off(2);
        args.extend(load(path, program, command, given)?);
        args.extend(rest);
    }
    Ok(args)
}

/// Warns about a variable such as `HQUEUE_DATA` or `HQUEUE_SECURITY`, which looks as if it set an option that is left at its default.
pub(crate) fn warn_about_ignored_variables(program: &Command, matches: &ArgMatches) {
    let Some((name, given)) = matches.subcommand() else { return };
    for option in program.find_subcommand(name).into_iter().flat_map(Command::get_arguments) {
        let Some(flag) = option.get_long() else { continue };
        let variable = format!("HQUEUE_{}", flag.to_ascii_uppercase().replace('-', "_"));
        if std::env::var_os(&variable).is_some_and(|value| !value.is_empty())
            && matches!(given.value_source(option.get_id().as_str()), None | Some(ValueSource::DefaultValue))
        {
            warn(format_args!("{variable} is ignored; use --{flag}"));
        }
    }
}

/// Warns about a variable such as `HQUEUE_CONECT`. Others with the prefix may be the user's own, or come from Kubernetes.
pub(crate) fn warn_about_mistyped_variables(program: &Command) {
    let of_flags = program.get_subcommands().flat_map(Command::get_arguments).filter_map(|option| option.get_env()?.to_str());
    let known: BTreeSet<_> =
        of_flags.chain(["HQUEUE_TOKEN", "HQUEUE_LOG", "HQUEUE_LOG_FORMAT", "HQUEUE_WEBHOOK_PROXY_AUTH"]).collect();
    for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
        let upper = name.to_ascii_uppercase();
        let is_meant = |known: &&&str| strsim::osa_distance(&upper, known) <= 1 && std::env::var_os(known).is_none();
        if upper.starts_with("HQ")
            && let Some(meant) = known.iter().find(is_meant)
        {
            warn(format_args!("{name} is ignored; did you mean {meant}?"));
        }
    }
}

fn load(path: &Path, program: &Command, command: &Command, given: &ArgMatches) -> Result<Vec<OsString>, Failure> {
    let file = read(path)?;
    let settings: BTreeMap<Spanned<String>, Value> = toml::from_str(&file.text).map_err(|error| file.invalid_toml(&error))?;
    // A truncated file must not start a broker without its data directory and security settings.
    if file.text.trim().is_empty() {
        return Err(Failure::usage(format!("{} is empty; omit --config to use the defaults", path.display())));
    }
    let directory = path.parent().unwrap_or(path);
    let (mut flags, mut seen) = (Vec::new(), BTreeSet::new());
    for (key, value) in &settings {
        let invalid = |reason: String| Failure::Usage(file.at(key.span().start, reason));
        let name = key.get_ref().to_ascii_lowercase().replace('_', "-");
        if value.is_table() {
            return Err(invalid(format!("{:?} is a table, but options must be at the top level", key.get_ref())));
        }
        let option = find_option(command, &name).ok_or_else(|| invalid(unknown_key(program, command, &name)))?;
        if !seen.insert(option.get_id()) {
            return Err(invalid(format!("{name} is set twice")));
        }
        let expanded =
            to_flags(option, &name, value, directory).map_err(|reason| invalid(format!("invalid value for {name}: {reason}")))?;
        if !matches!(given.value_source(option.get_id().as_str()), Some(ValueSource::CommandLine | ValueSource::EnvVariable)) {
            flags.extend(expanded);
        }
    }
    Ok(flags)
}

/// Reads a file that a broker needs at its start.
pub(crate) fn read(path: &Path) -> Result<TextFile, Failure> {
    // The broker may re-execute itself (see `allocator`), and would then find a pipe empty.
    if path == Path::new("-") || fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
        return Err(Failure::failed(format!("cannot read {}: expected a regular file", path.display())));
    }
    TextFile::read(path, 1)
}

fn find_option<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|option| name != FLAG && option.get_long() == Some(name))
}

fn unknown_key(program: &Command, command: &Command, name: &str) -> String {
    if program.find_subcommand("broker").is_some_and(|broker| find_option(broker, name).is_some()) {
        return format!("{name} is an option of `hqueue broker`, not of `hqueue {}`", command.get_name());
    }
    let known: Vec<&str> = command.get_arguments().filter_map(Arg::get_long).filter(|known| *known != FLAG).collect();
    format!("unknown key {name:?}; the keys are {}", known.join(", "))
}

fn to_flags(option: &Arg, name: &str, value: &Value, directory: &Path) -> Result<Vec<OsString>, String> {
    let values = match (option.get_action(), value) {
        (ArgAction::SetTrue, Value::Boolean(true)) => return Ok(vec![format!("--{name}").into()]),
        (ArgAction::SetTrue, Value::Boolean(false)) => return Ok(Vec::new()),
        (ArgAction::SetTrue, _) => return Err("expected true or false".to_owned()),
        (ArgAction::Append, Value::Array(values)) => values.as_slice(),
        _ => std::slice::from_ref(value),
    };
    let is_path = matches!(option.get_value_hint(), ValueHint::AnyPath | ValueHint::FilePath | ValueHint::DirPath);
    let to_flag = |value: &Value| -> Result<OsString, String> {
        let mut flag = OsString::from(format!("--{name}="));
        match value {
            Value::String(text) if text.is_empty() => return Err("it is empty".to_owned()),
            Value::String(text) if is_path => flag.push(directory.join(text)),
            Value::String(text) if !option.get_possible_values().is_empty() => flag.push(hqueue_protocol::text::trim(text)),
            Value::String(text) => flag.push(text),
            Value::Integer(number) if !is_path => flag.push(number.to_string()),
            other => return Err(format!("expected one string in quotes, found {}", other.type_str())),
        }
        validate(option, name, &flag)?;
        Ok(flag)
    };
    values.iter().map(to_flag).collect()
}

/// Runs the option's value parser alone, so that an error can be attributed to its line.
fn validate(option: &Arg, name: &str, flag: &OsString) -> Result<(), String> {
    let alone = Arg::new("value")
        .long(name.to_owned())
        .value_parser(option.get_value_parser().clone())
        .value_delimiter(option.get_value_delimiter())
        .ignore_case(true);
    let Err(error) = Command::new("hqueue").no_binary_name(true).arg(alone).try_get_matches_from([flag]) else { return Ok(()) };
    let choices = option.get_possible_values();
    let choices: Vec<&str> = choices.iter().map(PossibleValue::get_name).collect();
    Err(match error.source() {
        Some(cause) => cause.to_string(),
        None if choices.is_empty() => error.kind().to_string(),
        None => format!("expected {}", choices.join(" or ")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::command_line;

    fn parse(program: Command, args: &[&str], file: impl AsRef<[u8]>) -> Result<ArgMatches, String> {
        let config = tempfile::NamedTempFile::new().unwrap();
        fs::write(&config, file).unwrap();
        let args = [&["hqueue"], args, &["--config", config.path().to_str().unwrap()]].concat();
        match expand(&program, args.into_iter().map(OsString::from).collect()) {
            Ok(args) => Ok(program.try_get_matches_from(args).map_err(|error| error.to_string())?.remove_subcommand().unwrap().1),
            Err(Failure::Usage(reason)) => Err(reason),
            Err(other) => panic!("{other:?}"),
        }
    }

    fn raw<'a>(matches: &'a ArgMatches, id: &str) -> Vec<&'a str> {
        matches.get_raw(id).unwrap().map(|value| value.to_str().unwrap()).collect()
    }

    #[test]
    fn the_file_supplies_required_options_and_flags_override_it() {
        let file = "zookeeper = 'zk:1/a'\nmax_message_bytes = 1_000\nmemory-limit = '1 GiB'\ndurability = 'ASYNC '\ndata = 'd'";
        let matches = parse(command_line(), &["broker", "--durability", "sync"], file).unwrap();
        assert_eq!(raw(&matches, "zookeeper"), ["zk:1/a"]);
        assert_eq!(matches.get_one("max_message_bytes"), Some(&1000_usize));
        assert_eq!(matches.get_one("memory_limit"), Some(&(1_usize << 30)));
        assert_eq!(raw(&matches, "durability"), ["sync"]);
        assert_eq!(matches.get_one("data"), Some(&std::env::temp_dir().join("d")));
    }

    #[test]
    fn switches_lists_and_environment_variables() {
        let broker = Command::new("broker").args([
            Arg::new("on").long("on").action(ArgAction::SetTrue),
            Arg::new("off").long("off").action(ArgAction::SetTrue),
            Arg::new("list").long("list").action(ArgAction::Append),
            Arg::new("search").long("search").env("PATH"),
        ]);
        let program = Command::new("hqueue").subcommand(add_flag(broker));
        let file = "on = true\noff = false\nlist = ['a', '-b']\nsearch = 'file'";
        let matches = parse(program.clone(), &["broker"], file).unwrap();
        assert!(matches.get_flag("on") && !matches.get_flag("off"));
        assert_eq!(raw(&matches, "list"), ["a", "-b"]);
        assert_eq!(raw(&matches, "search"), [std::env::var("PATH").unwrap()]);
        assert_eq!(raw(&parse(program.clone(), &["broker", "--list", "c"], file).unwrap(), "list"), ["c"]);
        assert!(parse(program, &["broker"], "on = 'false'").unwrap_err().contains("expected true or false"));
    }

    #[test]
    fn errors_name_the_line_and_the_cause() {
        for (file, expected) in [
            ("\nlisen = 'a'", "line 2: unknown key \"lisen\"; the keys are data, listen"),
            ("\n", "is empty; omit --config"),
            ("config = 'other.toml'", "unknown key"),
            ("zookeeper = 'zk:1'", "is an option of `hqueue broker`"),
            ("[broker]\ndata = 'a'", "top level"),
            ("memory-limit = '1GB'\nmemory_limit = '2GB'", "line 2: memory-limit is set twice"),
            ("\n\nmemory-limit = 1GB", "line 3: invalid TOML"),
            ("memory-limit = 5", "line 1: invalid value for memory-limit: expected a number of bytes"),
            ("durability = 'fast'", "expected sync or async"),
            ("data = ''", "it is empty"),
            ("data = '~/data'", "not expanded"),
            ("data = '$HOME/data'", "line 1: invalid value for data: variables are not expanded"),
            ("data = ' /srv/data'", "stray whitespace"),
            ("security = 'security '", "stray whitespace"),
            ("data = “d”", "(U+201C)"),
            ("\rdata\u{a0}= 'd'", "line 2: invalid TOML"),
            ("data = true", "found boolean"),
            ("data = ['a', 'b']", "found array"),
            ("store = 'hbase'", "--hbase"),
        ] {
            let error = parse(command_line(), &["standalone"], file).unwrap_err();
            assert!(error.contains(expected), "{file:?}: {error}");
        }
    }

    #[test]
    fn errors_do_not_show_passwords() {
        for file in ["zookeeper-auth = ':hunter2'", "zookeeper-auth = me:hunter2", "zookeper-auth = 'me:hunter2'"] {
            let error = parse(command_line(), &["broker"], file).unwrap_err();
            assert!(error.contains("line 1") && !error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn files_saved_on_windows_are_read() {
        let text = "\u{feff}data = '/srv/é'\r\n";
        for file in [text.as_bytes().to_vec(), text.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
            assert_eq!(raw(&parse(command_line(), &["standalone"], file).unwrap(), "data"), ["/srv/é"]);
        }
    }

    #[test]
    fn only_regular_files_are_read() {
        assert!(read(Path::new("/dev/null")).err().unwrap().to_string().contains("regular file"));
    }

    #[test]
    fn the_packaged_file_and_its_commented_examples_are_valid() {
        let file = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging/hqueue.toml")).unwrap();
        assert_eq!(raw(&parse(command_line(), &["standalone"], &file).unwrap(), "data"), ["/var/lib/hqueue"]);
        let without = |alternatives: &[&str]| {
            let examples = file.lines().filter(|line| !line.starts_with("# ")).map(|line| line.trim_start_matches('#'));
            let enabled: Vec<&str> = examples.filter(|line| !alternatives.iter().any(|key| line.starts_with(key))).collect();
            parse(command_line(), &["broker"], enabled.join("\n")).unwrap()
        };
        assert_eq!(raw(&without(&["postgres"]), "store"), ["hbase"]);
        assert_eq!(raw(&without(&["zookeeper", "store", "hbase"]), "postgres"), ["postgres://hqueue@db.example/hqueue"]);
    }
}
