//! Flow control: how much may be sent, how fast, and over how many connections.
//!
//! The batch size follows the measured handler time, and the number of connections follows the throughput. A broker-wide
//! `DeliveryBudget` limits the bytes held for delivery. Bodies that do not fit are dropped from memory and read again.

mod batch_size;
mod burst;
mod concurrency;
mod connections;
mod lateness;
mod limits;
mod lookahead;
mod overload;
mod rate;
mod tuning;
mod window;

pub use crate::memory::{CacheAccount, DeliveryBudget, TransitPermit, TransitTurn};
pub use concurrency::ConcurrencyLimit;
pub use connections::ConnectionAccount;
pub use lateness::Consumer;
pub use limits::Limits;
pub use lookahead::{Lookahead, LookaheadShare};
pub use tuning::{Measured, Multiplexing, Tuning};
pub use window::{Room, Window};
