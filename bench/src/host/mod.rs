//! The processes, ports and resource counters of the machine that runs the benchmark.

pub(crate) mod calm;
mod port;
mod process;
mod running;
mod usage;

pub use self::port::free_port;
pub use self::process::{Process, version_of, wait_for_port};
pub use self::running::Running;
pub(crate) use self::usage::peak_resident_bytes;
pub use self::usage::{Usage, descendants, disk_written, machine_busy};
