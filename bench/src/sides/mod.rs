//! What is measured: each side runs as processes of its own, with a data folder of its own.

mod floor;
mod hqueue;
mod live;
mod places;
mod sdk;
mod setup;
mod side;
mod syncs;

pub use self::hqueue::bare_broker;
pub(crate) use self::hqueue::broker_with_flags;
pub use self::live::Live;
pub use self::places::Places;
pub use self::setup::Setup;
pub use self::side::Side;
pub use self::syncs::{SyncCount, files_synced_by_writes};
pub use crate::driver::{Plan, queue_name};
pub use crate::host::{Process, Running, Usage, descendants, disk_written, free_port, machine_busy, version_of, wait_for_port};
