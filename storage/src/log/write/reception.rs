//! Admits the batches of one call to the intake.

use hqueue_protocol::stored::PutReservation;

use super::answer::Answer;
use super::intake::{Intake, Tagged, WaitingPart};
use crate::log::format::compressed::ORIGINAL_BYTES;
use crate::log::state::LogState;
use crate::store::{IdRuns, RoundPart, StoreError};

/// A batch of this size compresses well by itself, so it need not wait for the rest of its group.
const COMPRESS_ALONE_BYTES: usize = 32 << 10;

/// The intake while it is locked. All batches share one reading of each clock.
#[derive(Debug)]
pub(crate) struct Reception<'a> {
    log: &'a LogState,
    intake: &'a mut Intake,
    now_ms: i64,
    /// The start of the deduplication window, once a batch has needed it.
    window_start_ms: Option<i64>,
    /// A partition whose last id is far ahead of the clock, and by how many milliseconds.
    pub(super) clock_behind: Option<(i16, i64)>,
}

impl<'a> Reception<'a> {
    pub(super) fn new(log: &'a LogState, intake: &'a mut Intake) -> Self {
        // Read under the lock, so that times and ids rise together.
        let now_ms = log.shared.clock.now_ms();
        Self { log, intake, now_ms, window_start_ms: None, clock_behind: None }
    }

    /// Gives a batch its ids and queues it. `answer` is called with those ids, unless the batch is rejected.
    pub(crate) fn take(
        &mut self,
        part: RoundPart,
        answer: impl FnOnce(IdRuns, Option<PutReservation>) -> Answer,
    ) -> Result<(), StoreError> {
        let RoundPart { partition, mut batch, tag } = part;
        let log = self.log;
        self.check_open(partition)?;
        if batch.count() == 0 {
            answer(IdRuns::default(), None).send(Ok(()));
            return Ok(());
        }
        self.check_room(batch.byte_len())?;
        if let Some(behind_ms) = self.intake.clock_behind(partition, self.now_ms, || log.shared.clock.monotonic_ms()) {
            self.clock_behind = Some((partition, behind_ms));
        }
        let topics = batch.take_topics();
        let reservation = batch.reservation.take();
        let Some((slice, ids)) = self.intake.seal(partition, batch, self.now_ms) else {
            let reason = format!("partition {partition} has no ids left: its last id has the maximum timestamp");
            return Err(StoreError::Io { what: "append to", path: log.dir.clone(), reason });
        };
        let tagged = tag.map(|tag| {
            let window_start_ms = *self.window_start_ms.get_or_insert_with(|| log.shared.clock.latest_ms());
            Box::new(Tagged { tag, receipt: tag.receipt(partition, slice.first, slice.count, window_start_ms) })
        });
        let is_large = (COMPRESS_ALONE_BYTES..=*ORIGINAL_BYTES.end()).contains(&slice.bytes.len());
        let compressor = if is_large { log.compressor() } else { None };
        let compressing = compressor.map(|compressor| compressor.start([slice.bytes.clone()].into()));
        self.intake.add(WaitingPart { partition, slice, topics, answer: answer(ids, reservation), tagged, compressing });
        Ok(())
    }

    fn check_open(&self, partition: i16) -> Result<(), StoreError> {
        let partitions = self.log.spec.partitions();
        if self.intake.is_closed {
            return Err(StoreError::Closed);
        } else if !(0..partitions).contains(&partition) {
            return Err(StoreError::NoSuchPartition { partition, partitions });
        }
        self.log.health.check()
    }

    fn check_room(&self, bytes: usize) -> Result<(), StoreError> {
        let waiting_bytes = self.intake.unanswered.bytes();
        let limit = self.log.shared.options.waiting_bytes;
        if waiting_bytes > 0 && waiting_bytes.saturating_add(bytes) > limit {
            return Err(StoreError::Busy { waiting_bytes: waiting_bytes as u64, limit_bytes: limit as u64 });
        }
        Ok(())
    }
}
