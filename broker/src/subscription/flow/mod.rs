//! Flow control: how much may be sent, how fast, and over how many connections.

mod batch_size;
mod budget;
mod burst;
mod concurrency;
mod connections;
mod limits;
mod lookahead;
mod quota;
mod rate;
mod small_lane;
mod window;

pub use batch_size::BatchSizer;
pub use budget::{CacheAccount, DeliveryBudget, TransitPermit, TransitTurn};
pub use burst::Burst;
pub use concurrency::{ConcurrencyLimit, Sample};
pub use connections::ConnectionAccount;
pub use limits::Limits;
pub use lookahead::{Lookahead, LookaheadShare};
pub use window::{Room, Window};
