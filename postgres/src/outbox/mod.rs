//! The outbox in an application's database.
//!
//! The active relay holds an advisory lock, and makes all its changes on the connection that holds it. A relay that has lost the
//! lock therefore cannot change the outbox.

mod census;
mod group;
mod locks;
mod owner;
mod policies;
mod rows;
mod script;
mod session;
mod source;
mod watcher;
mod writes;

pub use census::{Backlog, Census};
pub use locks::{Fingerprint, Holder};
pub use owner::{Owner, hand_over};
pub use rows::{Batch, Claim, Row, Selection};
pub use script::script;
pub use session::Session;
pub use source::Source;
pub use watcher::Watcher;
