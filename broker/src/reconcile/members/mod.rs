//! The processes that are registered under one subscriber's name.

mod registrations;
mod topics;

use std::collections::BTreeMap;

pub(super) use self::registrations::Registrations;
pub(super) use self::topics::TopicSelector;
use self::topics::{Requests, union};
use crate::subscription::{EndpointSpec, Reach, Takes};

pub(super) struct Members {
    partitions: Vec<(EndpointSpec, Vec<i16>)>,
    requests: Requests,
}

impl Members {
    /// An unreadable registration is added to `faults` and is not called.
    pub(super) fn of(registrations: &Registrations, faults: &mut BTreeMap<String, String>) -> Self {
        let mut by_endpoint = BTreeMap::new();
        for (partition, registration) in registrations.iter() {
            match registration {
                Err((path, fault)) => drop(faults.insert(path.clone(), fault.clone())),
                Ok((spec, topics)) => {
                    let (partitions, all_topics) = by_endpoint.entry(spec).or_insert_with(|| (Vec::new(), topics.clone()));
                    if partitions.last() != Some(&partition) {
                        partitions.push(partition);
                    }
                    if all_topics != topics {
                        *all_topics = union(std::mem::take(all_topics), topics.clone());
                    }
                }
            }
        }
        let mut members = Self { partitions: Vec::new(), requests: Requests::new() };
        for (spec, (partitions, topics)) in by_endpoint {
            let elsewhere = members.requests.remove(&spec.address);
            members.requests.insert(spec.address.clone(), elsewhere.into_iter().fold(topics, union));
            members.partitions.push((spec.clone(), partitions));
        }
        members
    }

    pub(super) const fn requests(&self) -> &Requests {
        &self.requests
    }

    /// Leaves out the attached consumers whose streams are not here, such as those of a partition's previous owner.
    pub(super) fn into_endpoints(self, is_attached: impl Fn(i64) -> bool) -> Vec<(EndpointSpec, Takes)> {
        let reachable =
            self.partitions.into_iter().filter(|(spec, _)| spec.reach != Reach::Attached || is_attached(spec.registration));
        reachable.map(|(spec, partitions)| (spec, Some(partitions))).collect()
    }
}
