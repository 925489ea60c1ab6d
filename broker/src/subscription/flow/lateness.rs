//! Decides which calls take clearly longer than usual.
//!
//! Under `auto`, such a call need not count against the limit. Otherwise a few keys that hang would take every connection
//! (`keys_that_hang_or_are_slow_do_not_stop_a_server`).

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::call::Measured;

/// A call is late after this many times the usual time, which ordinary variation does not reach.
const USUAL_TIMES: u32 = 4;
/// A batch is not late before this, so that a pause for garbage collection starts no further calls.
pub const MIN_PATIENCE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug)]
pub struct Late {
    /// When the call last made progress.
    pub since: Instant,
    pub is_unproven: bool,
}

#[derive(Debug)]
pub struct Lateness {
    min_patience: Duration,
    /// The time of a successful request. It rises slowly, so that one slow customer does not hide the next one that hangs.
    usual_time: Option<Duration>,
    late: BTreeMap<u64, Late>,
    next_id: u64,
}

impl Lateness {
    /// The consumer may be slow for every call, so none is late until one has succeeded.
    pub const fn after_first_success() -> Self {
        Self { min_patience: MIN_PATIENCE, usual_time: None, late: BTreeMap::new(), next_id: 0 }
    }

    pub fn from_first_call() -> Self {
        Self { usual_time: Some(Duration::ZERO), ..Self::after_first_success() }
    }

    pub const fn set_min_patience(&mut self, min_patience: Duration) {
        self.min_patience = min_patience;
    }

    /// The time without progress after which a call is late.
    pub fn patience(&self) -> Duration {
        self.usual_time.map_or(Duration::MAX, |usual| self.min_patience.max(usual * USUAL_TIMES))
    }

    /// A shorter patience: at most the usual time plus half of it, or plus `margin` if that is more.
    pub fn short_patience(&self, margin: Duration) -> Duration {
        let most = self.usual_time.map_or(Duration::MAX, |usual| usual + margin.max(usual / 2));
        self.patience().min(most).max(self.min_patience)
    }

    pub fn count(&self) -> u32 {
        u32::try_from(self.late.len()).unwrap_or(u32::MAX)
    }

    pub fn iter(&self) -> impl Iterator<Item = Late> {
        self.late.values().copied()
    }

    pub fn get(&self, call: &Measured) -> Option<Late> {
        self.late.get(&call.late?).copied()
    }

    /// Returns true if the call has just become late.
    pub fn check(&mut self, call: &mut Measured) -> bool {
        self.check_with(call, self.patience())
    }

    /// The same with another patience.
    pub fn check_with(&mut self, call: &mut Measured, patience: Duration) -> bool {
        if call.late.is_some() || call.progressed.elapsed() < patience {
            return false;
        }
        self.next_id += 1;
        call.late = Some(self.next_id);
        self.late.insert(self.next_id, Late { since: call.progressed, is_unproven: call.is_unproven });
        true
    }

    /// A request has succeeded after this `time`.
    pub fn on_success(&mut self, time: Duration) {
        let ceiling = self.usual_time.map_or(Duration::MAX, |usual| self.min_patience.max(usual * 2));
        self.usual_time = Some(ceiling.min(time));
    }

    pub fn end(&mut self, call: &Measured) {
        if let Some(id) = call.late {
            self.late.remove(&id);
        }
    }
}
