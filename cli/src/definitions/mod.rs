//! Definitions as TOML files. The broker knows the settings; this module knows the file's layout, its lines and its references to secrets.

mod read;
mod references;
mod schedules;
mod write;

pub(crate) use self::read::{QueueEntry, read};
pub(crate) use self::schedules::{list_schedules, read_schedules};
pub(crate) use self::write::{inline, write_queue};
