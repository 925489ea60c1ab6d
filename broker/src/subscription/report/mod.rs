//! What a subscription tells `status`, `explain`, the metrics and the log.

mod call_log;
mod counters;
mod reporter;
mod standing;

pub use call_log::{Call, CallLog, CallResult, Calls, Event, Mover, What};
pub use reporter::Reporter;
pub use standing::{InFlightCall, Standing};
