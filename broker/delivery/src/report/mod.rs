//! What the broker and its operators are told. Nothing in here changes the state machine.

mod details;
mod keys;
mod obstacle;
mod progress;
mod target;
mod waiting;
mod workload;

pub use details::{Details, MessageReport};
pub use keys::{Held, KeyStanding};
pub use obstacle::{MessageState, Obstacle};
pub use progress::Report;
pub use target::{Running, Whereabouts};
pub use waiting::{Blockage, Obstacles};
pub use workload::{TaskLoad, Workload};
