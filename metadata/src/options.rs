//! The values of the subscription options that are a choice of keywords.

use hqueue_protocol::wire::{Protocol, Transport};
use serde::{Deserialize, Serialize};

/// Whether messages of a partition are consumed in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Ordering {
    /// One call in flight for a partition.
    #[default]
    Partition,
    /// Several calls in flight. A failing message is retried while the others continue.
    None,
    /// Messages with the same `hq-key` header are in order. Different keys run in parallel.
    Key,
}

/// What becomes of a message that its subscriber fails at again and again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OnPoison {
    /// It goes to the dead-letter queue, and the next one is sent.
    #[default]
    DeadLetter,
    /// Its partition waits until the subscription is resumed.
    Block,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TransportChoice {
    #[default]
    Auto,
    Buffered,
    Framed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProtocolChoice {
    #[default]
    Auto,
    Binary,
    Compact,
}

impl TransportChoice {
    #[must_use]
    pub const fn known(self) -> Option<Transport> {
        match self {
            Self::Auto => None,
            Self::Buffered => Some(Transport::Buffered),
            Self::Framed => Some(Transport::Framed),
        }
    }
}

impl ProtocolChoice {
    #[must_use]
    pub const fn known(self) -> Option<Protocol> {
        match self {
            Self::Auto => None,
            Self::Binary => Some(Protocol::Binary),
            Self::Compact => Some(Protocol::Compact),
        }
    }
}
