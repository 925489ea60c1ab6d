//! Everything that changes an open log.
//!
//! The `committer` gathers appends in the `intake` and hands each group to the `pipeline`, which removes duplicates, asks `retention`
//! for room and calls the `writer`.

pub(super) mod committer;
pub(super) mod indexing;
pub(super) mod intake;
mod pipeline;
pub(super) mod receipts;
mod retention;
mod screen;
mod writer;
