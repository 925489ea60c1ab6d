//! How partitions are placed on brokers.

use std::sync::Arc;

use crate::cluster::{Cluster, Feature};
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

    /// Fails unless every broker supports the features.
    pub async fn require(&self, features: &[Feature]) -> Result<(), Refusal> {
        let Some(cluster) = self.cluster() else { return Ok(()) };
        for feature in features {
            cluster.versions.check(*feature).await?;
        }
        Ok(())
    }

    /// Like [`require`](Self::require), for a feature that does not concern brokers that are down. Cheap enough for every put.
    pub fn require_of_running(&self, feature: Feature) -> Result<(), Refusal> {
        self.cluster().map_or(Ok(()), |cluster| cluster.versions.check_running(feature))
    }

    /// Whether another broker may have owned one of our partitions a moment ago, or may own it next.
    pub const fn partitions_move(&self) -> bool {
        matches!(self, Self::Shared(_))
    }
}
