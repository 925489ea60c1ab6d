//! Maps a subscription's partitions to its endpoints.

use std::sync::Arc;

use super::endpoint::{Endpoint, EndpointSpec, Takes};
use super::spread;

#[derive(Debug, Default)]
pub(super) struct Routes {
    /// Sorted by spec.
    endpoints: Vec<(Arc<Endpoint>, Takes)>,
    /// The index of each partition's endpoint. Empty unless there are several.
    table: Vec<Option<usize>>,
}

impl Routes {
    pub(super) fn endpoints(&self) -> impl Iterator<Item = &Arc<Endpoint>> {
        self.endpoints.iter().map(|(endpoint, _)| endpoint)
    }

    pub(super) fn has_healthy_endpoint(&self) -> bool {
        self.endpoints().any(|endpoint| is_healthy(endpoint))
    }

    /// Replaces the endpoints, keeping those whose spec is unchanged. Returns the removed ones, or `None` if nothing changed.
    pub(super) fn update(
        &mut self,
        mut specs: Vec<(EndpointSpec, Takes)>,
        partitions: i16,
        create: impl Fn(EndpointSpec) -> Endpoint,
    ) -> Option<Vec<Arc<Endpoint>>> {
        specs.sort();
        specs.dedup_by(|a, b| a.0 == b.0);
        let covers_all = self.table.is_empty() || self.table.len() == (0..partitions).len();
        if covers_all
            && specs.iter().map(|(spec, takes)| (spec, takes)).eq(self.endpoints.iter().map(|(e, takes)| (&e.spec, takes)))
        {
            return None;
        }
        let mut removed: Vec<_> = self.endpoints.drain(..).map(|(endpoint, _)| endpoint).collect();
        for (spec, takes) in specs {
            let existing = removed.iter().position(|endpoint| endpoint.spec == spec);
            self.endpoints.push((existing.map_or_else(|| Arc::new(create(spec)), |index| removed.swap_remove(index)), takes));
        }
        let names: Vec<&str> = self.endpoints().map(|endpoint| &*endpoint.address).collect();
        let takes = |index: usize, partition| self.endpoints.get(index).is_some_and(|(_, takes)| accepts(takes, partition));
        self.table = if names.len() > 1 { spread::spread(partitions, &names, takes) } else { Vec::new() };
        Some(removed)
    }

    /// The partition's assigned endpoint, or a healthy substitute while that one is unhealthy.
    pub(super) fn of(&self, partition: i16) -> Option<&Arc<Endpoint>> {
        let mut candidates = self.endpoints.iter().filter(|(_, takes)| accepts(takes, partition)).map(|(endpoint, _)| endpoint);
        if self.table.is_empty() {
            return candidates.next();
        }
        let (assigned, _) = self.endpoints.get((*self.table.get(usize::try_from(partition).ok()?)?)?)?;
        if is_healthy(assigned) {
            return Some(assigned);
        }
        candidates.filter(|e| is_healthy(e)).max_by_key(|e| spread::rank(partition, &e.address)).or(Some(assigned))
    }
}

fn accepts(takes: &Takes, partition: i16) -> bool {
    takes.as_ref().is_none_or(|partitions| partitions.binary_search(&partition).is_ok())
}

fn is_healthy(endpoint: &Endpoint) -> bool {
    !endpoint.pool().health.is_unhealthy()
}
