//! Owns a partition's record: creates it with the first write that is due, and drops it when it is no longer needed.

use super::keys::Token;
use super::state::{Record, RecordWrite};
use super::writing::{self, Extent, HeadContext, Occasion, WriteRule};
use crate::ids::Mark;
use crate::lanes::Lanes;

#[derive(Debug)]
pub struct Recorder {
    record: Option<Box<Record>>,
    rule: WriteRule,
    /// Chooses the token of each new record.
    random: fastrand::Rng,
}

impl Recorder {
    pub fn new(random: fastrand::Rng) -> Self {
        Self { record: None, rule: WriteRule::default(), random }
    }

    #[inline]
    pub fn record(&self) -> Option<&Record> {
        self.record.as_deref()
    }

    #[inline]
    pub fn record_mut(&mut self) -> Option<&mut Record> {
        self.record.as_deref_mut()
    }

    /// Continues with a record that was found in the store.
    pub fn open(&mut self, record: Record) {
        self.record = Some(Box::new(record));
    }

    /// Returns the write that the occasion calls for. `number_at` gives the running number of the message after a point.
    pub fn begin_write(
        &mut self,
        occasion: Occasion,
        lanes: &mut Lanes,
        extent: Extent,
        context: HeadContext<'_>,
        number_at: impl FnOnce(Mark) -> Option<u64>,
    ) -> Option<RecordWrite> {
        let target = self.rule.due(occasion, lanes, self.record.as_deref(), extent)?;
        let record = self.record.get_or_insert_with(|| Box::new(Record::new(self.random.u64(..), extent.checkpoint)));
        writing::begin_write(record, lanes, target, context, number_at)
    }

    /// Returns false if the write belonged to a record that has since been dropped.
    pub fn end_write(&mut self, token: Token, is_stored: bool, lanes: &mut Lanes) -> bool {
        let Some(record) = self.record_mut().filter(|record| record.token() == token) else { return false };
        record.drop_at = (!is_stored).then_some(0);
        if is_stored {
            writing::confirm(record, lanes);
        } else if !record.is_stored() {
            // No checkpoint names it, so it would only keep finished lanes in memory. Any other write is repeated until it succeeds.
            self.forget(lanes);
        }
        true
    }

    /// Continues without the record, whose rows are then garbage. Memory must have every unfinished message.
    pub fn forget(&mut self, lanes: &mut Lanes) {
        self.record = None;
        lanes.end_overflow();
        lanes.adjust_where(
            |_| true,
            |lane| {
                lane.stored = None;
                lane.is_resolved = true;
                lane.is_in_write = false;
                lane.is_linked = false;
                lane.backlog.forget_pieces();
            },
        );
    }

    /// Starts over after the lanes were emptied, as by a seek.
    pub fn restart(&mut self) {
        self.record = None;
        self.rule = WriteRule::default();
    }
}
