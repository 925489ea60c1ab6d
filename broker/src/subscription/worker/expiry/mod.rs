//! Messages that end because of their age.

pub mod age_limit;
pub mod give_up;
pub mod log_start;
pub mod losses;
pub mod stale;
pub mod truncation;
