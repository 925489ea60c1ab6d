//! Chooses the next call and the next read.

pub mod adoption;
mod gather;
mod policy;
mod room;
mod selector;

pub use gather::{CallLimits, gather};
pub use policy::Policy;
pub use room::Room;
pub use selector::{Selector, newest_leader, ready};
