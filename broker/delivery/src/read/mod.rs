//! Turns what is read from the log into lanes and bodies, and keeps the two positions in it: the cursor and the checkpoint.

mod absence;
mod cursor;
mod depth;
mod floor;
mod intake;
pub mod overflow;
mod passing;
pub mod regroup;
pub mod reload;
pub mod replay;
mod restored;

pub use cursor::{Cursor, ReadLimits};
pub use depth::ReloadDepth;
pub use floor::Floor;
pub use intake::{Intake, split};
pub use restored::{Fate, Restored};
