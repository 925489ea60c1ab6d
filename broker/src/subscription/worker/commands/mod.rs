//! An operator's commands.

pub mod by_message;
pub mod by_task;
pub mod cancellation;
pub mod interrupt;
pub mod inventory;
pub mod jobs;
pub mod sweeper;
pub mod unfinished;
