//! Stores jobs that have no name, so that a retry never stores one twice.
//!
//! An ordinary job goes into a *numbered* batch, which costs the broker no memory per job. A batch cannot carry a delay or an idempotency
//! key, so such a job is a request of its own, *tagged* with the caller's idempotency key or an invented one.
//!
//! Unlike with a [`Producer`](crate::Producer), the callers make the retries. Each has its own deadline, and nothing is repeated once they
//! have all given up.

mod batch;
mod lanes;
pub(super) mod numbered;
mod partitions;
pub(super) mod tagged;

use self::batch::Numberings;
use self::lanes::Lanes;
use self::partitions::Partitions;

/// What all enqueues to a queue share.
#[derive(Debug, Default)]
pub(super) struct Shared {
    partitions: Partitions,
    numberings: Numberings,
    lanes: Lanes,
}
