//! Makes sure that a process can exit although its worker has left hung jobs behind.
//!
//! Dropping a runtime waits for its threads, so a `main` that returns the worker's error would never end, and never print that error.

use std::io::Write;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::runtime::Handle;

use crate::Error;
use crate::subscriber::GroupHangs;

/// Adds little to the restart of a process.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The time that the runtime's other threads get to drop their tasks.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);

/// Exits with the status 1 if the current runtime shuts down while a job is still hung.
pub(super) fn limit_exit(hangs: Arc<GroupHangs>) {
    let runtime = Handle::current();
    let watch = move || {
        while hangs.count() > 0 && !is_shutting_down(&runtime) {
            thread::sleep(CHECK_INTERVAL);
        }
        thread::sleep(SHUTDOWN_GRACE);
        if hangs.count() > 0 {
            let _ = writeln!(std::io::stderr(), "hqueue: {}", Error::Hung);
            std::process::exit(1);
        }
    };
    if let Err(error) = thread::Builder::new().name("hqueue-exit".to_owned()).spawn(watch) {
        tracing::warn!(%error, "cannot start a thread, so the exit of the process may wait for hung jobs");
    }
}

/// A runtime that is shutting down cancels a blocking task at once, which needs none of its threads.
fn is_shutting_down(runtime: &Handle) -> bool {
    matches!(runtime.spawn_blocking(|| ()).now_or_never(), Some(Err(_)))
}
