//! The systems that are compared.

use std::sync::Arc;

use serde::Serialize;

use crate::driver::{Dialect, FloorDialect, ThriftDialect};
use crate::peers::Peer;
use crate::setting::Durability;

/// A side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "&'static str")]
pub enum Side {
    Floor,
    /// Driven with frames that are encoded once.
    HQueue,
    /// Another build of it.
    Other,
    /// HQueue, driven through its own client library.
    Sdk,
    /// HQueue with messages in HBase.
    InHBase,
    Peer(Peer),
}

impl From<Side> for &'static str {
    fn from(side: Side) -> Self {
        side.name()
    }
}

impl Side {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Floor => "floor",
            Self::HQueue => "hqueue",
            Self::Other => "other",
            Self::Sdk => "hqueue-sdk",
            Self::InHBase => "hqueue in HBase",
            Self::Peer(peer) => peer.name(),
        }
    }

    /// The frames of the sides that are driven by frames. Peers have clients of their own.
    #[must_use]
    pub fn dialect(self) -> Arc<dyn Dialect> {
        match self {
            Self::HQueue | Self::Other | Self::Sdk | Self::InHBase => Arc::new(ThriftDialect),
            Self::Floor | Self::Peer(_) => Arc::new(FloorDialect),
        }
    }

    /// Whether it runs on a virtual machine that takes long to start and to warm up.
    pub(crate) const fn has_jit(self) -> bool {
        matches!(self, Self::Peer(Peer::Kafka | Peer::RocketMq | Peer::RabbitMq))
    }

    /// Can it acknowledge as this class says?
    #[must_use]
    pub const fn has(self, durability: Durability) -> bool {
        !matches!((self, durability), (Self::Peer(Peer::RabbitMq), Durability::Async))
    }
}
