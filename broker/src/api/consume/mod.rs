//! Reads messages for pull consumers, scanners and the console.

pub mod browse;
mod continuity;
pub mod poll;
pub mod reader;
pub mod relay;
pub mod scanners;
