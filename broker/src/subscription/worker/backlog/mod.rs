//! The figures of the backlog.

pub mod forecast;
pub mod lag;
pub mod task_counts;
pub mod task_load;
pub mod uncounted;
pub mod workload;
