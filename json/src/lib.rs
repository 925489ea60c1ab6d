//! The JSON that `hqueue --format json` prints and the HTTP API exchanges, converted from and to the Thrift structs.
//!
//! Users' programs read this JSON, so renaming or removing a field breaks them. Doc comments become the descriptions in `openapi.json`.

mod attempt;
mod cluster;
pub mod definition;
mod explanation;
mod job;
mod job_change;
mod job_page;
mod job_status;
mod message;
mod new_message;
mod obstacles;
mod options;
mod patch;
mod problem;
mod queue;
mod ranges;
mod selector;
mod source_text;
mod subscriber;
mod task;
mod text;
mod workload;

pub use self::attempt::*;
pub use self::cluster::*;
pub use self::explanation::*;
pub use self::job::{CancelledJobs, Jobs, SkippedJobs};
pub use self::job_change::{ChangedJobs, JobChange};
pub use self::job_page::JobPage;
pub use self::job_status::JobStatus;
pub use self::message::*;
pub use self::new_message::*;
pub use self::queue::*;
pub use self::ranges::partitions as partition_ranges;
pub use self::selector::JobSelector;
pub use self::source_text::source_text;
pub use self::subscriber::*;
pub use self::text::{escaped, rfc3339};

/// A Thrift struct with no field set. The generated `Default` sets them all.
#[cfg(test)]
fn unset<T: thrift::protocol::TSerializable>() -> T {
    T::read_from_in_protocol(&mut thrift::protocol::TBinaryInputProtocol::new(&[0_u8][..], true)).unwrap()
}
