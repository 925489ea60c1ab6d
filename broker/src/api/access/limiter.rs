//! Counts events per key in fixed windows, with bounded memory and no timer.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const WINDOW: Duration = Duration::from_secs(10);
const MAX_EVENTS: u32 = 10;
/// Further keys are over the limit until the window ends.
const MAX_KEYS: usize = 256;

#[derive(Debug)]
pub(super) struct Limiter<K> {
    window: Mutex<Option<(Instant, HashMap<K, u32>)>>,
}

impl<K> Default for Limiter<K> {
    fn default() -> Self {
        Self { window: Mutex::default() }
    }
}

impl<K: Eq + Hash> Limiter<K> {
    /// Counts an event, and returns whether it is within the limit.
    pub(super) fn admit(&self, key: K, now: Instant) -> bool {
        let mut window = self.window.lock();
        window.take_if(|(end, _)| *end <= now);
        let (_, counts) = window.get_or_insert_with(|| (now + WINDOW, HashMap::new()));
        if counts.len() >= MAX_KEYS && !counts.contains_key(&key) {
            return false;
        }
        let count = counts.entry(key).or_default();
        *count = count.saturating_add(1);
        *count <= MAX_EVENTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_and_keys_are_limited_per_window() {
        let (limiter, now) = (Limiter::default(), Instant::now());
        assert_eq!((0..100).filter(|_| limiter.admit(0, now)).count(), 10);
        assert_eq!((1..1000).filter(|key| limiter.admit(*key, now)).count(), MAX_KEYS - 1);
        assert!(limiter.admit(0, now + WINDOW) && limiter.admit(999, now + WINDOW));
    }
}
