//! Maps a subscription's partitions to its endpoints.

use std::collections::BTreeMap;
use std::sync::Arc;

use hqueue_delivery::{TopicId, Wanted};

use super::server::Endpoint;
use super::spread;
use crate::subscription::health::State;
use crate::subscription::transport::{EndpointSpec, Takes};

#[derive(Debug, Default)]
pub struct Routes {
    /// Sorted by spec.
    endpoints: Vec<(Arc<Endpoint>, Takes)>,
    /// The index of each partition's endpoint. Empty unless there are several.
    table: Vec<Option<usize>>,
    /// The index of each registration's first endpoint. A worker may state its slots with every result, and is then looked up here.
    registrations: BTreeMap<i64, usize>,
}

impl Routes {
    pub fn endpoints(&self) -> impl Iterator<Item = &Arc<Endpoint>> {
        self.endpoints.iter().map(|(endpoint, _)| endpoint)
    }

    pub fn of_registration(&self, registration: i64) -> Option<&Arc<Endpoint>> {
        self.endpoints.get(*self.registrations.get(&registration)?).map(|(endpoint, _)| endpoint)
    }

    pub fn workers(&self) -> impl Iterator<Item = &(Arc<Endpoint>, Takes)> {
        self.endpoints.iter().filter(|(endpoint, _)| endpoint.worker.is_some())
    }

    /// The wanted endpoints that accept the partition.
    pub fn among<'a>(&'a self, wanted: &Wanted, partition: i16) -> impl Iterator<Item = &'a Arc<Endpoint>> {
        let suitable =
            self.endpoints.iter().filter(move |(endpoint, takes)| accepts(takes, partition) && endpoint.is_among(wanted));
        suitable.map(|(endpoint, _)| endpoint)
    }

    /// Whether a healthy endpoint other than this one accepts the partition and the topic.
    pub fn has_substitute(&self, partition: i16, topic: Option<TopicId>, endpoint: &Arc<Endpoint>) -> bool {
        let wanted = Wanted::Topics(topic.into_iter().collect());
        self.among(&wanted, partition).any(|other| !Arc::ptr_eq(other, endpoint) && other.state() == State::Healthy)
    }

    /// Whether some worker lacks a topic that another takes.
    pub fn have_different_tasks(&self) -> bool {
        self.workers().zip(self.workers().skip(1)).any(|((one, _), (other, _))| differ_in_tasks(one, other))
    }

    /// Replaces the endpoints, keeping those whose spec is unchanged. Returns the removed ones, or `None` if nothing changed.
    pub fn update(
        &mut self,
        mut specs: Vec<(EndpointSpec, Takes)>,
        partitions: i16,
        mut create: impl FnMut(EndpointSpec) -> Arc<Endpoint>,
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
        self.registrations.clear();
        for (spec, takes) in specs {
            self.registrations.entry(spec.registration).or_insert(self.endpoints.len());
            let existing = removed.iter().position(|endpoint| endpoint.spec == spec);
            self.endpoints.push((existing.map_or_else(|| create(spec), |index| removed.swap_remove(index)), takes));
        }
        let names: Vec<&str> = self.endpoints().map(|endpoint| &*endpoint.address).collect();
        let takes = |index: usize, partition| self.endpoints.get(index).is_some_and(|(_, takes)| accepts(takes, partition));
        self.table = if names.len() > 1 { spread::spread(partitions, &names, takes) } else { Vec::new() };
        Some(removed)
    }

    /// The partition's assigned endpoint, or a healthier substitute while that one is unhealthy.
    pub fn of(&self, partition: i16) -> Option<&Arc<Endpoint>> {
        self.choose(partition, |_, endpoint| endpoint.state(), |_, endpoint| endpoint.state_as_substitute())
    }

    /// [`of`](Self::of) as it is now, for a caller that holds the lock of a scheduler.
    pub fn snapshot<'a>(&'a self) -> impl Fn(i16) -> Option<&'a Arc<Endpoint>> {
        let states: Vec<State> = self.endpoints().map(|endpoint| endpoint.state()).collect();
        let substitutes: Vec<State> = self.endpoints().map(|endpoint| endpoint.state_as_substitute()).collect();
        let at = |states: &[State], index: usize| states.get(index).copied().unwrap_or(State::Down);
        move |partition| self.choose(partition, |index, _| at(&states, index), |index, _| at(&substitutes, index))
    }

    fn choose(
        &self,
        partition: i16,
        state: impl Fn(usize, &Endpoint) -> State,
        substitute: impl Fn(usize, &Endpoint) -> State,
    ) -> Option<&Arc<Endpoint>> {
        let candidates = self.endpoints.iter().enumerate().filter(|(_, (_, takes))| accepts(takes, partition));
        let mut candidates = candidates.map(|(index, (endpoint, _))| (index, endpoint));
        if self.table.is_empty() {
            return candidates.next().map(|(_, endpoint)| endpoint);
        }
        let own = (*self.table.get(usize::try_from(partition).ok()?)?)?;
        let (assigned, _) = self.endpoints.get(own)?;
        if state(own, assigned) <= State::Probing {
            return Some(assigned);
        }
        let best =
            candidates.min_by_key(|(index, e)| (substitute(*index, e), *index != own, !spread::rank(partition, &e.address)));
        best.map(|(_, endpoint)| endpoint)
    }
}

pub fn accepts(takes: &Takes, partition: i16) -> bool {
    takes.as_ref().is_none_or(|partitions| partitions.binary_search(&partition).is_ok())
}

pub fn differ_in_tasks(one: &Endpoint, other: &Endpoint) -> bool {
    match (one.tasks(), other.tasks()) {
        (Some(one), Some(other)) => !one.keys().eq(other.keys()),
        (one, other) => one.is_some() != other.is_some(),
    }
}
