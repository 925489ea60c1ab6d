//! Putting messages: one, a batch, or many at once through a [`Producer`].

mod args;
mod buffer;
mod call;
mod drops;
mod failures;
mod gather;
mod job;
mod lane;
mod message;
mod outcome;
mod producer;
mod publish;
mod result;
mod routes;
mod sender;

pub(crate) use self::args::{ANY_PARTITION, PutArgs};
pub(crate) use self::job::{Job, MIN_TRY, Ticket, Tries, Waiter};
pub(crate) use self::lane::BACKOFF;
pub use self::message::{NewMessage, Placed, PlacedBatch, Target};
pub use self::outcome::PendingPut;
pub use self::producer::{Producer, ProducerOptions};
pub use self::publish::{IfPending, PublishOptions, Published};
pub(crate) use self::result::{read_outcomes, read_published, read_put_result};
pub(crate) use self::routes::owner_of;
pub(crate) use self::sender::Sender;
