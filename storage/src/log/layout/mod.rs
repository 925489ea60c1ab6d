//! The files of a data directory: where they are, which of them should exist, and how to find the blocks in a segment.
//!
//! `downgrade` locks the first release out before an idempotency key or a delayed put is stored. If that release may already have
//! truncated a queue, the keys of the removed segments and of the delayed puts are discarded.

pub(super) mod downgrade;
pub(super) mod ending;
pub(super) mod folder;
pub(super) mod manifest;
pub(super) mod scan;
pub(super) mod segment;
pub(super) mod segments;
pub(super) mod table_kind;
