//! Delayed messages: puts that are durable now and enter their partition when they are due.
//!
//! Each store provides a [`DelayTable`], an ordered map with atomic writes. A [`Schedule`] keeps one partition's puts in that table
//! and releases each of them once. It has no task or clock of its own, and its memory does not depend on the number of puts.
//!
//! A put can have a [`PutName`], which at most one pending put has. With a [`Recurrence`] it is what users call a schedule.

mod declarations;
mod entry;
mod expression;
mod fronts;
mod handle;
mod idempotency;
mod intake;
mod last_run;
mod moves;
mod name;
mod name_rule;
mod origins;
mod put;
mod rebuild;
mod recurrence;
mod release_order;
mod renewal;
mod review;
mod rows;
mod schedule;
mod stamp;
mod suspension;
mod table;
mod upcoming;
mod waiting;
mod zones;

pub use declarations::{Declarations, DeclaredSchedule, WorkerCode};
pub use entry::DelayedPut;
pub use expression::LongStep;
pub use handle::{Handle, InvalidHandle};
pub use idempotency::PutKey;
pub use last_run::LastRun;
pub use name::PutName;
pub use name_rule::{NameConflict, NameOutcome, NameRequest, NameUse};
pub use put::{Cancellation, MAX_PUT_BYTES, NewPut, PutChain, Rejection, Scheduled};
pub(crate) use rebuild::entry_of_body;
pub use recurrence::{BadRecurrence, Recurrence, Start};
pub use rows::Totals;
pub(crate) use rows::{BODY, DUE, HASHED_ROWS, KEY_ROWS, REBUILD_KEY, STATE_KEY, State};
pub use schedule::{GROUP_BYTES, GROUP_PUTS, Schedule};
pub use stamp::HEADER;
pub use suspension::SuspensionEvent;
pub use table::{Change, DelayTable, Row, Value};
pub(crate) use waiting::WaitingTable;
