//! What the broker and its operators are told. Nothing in here changes the state machine.

mod details;
mod obstacle;
mod progress;
mod waiting;

pub use details::{Details, KeyBacklog, MessageReport};
pub use obstacle::{MessageState, Obstacle};
pub use progress::Report;
pub use waiting::{Blockage, Held, KeyStanding, Obstacles};
