//! The scheduling state of another process's threads, from `/proc`.

use std::fs;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::command::signal;
use crate::wait::{PATIENCE, wait};

/// The name and state letter of each thread. Empty if the process is gone.
fn states(pid: u32) -> Vec<(String, char)> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let parse = |stat: String| {
        let (name, rest) = stat.split_once('(')?.1.rsplit_once(") ")?;
        Some((name.to_owned(), rest.chars().next()?))
    };
    threads.filter_map(|thread| parse(fs::read_to_string(thread.path().join("stat")).ok()?)).collect()
}

/// Sends SIGSTOP and waits for it to take effect. Until one thread has handled the signal, the others keep running.
#[track_caller]
pub(crate) fn freeze(pid: u32) {
    signal(pid, Signal::STOP);
    wait("every thread has stopped", PATIENCE, || states(pid).iter().all(|(_, state)| matches!(state, 'T' | 'Z' | 'X')));
}

/// Gives a named thread time to finish the work that it has been woken for. A thread that is always busy is not an error.
pub(crate) fn let_finish(pid: u32, thread: &str) {
    let deadline = Instant::now() + Duration::from_secs(5);
    while Instant::now() < deadline && states(pid).iter().any(|(name, state)| name == thread && matches!(state, 'R' | 'D')) {
        std::thread::sleep(Duration::from_millis(1));
    }
}
