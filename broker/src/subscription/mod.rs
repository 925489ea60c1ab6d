//! Push delivery.
//!
//! ```text
//!            +------------------------- SubscriptionWorker -------------------------+
//! store ---> | MessageScanner --> bounded buffer --> Delivery --> MessageSender     | ---> consumeMessages
//!            +------------------------------------------|---------------------------+
//!                                                       +--> CheckpointUpdater
//! ```
//!
//! A [`Subscription`] has one [`SubscriptionWorker`] per partition. A worker with something to send joins the ready queue of its
//! endpoint. The endpoint runs one `MessageSender` per busy connection, and lends it to a worker for one call at a time.
//!
//! The decisions are made by types that do no I/O: `delivery` (ordering, retries, checkpoint), `batch_size`, `concurrency` and `health`.
//!
//! Locks are taken in this order: worker, routes, pool.

mod batch;
mod batch_size;
mod budget;
mod buffer;
mod call_log;
mod caller;
mod checkpoint;
mod concurrency;
mod delivery;
mod endpoint;
mod error_log;
mod health;
mod letter;
mod outcome;
mod pool;
mod rate;
mod routes;
mod sender;
mod shared;
#[cfg(test)]
mod simulation;
mod spread;
mod standing;
#[expect(clippy::module_inception, reason = "the file is named after its type")]
mod subscription;
mod unread;
mod webhook;
mod window;
mod worker;

pub use budget::DeliveryBudget;
pub use call_log::{Call, CallLog, CallResult, Calls, Event, Mover, What};
pub use checkpoint::CheckpointUpdater;
pub use delivery::{MessageState, Obstacle};
pub use endpoint::{EndpointSpec, Takes};
pub use letter::{DeadLetter, DeadLetterBox, SharedDeadLetterBox};
pub use outcome::Unaccepted;
pub use shared::SubscriptionShared;
pub use standing::{InFlightCall, Standing};
pub use subscription::{Subscription, SubscriptionState};
pub use unread::{Readers, Unread};
pub use worker::SubscriptionWorker;
