//! The processes that are registered under one subscriber's name.

mod index;
mod registrations;
mod topics;

use self::index::MemberIndex;
pub(super) use self::registrations::Registrations;
pub(super) use self::topics::TopicSelector;
use self::topics::{Requests, union};
use crate::subscription::{EndpointSpec, Reach, Takes};

pub(super) struct Members {
    partitions: Vec<(EndpointSpec, Vec<i16>)>,
    requests: Requests,
}

impl Members {
    fn of(index: &MemberIndex) -> Self {
        let mut members = Self { partitions: Vec::new(), requests: Requests::new() };
        for (spec, partitions, topics) in index.members() {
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
