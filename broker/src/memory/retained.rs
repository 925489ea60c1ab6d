//! Bounds what requests leave behind: open scanners and registrations, with their lists.

use hqueue_budget::{Budget, Reservation, Share, Tenant};

use super::ledger::Ledger;
use super::limit::Limit;
use super::table::{Use, cost};
use crate::refusal::Refusal;

/// What a scanner's filter takes for each topic, beyond its bytes.
const TOPIC_OVERHEAD: usize = 48;
/// A consumer's task, endpoint and stream.
const CONSUMER_BYTES: usize = 24 << 10;
/// A task's hash and policy, with the spare capacity of their tree, and the allocations for its name.
const TASK_BYTES: usize = 192;
/// A consumer has two znodes in each partition, and the reconciler watches both.
const PARTITION_BYTES: usize = 4 << 10;
/// The paths of those znodes contain the names of the queue and the subscriber.
const NAME_COPIES: usize = 10;
/// The topics are in a znode, in its watch and in the reconciler's pass.
const TOPIC_COPIES: usize = 3;

#[derive(Debug)]
pub struct Retained {
    scanners: Budget,
    consumers: Budget,
    named_jobs: Budget,
    /// Counts the consumers of each subscriber.
    members: Budget,
}

/// The memory of a registered or attached consumer, returned on drop.
#[derive(Debug)]
pub struct ConsumerMemory {
    _bytes: Reservation,
    _member: Reservation,
}

impl Retained {
    pub(super) fn new(ledger: &Ledger) -> Self {
        let members = Budget::new(usize::MAX, Share::Half);
        Self {
            scanners: ledger.budget(Use::Scanners),
            consumers: ledger.budget(Use::Consumers),
            named_jobs: ledger.budget(Use::NamedJobs),
            members,
        }
    }

    /// An empty reservation for the jobs that a worker names.
    pub fn named_jobs(&self, tenant: Tenant) -> Reservation {
        self.named_jobs.count(tenant, 0)
    }

    /// Admits a scanner whose filter has these topics and other parts.
    pub fn scanner<'a>(&self, tenant: Tenant, parts: impl Iterator<Item = &'a [u8]>) -> Result<Reservation, Refusal> {
        let filter: usize = parts.map(|part| part.len() + TOPIC_OVERHEAD).sum();
        self.scanners.try_fit(tenant, (filter + 1).next_multiple_of(cost::SCANNER)).map_err(|shortage| {
            let [share, all] = [self.scanners.share(), self.scanners.capacity()].map(|bytes| bytes / cost::SCANNER);
            let limits = format!("{share} per client and {all} per broker, or fewer with long filters");
            Limit::Scanners.short(shortage, tenant.peer, format!("the broker has reached its limit of open scanners: {limits}"))
        })
    }

    /// Admits a worker's list of this many tasks, whose names have `name_bytes` together.
    pub fn task_list(&self, tenant: Tenant, tasks: usize, name_bytes: usize) -> Result<Reservation, Refusal> {
        self.consumers.try_fit(tenant, tasks * TASK_BYTES + name_bytes).map_err(|shortage| {
            let problem = format!("the memory for registered consumers has no room for {tasks} more tasks: raise --memory-limit");
            Limit::Registrations.short(shortage, tenant.peer, problem)
        })
    }

    /// Admits a consumer. `names` are those of its queue and its subscriber.
    ///
    /// A stored subscriber must not be left without a consumer, so the first one needs room only for a long list of topics.
    pub fn registration(
        &self,
        tenant: Tenant,
        names: [&str; 2],
        partitions: usize,
        topics: &[Vec<u8>],
    ) -> Result<ConsumerMemory, Refusal> {
        let paths = NAME_COPIES * names.map(str::len).iter().sum::<usize>();
        let list = TOPIC_COPIES * topics.iter().map(|topic| topic.len() + r#""","#.len()).sum::<usize>();
        let size = CONSUMER_BYTES + partitions.max(1) * (PARTITION_BYTES + paths + list);
        let member = self.members.count(Tenant::of(names), 1);
        let is_first = self.members.held_by(Tenant::of(names)) == 1;
        let required = if is_first { partitions.max(1) * list.saturating_sub(PARTITION_BYTES / 4) } else { size };
        let mut bytes = self.consumers.try_fit(tenant, required).map_err(|shortage| {
            let advice = "give each consumer fewer partitions or topics, or raise --memory-limit";
            Limit::Registrations.short(shortage, tenant.peer, format!("the memory for registered consumers is used up: {advice}"))
        })?;
        bytes.set(size);
        Ok(ConsumerMemory { _bytes: bytes, _member: member })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_subscriber_can_have_one_consumer_when_the_memory_is_full() {
        let retained = Retained::new(&Ledger::standalone(64 << 20));
        let register = |name, topics| retained.registration(Tenant::BROKER, ["q", name], 256, &vec![b"topic".to_vec(); topics]);
        let held: Vec<_> = std::iter::from_fn(|| register("a", 0).ok()).collect();
        assert_eq!(held.len(), 15);
        let first = register("b", 3).unwrap();
        assert!(register("b", 3).is_err() && register("c", 1000).is_err());
        drop(first);
        register("b", 3).unwrap();
    }
}
