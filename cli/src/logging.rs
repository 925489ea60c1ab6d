//! Logging to standard error, as text or JSON.

use std::io::{self, IsTerminal};

use hqueue_protocol::text;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

use crate::failure::Failure;
use crate::stderr::{stderr, warn};

/// Selects what is logged, such as `info` or `warn,hqueue_broker=debug`.
const FILTER: &str = "HQUEUE_LOG";
/// `text` or `json`.
const FORMAT: &str = "HQUEUE_LOG_FORMAT";
const MAX_LINE_BYTES: usize = 16 << 10;

/// Installs the log subscriber. `default` applies unless the environment has a filter.
pub(crate) fn start(default: &str) -> Result<(), Failure> {
    let mut filter = filter(&variable(FILTER, default))?;
    // The driver logs the parameters of each statement, which include messages and webhook secrets.
    if let Ok(no_parameters) = "tokio_postgres::query=off".parse() {
        filter = filter.add_directive(no_parameters);
    }
    // There is nowhere to report a failed write, and the library would panic.
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(stderr).log_internal_errors(false);
    match variable(FORMAT, "text") {
        format if text::is_keyword(&format, "json") => builder.json().init(),
        format if text::is_keyword(&format, "text") => {
            builder.with_ansi(io::stderr().is_terminal()).with_target(false).fmt_fields(OneLine).init()
        }
        format => return Err(Failure::Usage(format!("invalid {FORMAT} {format:?}: expected text or json"))),
    }
    Ok(())
}

/// Keeps the text that an event quotes from adding a line of its own.
struct OneLine;

impl<'w> FormatFields<'w> for OneLine {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> std::fmt::Result {
        let mut line = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut line), fields)?;
        writer.write_str(&text::sanitized(&line, MAX_LINE_BYTES))
    }
}

fn variable(name: &str, default: &str) -> String {
    std::env::var(name).ok().filter(|value| !value.trim().is_empty()).unwrap_or_else(|| default.to_owned())
}

fn filter(value: &str) -> Result<EnvFilter, Failure> {
    let directives: Vec<&str> =
        text::list(value).map(|word| text::keyword(word, &[("warning", "warn")]).unwrap_or(word)).collect();
    // `EnvFilter` takes a misspelled level for a module name, which silences everything else, errors included.
    if let [word] = directives[..]
        && word != "hqueue"
        && word.bytes().all(|byte| byte.is_ascii_alphabetic())
        && word.parse::<LevelFilter>().is_err()
    {
        warn(format_args!("{FILTER}={word} logs only the module {word}; the levels are error, warn, info, debug and trace"));
    }
    EnvFilter::try_new(directives.join(",")).map_err(|error| Failure::Usage(format!("invalid {FILTER} {value:?}: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_accept_common_spellings() {
        for (typed, canonical) in [("WARNING", "warn"), ("Info, hqueue_broker=debug\r", "info,hqueue_broker=debug")] {
            assert_eq!(filter(typed).unwrap().to_string(), EnvFilter::new(canonical).to_string());
        }
    }
}
