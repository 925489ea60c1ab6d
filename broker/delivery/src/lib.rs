//! Delivery of one partition to one subscription, as a pure state machine.
//!
//! [`Delivery::handle`] takes an [`Event`]. [`Delivery::poll`] returns the next [`Action`] for a free
//! connection. There is no I/O, lock or clock in here: the `SubscriptionWorker` supplies those.
//!
//! Unfinished messages wait in `lanes`. Those that wait for long, or do not fit in memory, are stored in the `record`, of which
//! memory is then only a cache. Their bodies stay in the log. Two rules decide what happens next:
//!
//! - **The next call** carries the oldest message, unless a lane with a much smaller backlog is ready (`selector`).
//! - **The next read** happens while too few quiet lanes are ready. Lanes that wait or have a backlog do not count (`read_ahead`).

mod bodies;
mod calls;
mod checkpointing;
mod event;
mod ids;
mod intake;
mod jobs;
mod lanes;
mod machine;
mod pacer;
mod poison;
mod policy;
mod read_ahead;
mod record;
mod redriven;
mod reload;
mod replies;
mod restored;
mod retry;
mod selector;
#[cfg(test)]
mod tests;
mod upkeep;
mod view;
mod waiting;

pub use event::{
    Action, CallId, Capacity, Chunk, Event, Failure, MAX_OUTAGE_DELAY, Position, Reply, Request, Suspicion, Unaccepted,
};
pub use jobs::{Adoption, Unadopted};
pub use lanes::{LANE_BYTES, key_of};
pub use machine::{Delivery, Start};
pub use poison::Letter;
pub use record::finished_ids;
pub use record::{Damaged, Query, RecordWrite, Token, head_key, rows_of, subscriber_of, token_of};
pub use upkeep::Occasion;
pub use view::Split;
pub use waiting::{Blockage, Held, KeyStanding, MessageState, Obstacle};
