//! Tells what became of one message.
//!
//! | Module | Job |
//! |---|---|
//! | `released` | Finds the message that a delayed put became |
//! | `collect` | Gathers the `facts` for each subscription, at the partition's owner |
//! | `present`, `past` | Take the facts from the running subscription, and from its calls |
//! | `verdict` | Decides the state, from the facts alone |
//! | `delay` | Names what a waiting job is waiting for |
//! | `outcome` | Reduces the verdict to the state of a job |
//! | `words` | Puts the verdict into the reply |

mod collect;
mod delay;
mod facts;
mod outcome;
mod past;
mod present;
mod released;
mod verdict;
#[cfg(test)]
mod verdict_tests;
mod words;

pub use collect::Explainer;
pub use outcome::{JobOutcome, JobState, LetterState};
#[cfg(test)]
pub use present::state_of;
pub use released::{DelayedMessage, Release, ReleaseFinder};
