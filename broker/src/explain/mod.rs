//! Tells what became of one message.
//!
//! | Module | Job |
//! |---|---|
//! | `released` | Finds the message that a delayed put became |
//! | `collect` | Gathers the `facts` for each subscription, at the partition's owner |
//! | `verdict` | Decides the state, from the facts alone |
//! | `words` | Puts the verdict into the reply |

mod collect;
mod facts;
mod released;
mod verdict;
#[cfg(test)]
mod verdict_tests;
mod words;

pub use collect::Explainer;
#[cfg(test)]
pub use collect::state_of;
pub use released::{Release, find_release};
