//! Chooses the next call and the next read.

pub mod adoption;
mod gather;
mod missed;
mod policy;
mod room;
mod screen;
mod selector;
mod step;

pub use gather::CallLimits;
pub use missed::Occurrences;
pub use policy::Policy;
pub use room::Room;
pub use selector::{Selector, is_ready, newest_leader, ready_topics, throttled_until};
pub use step::{Plan, Step};
