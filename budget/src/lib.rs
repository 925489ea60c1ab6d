//! Memory budgets. A broker creates one for each use of memory, and hands them to its Thrift server and its store.

mod budget;
mod shared;
mod tenant;
#[cfg(test)]
mod tests;

pub use self::budget::{Budget, Reservation, Share, Shortage};
pub use self::shared::{MIN_CACHE_PERCENT, SharedMemory};
pub use self::tenant::Tenant;
