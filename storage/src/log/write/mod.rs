//! Everything that changes an open log.
//!
//! The `reception` admits appends to the `intake`. The `committer` hands each group to the `pipeline`, which removes duplicates, asks
//! `retention` for room and calls the `writer`.
//!
//! A group shares one sync. With `Async` durability it is acknowledged once it is written, and a lone small put is written by the
//! thread that read it. After a failed write, the log is reopened through recovery.
//!
//! In a compressed queue, `shared::compressor` starts on a large put as soon as it has its ids, while the previous group is being
//! synced. Small puts are compressed together once their group is formed. All accounting uses the original length, and the
//! checksum covers the stored bytes, so recovery decompresses nothing.

pub(super) mod answer;
pub(super) mod committer;
pub(super) mod indexing;
pub(super) mod intake;
mod pipeline;
pub(super) mod receipts;
mod reception;
mod retention;
mod screen;
mod writer;
