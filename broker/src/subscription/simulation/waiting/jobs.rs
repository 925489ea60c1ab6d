//! A consumer that defers and fails jobs, and knows what each delivery may look like.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use hqueue_coordination::BoxFuture;
use hqueue_metadata::{Ordering as MessageOrder, SubscriptionConfig};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::StoredSlice;
use tokio::time::{Instant, sleep};

use crate::subscription::outcome::Outcome;
use crate::subscription::simulation::world::{Incarnation, State};
use crate::subscription::transport::{Connector, EndpointSpec, Outgoing, PingError, Transport, Transports};

const CALL_TIME: Duration = Duration::from_millis(5);
/// Times are stored in milliseconds of the wall clock, so each restart can round them.
const TOLERANCE: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct Job {
    pub(super) key: usize,
    pub(super) topic: &'static str,
    /// The consumer defers it until then, and afterwards fails it this many times.
    not_before: Instant,
    failures: u32,
    /// It has not been accepted since it was put, or since the last seek to before it.
    pub(super) is_owed: bool,
    /// It may be passed over, because it has expired or a filter has excluded it.
    pub(super) is_optional: bool,
    pub(super) is_truncated: bool,
    /// The broker has been told to wait for `not_before`.
    is_deferred: bool,
    /// The attempt at its last delivery, and whether that one failed.
    pub(super) attempt: u32,
    has_failed: bool,
    /// When the consumer last answered for it, and whether the broker has crashed since.
    answered_at: Option<Instant>,
    pub(super) has_seen_crash: bool,
    may_repeat: bool,
    may_lose_wait: bool,
}

#[derive(Debug)]
pub(super) struct Jobs {
    pub(super) all: BTreeMap<MessageId, Job>,
    pub(super) ordering: MessageOrder,
    /// The topics of the filter. None means all.
    pub(super) topics: &'static [&'static str],
    /// When an operator last changed what has to be delivered.
    pub(super) changed_at: Option<Instant>,
}

#[derive(Clone, Debug)]
pub(in crate::subscription::simulation) struct SharedJobs(Arc<Mutex<Jobs>>);

/// The consumer as one broker sees it.
#[derive(Clone, Debug)]
struct Consumer(SharedJobs, Incarnation);

impl Job {
    pub(super) fn new(key: usize, topic: &'static str, wait: Duration, failures: u32) -> Self {
        Self {
            key,
            topic,
            not_before: Instant::now() + wait,
            failures,
            is_owed: true,
            is_optional: false,
            is_truncated: false,
            is_deferred: false,
            attempt: 1,
            has_failed: false,
            answered_at: None,
            has_seen_crash: false,
            may_repeat: false,
            may_lose_wait: false,
        }
    }

    pub(super) const fn is_required(&self) -> bool {
        self.is_owed && !self.is_optional
    }
}

impl Jobs {
    pub(super) fn wants(&self, job: &Job) -> bool {
        self.topics.is_empty() || self.topics.contains(&job.topic)
    }

    /// The broker may have lost the answers since this time, or all of them.
    pub(super) fn crash(&mut self, since: Option<Instant>) {
        for job in self.all.values_mut() {
            let is_lost = job.answered_at.is_some() && job.answered_at >= since;
            job.has_seen_crash = true;
            job.may_repeat |= is_lost;
            job.may_lose_wait |= is_lost;
        }
    }

    /// Everything after this position is delivered again, and nothing before it.
    pub(super) fn seek(&mut self, to: MessageId) {
        for (_, job) in self.all.range_mut(..=to) {
            job.is_owed = false;
        }
        self.replay(to);
    }

    /// The same, but what is before the position stays as it is.
    pub(super) fn replay(&mut self, to: MessageId) {
        for (_, job) in self.all.range_mut(to.successor()..) {
            job.is_owed = !job.is_truncated;
            job.is_optional = false;
            job.may_lose_wait = true;
            // A saved copy of the node can bring back the attempts of an earlier pass.
            job.attempt = u32::MAX / 2;
        }
    }

    /// A message that is now ordered after another one waits for that one instead.
    pub(super) fn set_ordering(&mut self, ordering: MessageOrder) {
        let is_stricter = ordering != self.ordering && ordering != MessageOrder::None && self.ordering != MessageOrder::Partition;
        for job in self.all.values_mut() {
            job.may_lose_wait |= is_stricter;
        }
        self.ordering = ordering;
    }

    /// Accepts messages up to the first one that has to wait or fail.
    fn answer(&mut self, ids: &[MessageId], attempt: u32, state: &mut State) -> Outcome {
        let now = Instant::now();
        for (index, id) in ids.iter().enumerate() {
            if let Some(wrong) = self.check(*id, (index == 0).then_some(attempt)) {
                state.note(format!("{wrong}: {id}"));
            }
            let job = self.all.get_mut(id).unwrap();
            let is_due = now + TOLERANCE >= job.not_before;
            let is_accepted = !job.is_owed || (is_due && job.failures == 0);
            if !is_accepted && index > 0 {
                return Outcome::Consumed(u32::try_from(index).unwrap());
            }
            job.answered_at = Some(now);
            job.has_seen_crash = false;
            job.may_repeat = false;
            if is_accepted {
                job.is_owed = false;
                *state.accepted.entry((0, *id)).or_default() += 1;
                continue;
            }
            job.may_lose_wait = false;
            job.attempt = attempt;
            job.is_deferred = !is_due;
            job.has_failed = is_due;
            if !is_due {
                return Outcome::Deferred { reason: None, after: job.not_before - now };
            }
            job.failures -= 1;
            return Outcome::Failed("it failed".to_owned());
        }
        Outcome::Consumed(u32::try_from(ids.len()).unwrap())
    }

    /// What is wrong with this delivery. Only the first message of a call has an `attempt`.
    fn check(&self, id: MessageId, attempt: Option<u32>) -> Option<&'static str> {
        let job = &self.all[&id];
        let is_ordered_before = |other: &Job| match self.ordering {
            MessageOrder::Partition => true,
            MessageOrder::Key => other.key == job.key,
            MessageOrder::None => false,
        };
        let keeps_wait = job.is_owed && !job.may_lose_wait;
        if !self.wants(job) || job.is_truncated {
            Some("an excluded or truncated message was delivered")
        } else if !job.is_owed && !job.may_repeat {
            Some(if job.has_seen_crash { "a crash repeated older work" } else { "a finished message was delivered again" })
        } else if keeps_wait && job.is_deferred && Instant::now() + TOLERANCE < job.not_before {
            Some("a wait ended early")
        } else if keeps_wait && attempt.is_some_and(|attempt| attempt < job.attempt) {
            Some("attempts were forgotten")
        } else if job.is_owed && attempt.is_some_and(|attempt| attempt > job.attempt + u32::from(job.has_failed)) {
            Some("an attempt was counted without a failure")
        } else if job.is_owed && self.all.range(..id).any(|(_, other)| other.is_required() && is_ordered_before(other)) {
            Some("a message overtook an earlier one")
        } else {
            None
        }
    }
}

impl SharedJobs {
    pub(super) fn new(ordering: MessageOrder) -> Self {
        Self(Arc::new(Mutex::new(Jobs { all: BTreeMap::new(), ordering, topics: &[], changed_at: None })))
    }

    /// Lock this before the world.
    pub(super) fn lock(&self) -> MutexGuard<'_, Jobs> {
        self.0.lock().unwrap()
    }

    pub(in crate::subscription::simulation) fn consumer_for(&self, broker: &Incarnation) -> Arc<dyn Transports> {
        Arc::new(Consumer(self.clone(), broker.clone()))
    }
}

impl Transports for Consumer {
    fn connector(&self, _: &EndpointSpec, _: &SubscriptionConfig, _: &str, _: &str) -> Arc<dyn Connector> {
        Arc::new(self.clone())
    }
}

impl Connector for Consumer {
    fn transport(self: Arc<Self>) -> Box<dyn Transport> {
        Box::new(Self::clone(&self))
    }
}

impl Transport for Consumer {
    fn send<'a>(&'a mut self, call: &'a Outgoing<'a>) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            let slices = call.bodies.upgrade().unwrap().slices.to_vec();
            call.may_free.store(true, Ordering::Release);
            let ids: Vec<MessageId> = slices.iter().flat_map(StoredSlice::messages).map(|message| message.unwrap().id).collect();
            let began = Instant::now();
            sleep(CALL_TIME).await;
            self.1.alive().await;
            let mut jobs = self.0.lock();
            // It is unknown whether this call was put together before the change or after it.
            if jobs.changed_at >= Some(began) {
                return Outcome::Deferred { reason: None, after: CALL_TIME };
            }
            let mut state = self.1.world.lock();
            jobs.answer(&ids, call.attempt, &mut state)
        })
    }

    fn ping(&mut self) -> BoxFuture<'_, Result<bool, PingError>> {
        Box::pin(async { Ok(true) })
    }

    fn is_connected(&mut self) -> bool {
        true
    }
}
