//! What a subscription tells `status`, `explain`, `attempts`, the metrics and the log.

mod attempt;
mod call;
mod call_log;
mod counters;
mod failure_file;
mod failures;
mod fair_log;
mod reporter;
mod standing;

pub use attempt::{Attempt, AttemptFilter, AttemptOutcome};
pub use call::{Call, CallResult};
pub use call_log::{CallLog, Calls, Event, Mover, What};
pub use failure_file::FailureFile;
pub use reporter::Reporter;
pub use standing::{InFlightCall, Standing};
