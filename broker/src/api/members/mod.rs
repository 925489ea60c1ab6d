//! Consumers that join a subscriber by attaching or registering.

pub mod attach;
pub mod enrollment;
mod options;
pub mod registrations;
