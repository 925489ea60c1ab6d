//! Time as the stores see it; tests bring their own.

use std::fmt::Debug;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// A wall clock, which may jump, beside a monotonic one, which does not.
pub trait Clock: Debug + Send + Sync + 'static {
    /// Milliseconds since 1970 UTC by the wall clock.
    fn now_ms(&self) -> i64;
    /// Milliseconds since some fixed moment; never steps back.
    fn monotonic_ms(&self) -> i64;
    /// The total time for which the machine has been suspended, which the monotonic clock does not count. This call may be slow.
    fn suspended_ms(&self) -> i64 {
        0
    }
}

/// The machine's clocks.
#[derive(Debug)]
pub struct SystemClock {
    started: Instant,
    started_since_boot: Option<Duration>,
}

impl Default for SystemClock {
    fn default() -> Self {
        Self { started: Instant::now(), started_since_boot: since_boot() }
    }
}

impl Clock for SystemClock {
    fn now_ms(&self) -> i64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    }

    fn monotonic_ms(&self) -> i64 {
        i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX)
    }

    fn suspended_ms(&self) -> i64 {
        let Some((now, started)) = since_boot().zip(self.started_since_boot) else { return 0 };
        i64::try_from(now.saturating_sub(started).saturating_sub(self.started.elapsed()).as_millis()).unwrap_or(i64::MAX)
    }
}

/// The time since the machine started, including suspension. `Instant` uses `CLOCK_UPTIME_RAW` on macOS, which leaves that out.
#[cfg(target_os = "macos")]
fn since_boot() -> Option<Duration> {
    rustix::time::clock_gettime(rustix::time::ClockId::Monotonic).try_into().ok()
}

/// The time since the machine started, including suspension, or `None` on a system without Linux's `/proc`.
#[cfg(not(target_os = "macos"))]
fn since_boot() -> Option<Duration> {
    let uptime = std::fs::read_to_string("/proc/uptime").ok()?;
    Duration::try_from_secs_f64(uptime.split(' ').next()?.parse().ok()?).ok()
}
