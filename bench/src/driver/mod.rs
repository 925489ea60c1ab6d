//! What drives every side alike: producers, a receiver, and the calls that set HQueue up.

mod admin;
mod clock;
mod counter;
mod dialect;
mod flights;
mod frames;
mod intake;
mod latency;
mod link;
mod load;
mod metrics;
mod producer;
mod receiver;
mod relay;
mod ticker;

pub use admin::Admin;
pub use clock::Clock;
pub use dialect::{BridgeDialect, Dialect, FloorDialect, ThriftDialect};
pub use flights::Flights;
pub use frames::Frames;
pub use intake::{Ages, Intake};
pub use latency::Latencies;
pub use link::{FrameLink, Link, Place};
pub use load::{Load, Plan, queue_name};
pub(crate) use metrics::Metrics;
pub use producer::{Pace, Producers, Puts, Until};
pub use receiver::Receiver;
pub(crate) use relay::Relay;
pub(crate) use ticker::Ticker;
