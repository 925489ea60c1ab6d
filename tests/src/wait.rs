//! Waiting for a condition, with a deadline.

use std::panic::Location;
use std::time::{Duration, Instant};

/// Longer than anything takes that a test waits for, on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(30);

const MIN_PAUSE: Duration = Duration::from_millis(5);
/// The longest pause after a cheap look.
const USUAL_PAUSE: Duration = Duration::from_millis(50);
/// The longest pause after any look. It is short enough to see a state that lasts for a second.
const MAX_PAUSE: Duration = Duration::from_millis(300);

/// Waits until `condition` holds.
///
/// # Panics
/// When it does not hold within `limit`.
#[track_caller]
pub fn wait(what: &str, limit: Duration, mut condition: impl FnMut() -> bool) {
    wait_for(what, limit, || condition().then_some(()));
}

/// Waits until `look` finds something, and returns it.
///
/// # Panics
/// When it finds nothing within `limit`.
#[track_caller]
pub fn wait_for<T>(what: &str, limit: Duration, mut look: impl FnMut() -> Option<T>) -> T {
    let caller = Location::caller();
    let started = Instant::now();
    loop {
        let look_started = Instant::now();
        if let Some(found) = look() {
            return found;
        }
        assert!(started.elapsed() < limit, "{caller}: not within {limit:?}: {what}");
        std::thread::sleep(pause(started.elapsed(), look_started.elapsed()));
    }
}

/// Many looks start a process. So that waiting tests leave the CPU to others, a long wait spends about a sixth of its time looking.
/// A pause adds at most a tenth to the time waited.
fn pause(waited: Duration, look: Duration) -> Duration {
    (waited / 10).clamp(MIN_PAUSE, (look * 5).clamp(USUAL_PAUSE, MAX_PAUSE))
}
