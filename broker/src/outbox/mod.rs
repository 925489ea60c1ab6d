//! Relays messages from an outbox in an application's PostgreSQL database.
//!
//! ```text
//! relay --holds the lock, polls--> lanes --one step per queue--> read, claim, put, delete
//! ```
//!
//! A claim is durable before its rows are put. Whoever finds an unfinished claim searches the queue for its rows, and repeats the
//! requests that are missing. They carry the claim's producer id and sequence number, in case the first attempt is still in flight.

mod lanes;
mod message;
mod relay;
mod request;
mod search;
mod step;
mod target;

pub use self::relay::start;
