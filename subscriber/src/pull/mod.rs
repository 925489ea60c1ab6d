//! Consuming at one's own pace: fetch, work, commit.
//!
//! ```text
//! consumer      fetch, commit, seek of one partition
//! poll          fair over many partitions, and waiting for the first message of any
//! request       the bytes of a fetch and of what it returns
//! connections   a connection for each fetch under way: a wait holds up nobody, and ends with it
//! ```

mod connections;
mod consumer;
mod poll;
mod request;

pub use self::consumer::PullConsumer;
pub use self::poll::Polled;

use hqueue_protocol::id::MessageId;

use crate::message::Message;

/// The result of a fetch from one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetched {
    pub partition: i16,
    /// The messages, in id order.
    pub messages: Vec<Message>,
    /// Where the next fetch starts. Commit it after processing these messages. It can advance past filtered messages even if none
    /// were returned.
    pub next: MessageId,
}
