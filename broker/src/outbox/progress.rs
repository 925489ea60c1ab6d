//! What one step of a queue leaves for the next, and which rows that one reads.
//!
//! Usually a batch has both delayed and undelayed rows. Once a delayed row cannot be stored, the delayed rows are *parked*: the two
//! kinds take turns, each from its own position, until no delayed row is left.

use std::time::Duration;

use hqueue_postgres::outbox::{Claim, Selection};
use hqueue_protocol::backoff::Backoff;
use tokio::time::Instant;

use crate::refusal::Refusal;
use crate::wire::to_i64;

pub const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
const FIRST_BATCH_ROWS: i64 = 256;
const MAX_BATCH_ROWS: i64 = 8192;

#[derive(Debug)]
pub struct Progress {
    /// A batch that is not known to be stored.
    pub claim: Option<Claim>,
    /// The position in all rows or, while the delayed ones are parked, in the undelayed ones.
    main: Cursor,
    parked: Option<Parked>,
}

#[derive(Debug)]
struct Cursor {
    /// The queue has no such row up to this id, and only an administrator's change can give it one.
    after: i64,
    max_rows: i64,
}

#[derive(Debug)]
struct Parked {
    cursor: Cursor,
    /// Whether the current step is for the delayed rows.
    has_turn: bool,
    /// Why their last turn failed.
    cause: Option<Refusal>,
    failures: u32,
    min_pause: Duration,
    due: Instant,
}

impl Progress {
    pub const fn new(after: i64, claim: Option<Claim>) -> Self {
        Self { claim, main: Cursor { after, max_rows: FIRST_BATCH_ROWS }, parked: None }
    }

    /// The queue has no row up to this id.
    pub fn after(&self) -> i64 {
        self.parked.as_ref().map_or(self.main.after, |parked| parked.cursor.after.min(self.main.after))
    }

    /// Makes the next steps read all rows above this id.
    pub fn rewind(&mut self, after: i64) {
        self.rewind_undelayed(after);
        if let Some(parked) = &mut self.parked {
            parked.cursor.after = parked.cursor.after.min(after);
        }
    }

    pub fn rewind_undelayed(&mut self, after: i64) {
        self.main.after = self.main.after.min(after);
    }

    /// Decides which rows a step without a claim reads.
    pub fn begin_turn(&mut self) -> Selection {
        if let Some(parked) = &mut self.parked {
            parked.has_turn = !parked.has_turn && parked.due <= Instant::now();
        }
        let is_delayed = self.parked.as_ref().map(|parked| parked.has_turn);
        let Cursor { after, max_rows } = *self.cursor();
        Selection { after, is_delayed, max_rows }
    }

    /// Notes the turn's number of rows, and the id up to which there are none.
    pub fn have_read(&mut self, after: i64, rows: usize) {
        let cursor = self.cursor();
        cursor.after = after;
        if rows > 0 {
            cursor.max_rows = to_i64(2 * rows).max(FIRST_BATCH_ROWS).min(2 * cursor.max_rows).min(MAX_BATCH_ROWS);
        } else {
            self.parked.take_if(|parked| parked.has_turn);
        }
    }

    /// Makes the next batch of these rows smaller.
    pub fn limit(&mut self, rows: usize) {
        self.cursor().max_rows = to_i64(rows);
    }

    /// Lets the undelayed rows pass the delayed ones, of which only the first is tried again after a pause.
    pub fn park(&mut self, cause: Refusal) {
        let parked = self.parked.get_or_insert_with(|| Parked {
            cursor: Cursor { after: self.main.after, max_rows: 1 },
            has_turn: false,
            cause: None,
            failures: 0,
            min_pause: Duration::ZERO,
            due: Instant::now(),
        });
        parked.cursor.max_rows = 1;
        parked.cause = Some(cause);
        parked.failures = parked.failures.saturating_add(1);
        parked.due = Instant::now() + BACKOFF.delay(parked.failures).max(parked.min_pause);
    }

    /// Sets the shortest pause after a failed turn of the parked rows.
    pub const fn set_min_pause(&mut self, pause: Duration) {
        if let Some(parked) = &mut self.parked {
            parked.min_pause = pause;
        }
    }

    /// Notes that a batch has ended without a reason to park.
    pub fn have_stored(&mut self) {
        if let Some(parked) = self.parked.as_mut().filter(|parked| parked.has_turn) {
            parked.cause = None;
            parked.failures = 0;
        }
    }

    pub fn parking_cause(&self) -> Option<&Refusal> {
        self.parked.as_ref()?.cause.as_ref()
    }

    /// When the parked rows have their next turn.
    pub fn parked_until(&self) -> Option<Instant> {
        self.parked.as_ref().map(|parked| parked.due)
    }

    fn cursor(&mut self) -> &mut Cursor {
        match &mut self.parked {
            Some(parked) if parked.has_turn => &mut parked.cursor,
            _ => &mut self.main,
        }
    }
}
