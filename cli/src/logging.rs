//! Logging to standard error, as text or JSON.
//!
//! A broker writes through a bounded queue and drops lines when it is full, so a stalled log collector cannot stall puts. Client commands
//! write directly.

use std::io::{self, IsTerminal, Write};
use std::sync::{OnceLock, mpsc};
use std::time::Duration;

use hqueue_protocol::text;
use parking_lot::Mutex;
use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::fmt::writer::EitherWriter;

use crate::failure::Failure;
use crate::output::warn;

/// Selects what is logged, such as `info` or `warn,hqueue_broker=debug`.
const FILTER: &str = "HQUEUE_LOG";
/// `text` or `json`.
const FORMAT: &str = "HQUEUE_LOG_FORMAT";
const MAX_LINE_BYTES: usize = 16 << 10;
const QUEUED_LINES: usize = 8192;
const FLUSH_TIMEOUT: Duration = Duration::from_millis(1500);

static QUEUE: OnceLock<NonBlocking> = OnceLock::new();
static WORKER: Mutex<Option<WorkerGuard>> = Mutex::new(None);

/// Makes [`stderr`] non-blocking. Call [`flush`] before the process exits.
pub(crate) fn start_queue() {
    let builder = NonBlockingBuilder::default().lossy(true).buffered_lines_limit(QUEUED_LINES).thread_name("hqueue-stderr");
    let (writer, guard) = builder.finish(io::stderr());
    QUEUE.get_or_init(|| writer);
    *WORKER.lock() = Some(guard);
}

/// Writes the queued lines and closes the queue. Gives up if standard error stays blocked.
pub(crate) fn flush() {
    let Some(guard) = WORKER.lock().take() else { return };
    // If the queue is full, the guard complains on standard output, which may be the same stalled pipe.
    let (done, flushed) = mpsc::channel::<()>();
    let _ = std::thread::Builder::new().spawn(move || drop((guard, done)));
    let _ = flushed.recv_timeout(FLUSH_TIMEOUT);
}

/// Standard error, through the queue if there is one. Write whole lines.
pub(crate) fn stderr() -> impl Write {
    QUEUE.get().map_or_else(|| EitherWriter::A(io::stderr()), |queue| EitherWriter::B(queue.clone()))
}

/// Lines that were dropped because the queue was full.
pub(crate) fn dropped_lines() -> u64 {
    QUEUE.get().map_or(0, |queue| queue.error_counter().dropped_lines() as u64)
}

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
