//! Which key leads the next call.
//!
//! Messages are sent oldest first, except that a key with a much smaller backlog overtakes one with a large backlog. The oldest
//! message still gets a fixed share of the calls, so no key starves.

use super::run::Run;

/// A key with this many unfinished messages has a large backlog.
pub const LARGE_BACKLOG: u64 = 8;
/// The most calls in a row that overtake the oldest message.
const MAX_OVERTAKES: u8 = 7;

/// The run that leads a call.
#[derive(Clone, Copy, Debug)]
pub struct Head<'a> {
    pub index: usize,
    pub run: &'a Run,
    /// It goes before an older key with a larger backlog.
    pub overtakes: bool,
}

impl<'a> Head<'a> {
    pub const fn new((index, run): (usize, &'a Run)) -> Self {
        Self { index, run, overtakes: false }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Turns {
    overtakes: u8,
}

impl Turns {
    /// Chooses among the runs that could be sent, which come oldest first.
    pub fn choose<'a>(self, mut due: impl Iterator<Item = (usize, &'a Run)>) -> Option<Head<'a>> {
        let oldest = Head::new(due.next()?);
        if oldest.run.backlog < LARGE_BACKLOG || self.overtakes >= MAX_OVERTAKES {
            return Some(oldest);
        }
        let smallest = due.min_by_key(|(_, run)| run.backlog).filter(|(_, run)| is_much_smaller(run.backlog, oldest.run.backlog));
        Some(smallest.map_or(oldest, |(index, run)| Head { index, run, overtakes: true }))
    }

    pub const fn on_call(&mut self, overtakes: bool) {
        self.overtakes = if overtakes { self.overtakes + 1 } else { 0 };
    }
}

/// Keys with similar backlogs stay in their order, because then they share their reads.
pub const fn is_much_smaller(backlog: u64, other: u64) -> bool {
    other >= LARGE_BACKLOG && backlog <= other / 4
}
