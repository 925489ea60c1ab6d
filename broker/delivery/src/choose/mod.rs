//! Chooses the next call and the next read.

pub mod adoption;
mod gather;
mod label;
mod missed;
mod policy;
mod ready;
mod room;
mod screen;
mod selector;
mod step;
mod unique;

pub use gather::CallLimits;
pub use label::{is_ahead_of_line, label_ready};
pub use missed::Occurrences;
pub use policy::Policy;
pub use ready::{is_ready, ready_topics, throttled_until};
pub use room::Room;
pub use selector::{Leader, Selector};
pub use step::{Plan, Step};
pub use unique::Covers;
#[cfg(any(test, feature = "checks"))]
pub use unique::{COVERS_LATER_JOBS, KEEPS_COVERS};
