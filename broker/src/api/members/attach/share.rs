//! Which of a consumer's partitions are assigned to this broker, and which brokers have the others.

use std::collections::BTreeSet;
use std::sync::Arc;

use hqueue_metadata::Assignment;

use super::AttachContext;
use crate::catalog::Queue;

#[derive(Debug)]
pub(super) struct Share {
    queue: Arc<Queue>,
    /// Empty means all.
    wanted: Vec<i16>,
    /// The number of partitions and the assignment that the rest was computed from.
    basis: (i16, Option<Arc<Assignment>>),
    local: Vec<i16>,
    brokers: BTreeSet<Arc<str>>,
}

impl Share {
    pub(super) const fn new(queue: Arc<Queue>, wanted: Vec<i16>) -> Self {
        Self { queue, wanted, basis: (0, None), local: Vec::new(), brokers: BTreeSet::new() }
    }

    /// Returns true if this broker's partitions have changed. Takes constant time unless the queue has.
    pub(super) fn refresh(&mut self, context: &AttachContext) -> bool {
        let basis = (self.queue.partitions(), self.queue.assignment());
        if (basis.0, basis.1.as_ref().map(Arc::as_ptr)) == (self.basis.0, self.basis.1.as_ref().map(Arc::as_ptr)) {
            return false;
        }
        self.basis = basis;
        let mut local = self.queue.partitions_or_all(&self.wanted);
        if let Some(cluster) = context.placement.cluster() {
            self.brokers = local.iter().filter_map(|partition| self.queue.assigned_broker(*partition)).collect();
            local.retain(|partition| self.queue.assigned_broker(*partition).is_some_and(|name| *name == *cluster.members.name()));
        }
        local.sort_unstable();
        std::mem::replace(&mut self.local, local) != self.local
    }

    /// Sorted.
    pub(super) fn partitions(&self) -> &[i16] {
        &self.local
    }

    /// The addresses of the live brokers that have any of the partitions.
    pub(super) fn owners(&self, context: &AttachContext) -> Vec<String> {
        let Some(cluster) = context.placement.cluster() else { return vec![context.address.clone()] };
        let live = cluster.members.brokers();
        // A partition that is assigned elsewhere stays with its owner until the workers have reported to that.
        let former_owners = self.queue.former_owners.read();
        let wanted = former_owners.iter().filter(|(partition, _)| self.wanted.is_empty() || self.wanted.contains(partition));
        let mut names: BTreeSet<&str> = wanted.map(|(_, name)| name.as_str()).collect();
        names.extend(self.brokers.iter().map(|name| &**name));
        names
            .into_iter()
            .filter_map(|name| Some(live.get(name)?.address.clone()))
            .filter(|address| !cluster.peers.trust.doubts(address))
            .collect()
    }
}
