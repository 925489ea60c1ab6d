//! Balancing by load: each broker reports its traffic, and the balancer moves partitions off those that stay overloaded.

mod relief;
mod report;
#[cfg(test)]
mod tests;

pub(super) use relief::{Relief, Reports};
pub use report::{Traffic, report_load};

/// The fixed cost of a message, in bytes.
const MESSAGE_WEIGHT: u64 = 1024;

pub(super) const fn weight(messages: u64, bytes: u64) -> u64 {
    messages * MESSAGE_WEIGHT + bytes
}
