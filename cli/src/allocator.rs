//! Keeps glibc's allocator from defeating the memory limit.
//!
//! glibc gives each thread its own arena, and every arena retains freed message buffers. With many cores that adds up to more than the
//! headroom of a small limit. Without `unsafe`, the number of arenas can only be set through the environment at process start.

use std::env;
use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::stderr::warn;

const VARIABLE: &str = "MALLOC_ARENA_MAX";
const LIMIT_PER_ARENA: usize = 128 << 20;
/// Roughly how many threads allocate besides the runtime's workers.
const OTHER_THREADS: usize = 12;
/// Up to this limit, large buffers go back to the system when they are freed, at the cost of page faults.
const SMALL_LIMIT: usize = 256 << 20;
const LARGE_BUFFERS: [(&str, &str); 2] = [("MALLOC_MMAP_THRESHOLD_", "1048576"), ("MALLOC_TRIM_THRESHOLD_", "2097152")];

/// Replaces this process with itself, keeping the pid, if it needs fewer arenas and the operator has not chosen a number.
/// Call it before anything is opened or logged.
pub(crate) fn fit_to(memory_limit: usize) {
    let arenas = (memory_limit / LIMIT_PER_ARENA).max(2);
    let threads = tokio::runtime::Handle::current().metrics().num_workers() + OTHER_THREADS;
    if !cfg!(all(target_os = "linux", target_env = "gnu")) || arenas >= threads || env::var_os(VARIABLE).is_some() {
        return;
    }
    let thresholds = LARGE_BUFFERS.into_iter().filter(|(name, _)| memory_limit <= SMALL_LIMIT && env::var_os(name).is_none());
    let mut args = env::args_os();
    let error = match env::current_exe() {
        Ok(program) => Command::new(program)
            .arg0(args.next().unwrap_or_default())
            .args(args)
            .envs(thresholds)
            .env(VARIABLE, arenas.to_string())
            .exec(),
        Err(error) => error,
    };
    warn(format_args!("set {VARIABLE}={arenas} to stay within the memory limit; it could not be set automatically: {error}"));
}
