//! Delivery of one partition to one subscription, as a pure state machine.
//!
//! [`Delivery::handle`] takes an [`Event`] and may return an [`Effect`]. [`Delivery::poll`] returns the next [`Action`] for a free
//! connection. There is no I/O, lock or clock in here: the `SubscriptionWorker` supplies those.
//!
//! It tracks only unfinished messages. Ordering by partition, by key or not at all is a policy within it. Under key ordering,
//! these modules keep one key from delaying the others:
//!
//! | Module | Job |
//! |---|---|
//! | `parked` | Reduces the backlog of a busy or blocked key to a position, its tail, so that reading can continue past it |
//! | `rereads` | Chooses the tail to read again |
//! | `turns` | Lets a key with a small backlog lead the next call |
//! | `pacer` | Spaces each key's messages for `--rate-per-key` |
//! | `snapshot` | Stores the tails with the checkpoint |

mod event;
mod jobs;
mod key_set;
mod machine;
mod ordering;
mod pacer;
mod parked;
mod pending;
mod poison;
mod probe;
mod redeliveries;
mod replies;
mod rereads;
mod restored;
mod retry;
mod run;
mod selector;
mod snapshot;
#[cfg(test)]
mod tests;
mod turns;
mod view;

pub use event::{Action, CallId, Capacity, Chunk, Effect, Event, Failure, Position, Reply, Request, Suspicion};
pub use jobs::Unadopted;
pub use key_set::key_of;
pub use machine::Delivery;
pub use poison::Letter;
pub use run::{MessageState, RUN_BYTES};
pub use view::{Held, KeyStanding, Obstacle};
