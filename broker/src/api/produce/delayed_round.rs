//! The chains of delayed puts that go to this broker's releasers together. A releaser keeps their order, and ends each at its first failure.

use std::sync::Arc;

use hqueue_protocol::stored::PublishOutcome;
use hqueue_storage::delayed::PutChain;
use hqueue_storage::expiry::GuardedTime;
use parking_lot::RwLockReadGuard;

use super::append::{PendingDelay, admit, rejected};
use super::chain::{Chain, Requests, earlier_failed};
use super::delay::named_among;
use super::place::{DeferredPut, Entry, Placer};
use crate::catalog::Queue;
use crate::cluster::Stay;
use crate::delayed::{PutGroup, PutReply};
use crate::refusal::Refusal;

pub(super) struct DelayedRound<'a> {
    queue: &'a Arc<Queue>,
    _same_count: RwLockReadGuard<'a, ()>,
    now: GuardedTime,
    group: PutGroup,
    members: Vec<Member>,
    /// The puts of all members, in order.
    puts: Vec<(PendingDelay, PutReply)>,
}

/// A chain in the round.
struct Member {
    requests: Requests,
    requested: Option<i16>,
    partition: i16,
    guard: Stay,
    /// How many of its requests go to the releaser.
    accepted: usize,
    /// Why the next one does not. It is already counted.
    refusal: Option<Refusal>,
}

impl<'a> DelayedRound<'a> {
    pub(super) fn new(queue: &'a Arc<Queue>) -> Self {
        Self {
            queue,
            _same_count: queue.keep_partition_count(),
            now: queue.store.now(),
            group: PutGroup::default(),
            members: Vec::new(),
            puts: Vec::new(),
        }
    }

    /// Returns the chain if it has other requests, has to wait, or belongs to another broker.
    pub(super) fn offer(&mut self, placer: &Placer, chain: Chain) -> Option<Chain> {
        let Some(first) = chain.steps.first().filter(|_| chain.is_all_delayed(self.queue)) else { return Some(chain) };
        let DeferredPut { context, requested, ref batch, ref options, .. } = first.put;
        let Ok(Entry::Now(partition, guard)) = placer.enter_now(context, self.queue, requested, &[], batch, options) else {
            return Some(chain);
        };
        let Chain { requests, steps, invalid } = chain;
        let link = (steps.len() > 1).then(PutChain::default);
        let before = self.puts.len();
        let added = steps.into_iter().try_for_each(|step| self.add(placer, partition, step.put, link.clone()));
        let refusal = added.err().or_else(|| invalid.map(|refusal| rejected(self.queue, refusal)));
        self.members.push(Member { requests, requested, partition, guard, accepted: self.puts.len() - before, refusal });
        None
    }

    fn add(&mut self, placer: &Placer, partition: i16, put: DeferredPut, link: Option<PutChain>) -> Result<(), Refusal> {
        let DeferredPut { context, batch, options, .. } = put;
        let key = admit(placer, context, self.queue, partition, &batch, &options)?.put_key(&self.now);
        let (put, pending) = PendingDelay::new(&placer.memory, self.queue, batch, &options, key, &self.now)?;
        self.puts.push((pending, self.group.add(partition, put.in_chain(link), named_among(&options))));
        Ok(())
    }

    /// The releasers have the puts when this returns. The future resolves to each request's place in the call and its outcome.
    pub(super) fn start(self) -> impl Future<Output = Vec<(usize, PublishOutcome)>> + Send + use<> {
        self.queue.delayed.put_all(self.group);
        finish(Arc::clone(self.queue), self.members, self.puts)
    }
}

async fn finish(queue: Arc<Queue>, members: Vec<Member>, puts: Vec<(PendingDelay, PutReply)>) -> Vec<(usize, PublishOutcome)> {
    let mut outcomes = Vec::with_capacity(puts.len());
    let mut puts = puts.into_iter();
    for Member { requests, requested, partition, guard, accepted, mut refusal } in members {
        let mut accepted = puts.by_ref().take(accepted);
        for (index, _) in requests {
            let result = match accepted.next() {
                Some((pending, reply)) => pending.finish(&queue, partition, &guard, reply.durable().await.map(Some)),
                None => Err(refusal.take().unwrap_or_else(|| rejected(&queue, earlier_failed()))),
            };
            outcomes.push((index, result.map_err(|refusal| (refusal.into(), requested))));
        }
    }
    outcomes
}
