//! The operator's commands.

pub mod alter;
pub mod attempts;
pub(super) mod backup;
pub mod cluster;
mod compression;
pub mod definitions;
pub mod delayed;
pub mod delayed_jobs;
pub mod explain_delayed;
mod former_counts;
pub mod job_commands;
mod job_ids;
pub mod job_status;
pub mod jobs;
pub mod leftovers;
pub mod messages;
pub mod named_puts;
mod paused_topics;
pub(super) mod place;
pub mod queues;
pub mod resume;
pub mod seek;
mod seek_count;
pub mod selected_jobs;
pub(super) mod selector;
pub mod subscriber_endpoints;
pub mod subscriptions;
