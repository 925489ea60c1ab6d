//! Releases delayed messages when they are due.
//!
//! A partition with pending puts has one task, its `Releaser`, which sleeps until the earliest is due. That task also runs the
//! partition's puts and cancellations, so a cancellation and a release never overlap.
//!
//! A named put stays in its partition when partitions are added. A request for a name therefore visits the name's partition under each
//! earlier count first, and the current one last. It carries the count that it used: the owner waits until it knows that count, and the
//! releaser refuses a lower one. So once a request has found nothing in a partition, no slower request can store the name there.

mod context;
mod history;
mod listing;
mod mailbox;
mod put_group;
mod releaser;
mod scheduler;
mod search;
mod shared_reads;
#[cfg(test)]
mod tests;

pub use mailbox::{Listed, NameAction};
pub use put_group::{PutGroup, PutReply};
pub use releaser::partitions_added;
pub use scheduler::Scheduler;
