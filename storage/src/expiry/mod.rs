//! The guarded clock, which every irreversible step uses instead of the wall clock.
//!
//! A jump of more than [`JUMP_MS`] against the elapsed time is doubted until it has lasted for [`BELIEVED_AFTER_MS`]. Until then
//! there are two candidates for the time: the wall clock, and what it would show without the jump. New data is stamped with the later
//! one, and expires or becomes due by the earlier one, so nothing happens early whichever is right.
//!
//! A wrong clock at startup cannot be told from a long downtime. For the same period, expired data is therefore hidden but kept.
//!
//! A jump forward also means that the data from before it is younger than its timestamps say. The `correction` module accounts for that.
//!
//! A delay needs neither candidate while the process that took it runs, because the elapsed time tells how long it has lasted.
//!
//! The elapsed time includes sleep, so a machine that wakes up sees no jump.

mod correction;
mod elapsed;
#[cfg(test)]
mod sleep_tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;
use tokio::sync::Notify;

pub use self::correction::{Correction, JUMP_MS};
use self::correction::{MAX_CORRECTIONS, Offsets, Periods};
use self::elapsed::Elapsed;
use crate::clock::Clock;

/// A jump is believed when the wall clock has gone on beside the monotonic one for so long. Milliseconds.
pub const BELIEVED_AFTER_MS: i64 = 600_000;

/// A reading of the guarded clock. Times are in milliseconds since 1970 UTC, and are equal unless a jump is doubted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GuardedTime {
    /// Decides what has expired or is due.
    pub earliest_ms: i64,
    /// The start of a new TTL, deduplication window or delay.
    pub latest_ms: i64,
    uptime_ms: i64,
    /// Identifies the period between two jumps to which `latest_ms` belongs.
    pub(crate) period: i64,
    corrections: [Correction; MAX_CORRECTIONS],
    offsets: Offsets,
    /// See [`GuardedClock::hold_expiry`].
    pub(crate) holds_expiry: bool,
}

impl GuardedTime {
    /// A time that is not in doubt.
    #[must_use]
    pub const fn exact(now_ms: i64) -> Self {
        Self {
            earliest_ms: now_ms,
            latest_ms: now_ms,
            uptime_ms: i64::MAX,
            period: 0,
            corrections: [Correction::NONE; MAX_CORRECTIONS],
            offsets: Offsets::NONE,
            holds_expiry: false,
        }
    }

    /// Data with a lower timestamp than the result is older than `age_ms`, even if the clock was behind when it arrived.
    #[must_use]
    pub fn cutoff_ms(&self, age_ms: i64) -> i64 {
        self.lower(self.earliest_ms.saturating_sub(age_ms))
    }

    /// Lowers a cutoff in true time to one that is safe to compare with stored timestamps.
    pub(crate) fn lower(&self, cutoff_ms: i64) -> i64 {
        self.corrections().map(|period| period.lower(cutoff_ms)).fold(cutoff_ms, i64::min)
    }

    /// How long the stored end of a window of this length must be in the past before the window has really ended.
    pub(crate) fn extension_ms(&self, window_ms: i64) -> i64 {
        self.earliest_ms.saturating_sub(window_ms).saturating_sub(self.cutoff_ms(window_ms))
    }

    /// The corrections in effect. One that lies in the future is still doubted, or was taken back while the broker was down.
    pub(crate) fn corrections(&self) -> impl Iterator<Item = &Correction> {
        let known = self.corrections.iter().take_while(|period| period.behind_ms > 0);
        known.filter(|period| period.corrected_at_ms() <= self.earliest_ms.saturating_add(JUMP_MS))
    }

    /// What to add to the end of a delay that was counted in `period`, before it is compared with `earliest_ms`.
    pub(crate) fn shift_ms(&self, period: i64) -> i64 {
        let corrected = || self.corrections().find(|other| other.start_ms == period).map(|other| other.behind_ms);
        self.offsets.shift_ms(period, self.period).or_else(corrected).unwrap_or(0)
    }

    /// What is left of the period after startup in which expired data is kept, or 0.
    #[must_use]
    pub fn grace_ms(&self) -> i64 {
        BELIEVED_AFTER_MS.saturating_sub(self.uptime_ms).max(0)
    }

    /// Whether data that has outlived `ttl_ms` may be deleted. Once the store has run for that long, everything from before its start
    /// has expired whatever the wall clock shows.
    #[must_use]
    pub fn may_delete(&self, ttl_ms: i64) -> bool {
        self.uptime_ms >= ttl_ms.min(BELIEVED_AFTER_MS)
    }
}

/// Tells the time by which messages expire. It learns of jumps only when it is asked: ask it at least every few minutes.
#[derive(Clone, Copy, Debug)]
pub struct ExpiryClock {
    /// The last moment at which the wall clock was believed, by both clocks.
    believed: Moment,
    doubted: Option<Jump>,
}

#[derive(Clone, Copy, Debug)]
struct Moment {
    wall_ms: i64,
    monotonic_ms: i64,
}

#[derive(Clone, Copy, Debug)]
struct Jump {
    by_ms: i64,
    since_monotonic_ms: i64,
}

/// What the clock has to report, once each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockReport {
    /// The wall clock has jumped by so many milliseconds; expiry does not follow it yet.
    Doubted { by_ms: i64 },
    /// It has stayed there long enough; expiry follows it from now on.
    Believed { by_ms: i64 },
    /// It has come back to where it should be; expiry has followed it no time.
    Corrected,
}

impl ExpiryClock {
    /// Believes the wall clock as it is now. Milliseconds.
    #[must_use]
    pub const fn starting(wall_ms: i64, monotonic_ms: i64) -> Self {
        Self { believed: Moment { wall_ms, monotonic_ms }, doubted: None }
    }

    /// The time to expire by, in milliseconds since 1970 UTC, when the clocks show this; and what is to be reported.
    pub fn now(&mut self, wall_ms: i64, monotonic_ms: i64) -> (i64, Option<ClockReport>) {
        let expected_ms = self.expected_ms(monotonic_ms);
        let by_ms = wall_ms.saturating_sub(expected_ms);
        if within(by_ms, JUMP_MS) {
            self.believed = Moment { wall_ms, monotonic_ms };
            return (wall_ms, self.doubted.take().map(|_| ClockReport::Corrected));
        }
        let unless_later = wall_ms.min(expected_ms);
        match self.doubted {
            Some(jump) if within(by_ms.saturating_sub(jump.by_ms), JUMP_MS) => {
                if monotonic_ms.saturating_sub(jump.since_monotonic_ms) < BELIEVED_AFTER_MS {
                    return (unless_later, None);
                }
                *self = Self::starting(wall_ms, monotonic_ms);
                (wall_ms, Some(ClockReport::Believed { by_ms }))
            }
            _ => {
                self.doubted = Some(Jump { by_ms, since_monotonic_ms: monotonic_ms });
                (unless_later, Some(ClockReport::Doubted { by_ms }))
            }
        }
    }

    /// Nobody can correct a wrong clock while the machine sleeps, so that time does not count toward believing a jump.
    const fn extend_doubt(&mut self, slept_ms: i64) {
        if let Some(jump) = &mut self.doubted {
            jump.since_monotonic_ms = jump.since_monotonic_ms.saturating_add(slept_ms);
        }
    }

    /// What the wall clock would show without a doubted jump.
    const fn expected_ms(&self, monotonic_ms: i64) -> i64 {
        self.believed.wall_ms.saturating_add(monotonic_ms.saturating_sub(self.believed.monotonic_ms))
    }
}

/// The same clock for many, with its reports in the log.
#[derive(Debug)]
pub struct SharedExpiryClock {
    state: Mutex<State>,
    jumped: Notify,
    woke: Notify,
    started_monotonic_ms: i64,
}

#[derive(Debug)]
struct State {
    elapsed: Elapsed,
    expiry: ExpiryClock,
    periods: Periods,
}

impl SharedExpiryClock {
    /// Believes the wall clock as it is now.
    #[must_use]
    pub fn starting(clock: &dyn Clock) -> Self {
        let wall_ms = clock.now_ms();
        let monotonic_ms = clock.monotonic_ms();
        let state = State {
            elapsed: Elapsed::starting(wall_ms, monotonic_ms, clock),
            expiry: ExpiryClock::starting(wall_ms, monotonic_ms),
            periods: Periods::starting(wall_ms, monotonic_ms),
        };
        Self { state: Mutex::new(state), jumped: Notify::new(), woke: Notify::new(), started_monotonic_ms: monotonic_ms }
    }

    /// The time by which messages expire. Milliseconds since 1970 UTC.
    pub fn now_ms(&self, clock: &dyn Clock) -> i64 {
        self.read_part(clock, false, |now| now.earliest_ms)
    }

    /// Reads the guarded clock, and logs a jump.
    pub fn read(&self, clock: &dyn Clock) -> GuardedTime {
        self.read_part(clock, false, |now| now)
    }

    /// A reading is large. With this inlined, only the part that `take` uses is copied, and directly to the caller.
    #[inline]
    fn read_part<T>(&self, clock: &dyn Clock, holds_expiry: bool, take: impl FnOnce(GuardedTime) -> T) -> T {
        // Declared first, so that it logs after the lock is released.
        let mut log = LogOnDrop(None);
        let mut state = self.state.lock();
        let State { elapsed, expiry, periods } = &mut *state;
        let wall_ms = clock.now_ms();
        let monotonic_ms = clock.monotonic_ms();
        let slept_ms = elapsed.observe(wall_ms, monotonic_ms, clock);
        if slept_ms > 0 {
            expiry.extend_doubt(slept_ms);
            self.woke.notify_one();
        }
        let elapsed_ms = elapsed.at(monotonic_ms);
        let (earliest_ms, report) = expiry.now(wall_ms, elapsed_ms);
        log.0 = report;
        let latest_ms = wall_ms.max(expiry.expected_ms(elapsed_ms));
        if periods.observe(latest_ms, elapsed_ms) {
            self.jumped.notify_one();
        }
        periods.observe_doubt(latest_ms.saturating_sub(earliest_ms));
        take(GuardedTime {
            earliest_ms,
            latest_ms,
            uptime_ms: monotonic_ms.saturating_sub(self.started_monotonic_ms),
            period: periods.start_ms,
            corrections: periods.corrections,
            offsets: periods.offsets,
            holds_expiry,
        })
    }
}

struct LogOnDrop(Option<ClockReport>);

impl Drop for LogOnDrop {
    #[inline]
    fn drop(&mut self) {
        if let Some(report) = self.0 {
            log_report(report);
        }
    }
}

#[cold]
fn log_report(report: ClockReport) {
    match report {
        ClockReport::Doubted { by_ms } => tracing::warn!(
            by_ms,
            event = "clock_jumped",
            "the wall clock has jumped: expiry ignores the new time until it has been stable for 10 minutes"
        ),
        ClockReport::Believed { by_ms } => {
            tracing::warn!(by_ms, "the wall clock is stable after its jump: expiry now uses the new time");
        }
        ClockReport::Corrected => tracing::info!("the wall clock has returned to the expected time"),
    }
}

/// A store's clock together with its guard.
#[derive(Debug)]
pub struct GuardedClock {
    clock: Arc<dyn Clock>,
    guard: SharedExpiryClock,
    holds_expiry: AtomicBool,
}

impl GuardedClock {
    pub(crate) fn start(clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { guard: SharedExpiryClock::starting(&*clock), clock, holds_expiry: AtomicBool::new(false) })
    }

    pub fn read(&self) -> GuardedTime {
        self.guard.read_part(&*self.clock, self.holds_expiry.load(Relaxed), |now| now)
    }

    /// Reads only [`GuardedTime::latest_ms`].
    pub(crate) fn latest_ms(&self) -> i64 {
        self.guard.read_part(&*self.clock, false, |now| now.latest_ms)
    }

    /// Keeps every stored message from expiring until the store is closed. Call it before a queue is opened.
    pub fn hold_expiry(&self) {
        self.holds_expiry.store(true, Relaxed);
    }

    /// Applies the stored corrections, and returns the list that should be stored now.
    pub fn merge(&self, stored: Vec<Correction>) -> Vec<Correction> {
        self.guard.state.lock().periods.merge(stored)
    }

    /// Waits until a reading has found a jump since the last call. Only one task may wait. This is cancel-safe.
    pub async fn jumped(&self) {
        self.guard.jumped.notified().await;
    }

    /// Waits until a reading has found a sleep since the last call. Only one task may wait. This is cancel-safe.
    pub async fn woke(&self) {
        self.guard.woke.notified().await;
    }

    /// Reads the wall clock without the guard, as ids do.
    pub(crate) fn now_ms(&self) -> i64 {
        self.clock.now_ms()
    }

    pub(crate) fn monotonic_ms(&self) -> i64 {
        self.clock.monotonic_ms()
    }
}

const fn within(difference_ms: i64, limit_ms: i64) -> bool {
    difference_ms.unsigned_abs() <= limit_ms.unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60_000;
    const HOUR: i64 = 60 * MINUTE;
    const NOON: i64 = 1_700_000_000_000;

    #[test]
    fn the_wall_clock_counts_while_it_agrees() {
        let mut clock = ExpiryClock::starting(NOON, 5);
        assert_eq!(clock.now(NOON + 10, 15), (NOON + 10, None));
        // Set back and forward by less than a minute.
        assert_eq!(clock.now(NOON - 40_000, 20), (NOON - 40_000, None));
        assert_eq!(clock.now(NOON + 15_000, 25), (NOON + 15_000, None));
        // A day without a question.
        assert_eq!(clock.now(NOON + 24 * HOUR, 24 * HOUR), (NOON + 24 * HOUR, None));
    }

    #[test]
    fn a_jump_ahead_is_followed_after_ten_minutes() {
        let mut clock = ExpiryClock::starting(NOON, 0);
        let jumped = NOON + 24 * HOUR;
        assert_eq!(clock.now(jumped, 0), (NOON, Some(ClockReport::Doubted { by_ms: 24 * HOUR })));
        for minute in 1..10 {
            assert_eq!(clock.now(jumped + minute * MINUTE, minute * MINUTE), (NOON + minute * MINUTE, None));
        }
        let believed = Some(ClockReport::Believed { by_ms: 24 * HOUR });
        assert_eq!(clock.now(jumped + 10 * MINUTE, 10 * MINUTE), (jumped + 10 * MINUTE, believed));
        assert_eq!(clock.now(jumped + 11 * MINUTE, 11 * MINUTE), (jumped + 11 * MINUTE, None));
    }

    #[test]
    fn a_jump_that_is_corrected_leaves_no_trace() {
        let mut clock = ExpiryClock::starting(NOON, 0);
        clock.now(NOON + 24 * HOUR, 0);
        assert_eq!(clock.now(NOON + MINUTE, MINUTE), (NOON + MINUTE, Some(ClockReport::Corrected)));
        // The next one is doubted for ten minutes of its own.
        assert_eq!(clock.now(NOON + 24 * HOUR, 9 * MINUTE).0, NOON + 9 * MINUTE);
        assert_eq!(clock.now(NOON + 24 * HOUR + 10 * MINUTE, 18 * MINUTE).0, NOON + 18 * MINUTE);
    }

    #[test]
    fn another_jump_is_doubted_anew() {
        let mut clock = ExpiryClock::starting(NOON, 0);
        clock.now(NOON + HOUR, 0);
        let (now, report) = clock.now(NOON + 3 * HOUR, 9 * MINUTE);
        assert_eq!((now, report), (NOON + 9 * MINUTE, Some(ClockReport::Doubted { by_ms: 3 * HOUR - 9 * MINUTE })));
        assert_eq!(clock.now(NOON + 3 * HOUR + 9 * MINUTE, 18 * MINUTE), (NOON + 18 * MINUTE, None));
    }

    #[test]
    fn behind_a_step_back_the_earlier_time_counts() {
        let mut clock = ExpiryClock::starting(NOON, 0);
        assert_eq!(clock.now(NOON - HOUR, 0), (NOON - HOUR, Some(ClockReport::Doubted { by_ms: -HOUR })));
        assert_eq!(clock.now(NOON - HOUR + MINUTE, MINUTE), (NOON - HOUR + MINUTE, None));
    }

    #[test]
    fn extreme_times_saturate() {
        let mut clock = ExpiryClock::starting(i64::MIN, 0);
        assert_eq!(clock.now(i64::MAX, i64::MAX).0, -1);
        let mut clock = ExpiryClock::starting(i64::MAX, 0);
        assert_eq!(clock.now(i64::MIN, i64::MAX).0, i64::MIN);
    }
}
