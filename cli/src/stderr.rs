//! Standard error, for messages to the user and for the log.
//!
//! A broker writes through a bounded queue and drops lines when it is full, so a stalled log collector cannot stall puts. Client commands
//! write directly.

use std::fmt::Display;
use std::io::{self, Write};
use std::sync::{OnceLock, mpsc};
use std::time::Duration;

use hqueue_protocol::text::{MAX_ERROR_BYTES, printable, sanitized};
use parking_lot::Mutex;
use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::fmt::writer::EitherWriter;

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

/// Prints a line on standard error with its control characters escaped, and ignores write errors.
pub(crate) fn say(line: impl Display) {
    let lines: String = line.to_string().split('\n').map(|line| printable(line).into_owned() + "\n").collect();
    let _ = stderr().write_all(lines.as_bytes());
}

/// Prints a broker's remark about a command.
pub(crate) fn note(notice: impl Display) {
    say(format_args!("note: {}", one_line(notice)));
}

/// Warns about input that is valid but probably not what was meant.
pub(crate) fn warn(message: impl Display) {
    say(format_args!("hqueue: warning: {}", one_line(message)));
}

/// Makes an error safe to print, whatever it quotes.
pub(crate) fn one_line(error: impl Display) -> String {
    sanitized(&error.to_string(), MAX_ERROR_BYTES)
}

/// Like [`one_line`], for an error of ours that has several lines.
pub(crate) fn safe_lines(error: &str) -> String {
    error.lines().map(one_line).collect::<Vec<_>>().join("\n")
}
