//! How partitions are placed on brokers.

use std::sync::Arc;

use hqueue_protocol::generated::TErrorCode;

use crate::cluster::{Cluster, version};
use crate::refusal::Refusal;

/// The deployment mode, chosen once at startup.
#[derive(Clone, Debug)]
pub enum Placement {
    /// A single broker owns every partition.
    Standalone,
    /// Each partition stays with the broker whose local log holds its messages.
    Pinned(Arc<Cluster>),
    /// The brokers share one store, so partitions can move between them.
    Shared(Arc<Cluster>),
}

impl Placement {
    pub fn cluster(&self) -> Option<&Cluster> {
        match self {
            Self::Standalone => None,
            Self::Pinned(cluster) | Self::Shared(cluster) => Some(cluster),
        }
    }

    /// How many of these partitions one broker gets, since the balancer keeps the brokers even.
    pub fn share_of(&self, partitions: usize) -> usize {
        partitions.div_ceil(self.cluster().map_or(1, |cluster| cluster.members.brokers().len().max(1)))
    }

    /// Fails unless every running member has this broker's version, or a later one. `what` names the request. It does no I/O.
    pub fn require_upgraded(&self, what: &str) -> Result<(), Refusal> {
        let Some(brokers) = self.cluster().map(|cluster| cluster.members.brokers()) else { return Ok(()) };
        let Some((name, broker)) = brokers.iter().find(|(_, broker)| version::is_older(&broker.version, version::CURRENT)) else {
            return Ok(());
        };
        let advice = format!("upgrade broker {name} at {}, which runs {}", broker.address, broker.version);
        Err(Refusal::new(TErrorCode::WRONG_STATE, format!("{what} needs {} on every broker: {advice}", version::CURRENT)))
    }

    /// Whether another broker may have owned one of our partitions a moment ago, or may own it next.
    pub const fn partitions_move(&self) -> bool {
        matches!(self, Self::Shared(_))
    }
}
