//! Learns what has happened to messages outside the calls that this state machine has made.
//!
//! The stored progress is about a second old. After a crash or a handover, workers may have finished later messages, and may still be
//! running others. The same holds for a job that was released because its partition seemed to be leaving. Delivery then takes these steps:
//!
//! 1. It sends nothing until workers have had a grace period to report (`hold.rs`).
//! 2. It applies the results of all workers together, in the order of their ids (`results.rs`).
//! 3. It makes a call of each running job, and of each job that the checkpoint lists for an absent worker (`job.rs`).
//! 4. It stores the outcome with a new epoch, which makes the old results void ([`Epoch`](crate::Epoch)), and sends again.
//!
//! Steps 2 and 3 are *claims*, as are the results that a former owner has stored. A claim finds its messages by the same reads, whoever
//! makes it (`claim.rs`, `search.rs`). A result that is applied wrongly loses a job, so every doubt ends in a repeat.

mod carried;
mod claim;
mod finished;
mod hold;
mod job;
mod lineages;
mod listing;
mod predecessors;
mod redriven;
mod results;
mod search;
mod skipped;

pub use claim::{ClaimEvent, OpenClaim, TakeoverClaim};
pub use finished::{Applied, End, Finished, IdRun, Proof, ReportedLetter};
pub use hold::{Hold, HoldEvent, JOB_GRACE, Recovery};
pub use listing::Jobs;
pub use search::{Found, Scope};

#[cfg(test)]
pub mod planted {
    use std::cell::Cell;

    /// A fault that the model has to find.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Fault {
        SkipsGrace,
        TakesErrorAsFinal,
        AcceptsStaleResults,
    }

    thread_local! {
        pub static FAULT: Cell<Option<Fault>> = const { Cell::new(None) };
    }
}
