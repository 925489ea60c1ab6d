//! Relays messages from an outbox in an application's PostgreSQL database.
//!
//! ```text
//! election --takes the lock--> relay --polls--> feeds --one step per queue--> read, claim, put, delete
//!                             survey --sweeps-----^
//! ```
//!
//! A claim is durable before its rows are put. Whoever finds an unfinished claim searches the queue for its rows, and repeats the
//! requests that are missing. They carry the claim's producer id and sequence number, in case the first attempt is still in flight.
//!
//! Each queue with new rows repeats these steps independently:
//!
//! 1. Read its first rows in id order.
//! 2. Commit a claim: the row ids, their partitions, the ends of those partitions, and a producer id and sequence number.
//! 3. Put one request per partition, and one per delayed row.
//! 4. Delete exactly the stored rows, and the claim once no outcome is unknown.
//!
//! The steps that reach 2 or 4 at the same time share a commit. None of them updates a row, so an old snapshot in the database does not
//! slow the relay.

mod election;
mod feeds;
mod message;
mod progress;
mod relay;
mod request;
mod search;
mod step;
mod survey;
mod target;

pub use self::relay::start;
