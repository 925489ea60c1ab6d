//! Messages that an operator sends again: dead letters, and finished messages.
//!
//! They wait in a second set of lanes, since they lie before the checkpoint and are not stored in the record. `choose` builds their
//! calls and `fail` applies the replies, as for any message. This module adds only what differs:
//!
//! - The command supplies the bodies, and a message that it stops offering is withdrawn.
//! - A message has one attempt. Where an ordinary one would become a dead letter, the command gets its error.
//! - A key can have a lane in both sets. They share its rate limit, and only one of them is sent from at a time.
//! - The messages of a parallel key are all detached, and the calls of both sets count toward its limit.
//! - No message is too old to run, or a duplicate. One whose topic is paused or has no worker fails at once.

mod interrupt;
mod results;
mod retries;
mod sharing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hqueue_metadata::Ordering;
use hqueue_protocol::stored::StoredSlice;
use hqueue_protocol::text::{MAX_ERROR_BYTES, sanitized};
use tokio::time::Instant;

use self::results::{LEASE, Results};
pub use self::results::{MAX_OFFERS, Unaccepted};
use self::retries::Attempt;
pub use self::retries::{Retry, RetryOffer, RetryProgress};
use self::sharing::{share_key, share_limit};
use crate::call::{CallId, Request};
use crate::choose::adoption::{self, Adoption, Unadopted};
use crate::choose::{self, CallLimits, Plan, Selector, Step};
use crate::fail::{self, Poison, Replies, RetryState, poison};
use crate::ids::{Mark, Ordinal, Run, ordinal};
use crate::lanes::{Bodies, Calls, Cause, Group, Lane, LaneId, Lanes, Pacer, pace_new_keys};
use crate::read::{Intake, split};
use crate::shares::Supply;
use crate::tasks::{Roster, TopicId};

/// The bodies of two commands, each of which offers up to 2 MiB at a time.
const MAX_BYTES: usize = 4 << 20;

/// A message without a result.
#[derive(Debug)]
struct RedriveOffer {
    slice: StoredSlice,
    lane: LaneId,
    is_letter: bool,
    /// It is withdrawn at this time, unless it is offered again.
    until: Instant,
    /// Set if it is an attempt of a retry.
    attempt: Option<Attempt>,
    /// The call of an adopted run whose failure must not count as that attempt.
    earlier_run: Option<CallId>,
}

#[derive(Debug)]
pub struct Redrives {
    lanes: Lanes,
    bodies: Bodies,
    retry: RetryState,
    offers: BTreeMap<Ordinal, RedriveOffer>,
    body_bytes: usize,
    /// The names of the lanes that exist in both sets.
    shared: BTreeSet<LaneId>,
    /// The number of offers of each parallel key or topic.
    shared_groups: BTreeMap<Group, usize>,
    results: Results,
    /// No offer or result expires before this time.
    expiry: Instant,
    /// The revisions of the ordinary and the redriven lanes when they were last settled.
    settled: (u64, u64),
}

impl Redrives {
    pub fn new(ordinary: &Lanes, retry: RetryState) -> Box<Self> {
        Box::new(Self {
            lanes: lanes_like(ordinary),
            bodies: Bodies::default(),
            retry,
            offers: BTreeMap::new(),
            body_bytes: 0,
            shared: BTreeSet::new(),
            shared_groups: BTreeMap::new(),
            results: Results::default(),
            expiry: ordinary.rules().now + LEASE,
            settled: (0, 0),
        })
    }

    pub fn is_empty(&self) -> bool {
        self.offers.is_empty() && self.results.is_empty()
    }

    pub const fn bytes(&self) -> usize {
        self.body_bytes + self.lanes.index().tally().bytes
    }

    pub const fn results(&self) -> &Results {
        &self.results
    }

    pub const fn results_mut(&mut self) -> &mut Results {
        &mut self.results
    }

    pub fn is_ready(&self) -> bool {
        choose::is_ready(&self.lanes, &self.retry)
    }

    pub fn ready_topics(&self) -> impl Iterator<Item = TopicId> {
        choose::ready_topics(&self.lanes, &self.retry)
    }

    pub const fn supply(&self) -> Supply<'_> {
        Supply { lanes: &self.lanes, retry: &self.retry }
    }

    pub fn set_roster(&mut self, roster: Option<Arc<Roster>>) {
        self.lanes.set_roster(roster);
    }

    /// Whether a message is in a call, or waits for a time.
    pub fn is_moving(&self, ordinary: &Lanes) -> bool {
        let index = self.lanes.index();
        let now = self.lanes.rules().now;
        index.tally().lanes_in_flight > 0
            || self.lanes.next_due().is_some()
            || choose::throttled_until(&self.lanes, &self.retry).is_some()
            || self.shared.iter().filter_map(|id| ordinary.get(*id)).any(|lane| lane.is_postponed(now))
    }

    pub fn deadline(&self) -> Option<Instant> {
        let throttle = choose::throttled_until(&self.lanes, &self.retry);
        let expiry = (!self.offers.is_empty()).then_some(self.expiry);
        [self.lanes.next_due(), throttle, expiry].into_iter().flatten().min()
    }

    /// Renews the offers that exist, and adds the messages that fit. The command offers the others again.
    pub fn offer(&mut self, slice: StoredSlice, is_letter: bool, refusal: Option<&str>, mut ordinary: Intake<'_>) {
        self.refresh_if_idle(ordinary.lanes);
        let now = self.lanes.rules().now;
        // A lane takes only ascending ids. Once it has turned a message away, later ones must not overtake that.
        let mut closed = BTreeSet::new();
        for ((name, _), part) in split(vec![slice], self.lanes.rules(), None) {
            let mut rest = Some(part);
            while let Some(Ok((slice, later))) = rest.take().map(|rest| rest.split_front(1, usize::MAX)) {
                rest = later;
                let id = ordinal(slice.first);
                // A call can reach beyond the backlog after an interrupt, and its success finishes everything below its end.
                let has_passed = |lane: &Lane| lane.backlog.end() > id || lane.flight > Some(id);
                let is_late = |name| closed.contains(&name) || self.lanes.get(name).is_some_and(has_passed);
                if is_letter && self.results.is_withdrawn(slice.first) {
                    continue;
                } else if let Some(known) = self.offers.get_mut(&id) {
                    known.until = now + LEASE;
                } else if self.results.answers(slice.first, is_letter, None) {
                    continue;
                } else if let Some(reason) = refusal {
                    self.results.add(slice.first, untried(reason), is_letter, None, now);
                } else if name.is_some_and(is_late) || self.offers.len() >= MAX_OFFERS || self.body_bytes >= MAX_BYTES {
                    closed.extend(name);
                } else if self.has_rules_of(ordinary.lanes) {
                    self.add(name, slice, is_letter, now + LEASE, &mut ordinary);
                }
            }
        }
        if let Some(reason) = refusal {
            self.refuse(reason);
        }
    }

    /// Gives up the messages that are not in a call.
    pub fn refuse(&mut self, reason: &str) {
        for offer in self.withdraw(|_| true) {
            self.add_result(&offer, untried(reason));
        }
    }

    pub fn next_step(&mut self, calls: &mut Calls, mut limits: CallLimits<'_>) -> Option<Step> {
        let leader = Selector { lanes: &self.lanes, retry: &self.retry, record: None }.next_leader(limits.recipient, calls)?;
        limits.recipient.wall_ms = None;
        limits.covers = None;
        if !self.bodies.has(leader.lane.first()) {
            for offer in self.offers.values() {
                self.bodies.insert(offer.slice.clone());
            }
        }
        if self.lanes.rules().ordering == Ordering::None {
            // No read can bring messages for the other connections, so these are shared among them.
            let ready = u32::try_from(self.lanes.index().count_all(leader.company)).unwrap_or(u32::MAX);
            limits.capacity.messages = limits.capacity.messages.min(ready.div_ceil(limits.capacity.connections.max(1)));
        }
        let retry = self.offers.get(&leader.lane.first()).and_then(|offer| offer.attempt).map(|attempt| attempt.retry);
        if retry.is_some() {
            // A call has one number of attempts, and its failure has to count for the right job.
            limits.capacity.messages = 1;
        }
        let mut plan = Plan::new(calls.next_id(), leader, &self.lanes, &mut self.bodies, &self.retry, limits, None)?;
        if let Plan::Call { request, call, .. } = &mut plan {
            request.is_redelivery = true;
            request.is_retry = retry.is_some();
            request.attempts = retry.map_or(request.attempts, |retry| retry.attempts);
            request.suspicion.losses = request.suspicion.losses.max(retry.map_or(0, |retry| retry.crashes));
            request.share.is_redrive = true;
            call.is_redelivery = true;
        }
        plan.carry_out(&mut self.lanes, &mut self.bodies, &mut self.retry, calls)
    }

    /// Makes a call of a letter that a worker is running, because the partition's previous owner has redriven it.
    pub fn adopt(
        &mut self,
        slice: &StoredSlice,
        may_be_earlier: bool,
        calls: &mut Calls,
        mut ordinary: Intake<'_>,
    ) -> Result<Request, Unadopted> {
        self.refresh_if_idle(ordinary.lanes);
        let id = ordinal(slice.first);
        let name = self.lanes.rules().lane_of(slice.messages().flatten().next().as_ref());
        if !self.offers.contains_key(&id) {
            if !self.has_rules_of(ordinary.lanes) || name.is_some_and(|name| self.shared.contains(&name)) {
                return Err(Unadopted::Never);
            }
            // No command has offered it, so it is withdrawn as soon as it is not in this call.
            self.add(name, slice.clone(), true, self.lanes.rules().now, &mut ordinary);
        }
        if name.and_then(|name| ordinary.lanes.get(name)).is_some_and(|lane| lane.flight.is_some()) {
            return Err(Unadopted::NotYet);
        }
        match adoption::adopt(&mut self.lanes, calls, &[slice.first], Ordinal::MAX, true)? {
            Adoption::Done(request) => {
                if let Some(offer) = self.offers.get_mut(&id) {
                    offer.earlier_run = may_be_earlier.then_some(request.call);
                }
                Ok(request)
            }
            Adoption::Load | Adoption::Hidden(_) | Adoption::Unread(_) => Err(Unadopted::Never),
        }
    }

    pub const fn replies<'a>(&'a mut self, calls: &'a mut Calls, pacer: Option<&'a mut Pacer>) -> Replies<'a> {
        let Self { lanes, bodies, retry, .. } = self;
        Replies { lanes, bodies, calls, retry, pacer, poison: Poison::ONE_ATTEMPT }
    }

    /// `ordinary` has the subscriber's current options.
    pub fn wake(&mut self, cause: Cause, ordinary: &mut RetryState) {
        if cause == Cause::NewOptions {
            self.retry = ordinary.fork();
        } else if cause == Cause::Recovery {
            self.retry.reset();
        }
        fail::wake_all(&mut self.lanes, cause, &mut self.retry, Poison::ONE_ATTEMPT);
    }

    /// Follows the time and the changes in both sets of lanes.
    pub fn settle(&mut self, ordinary: &mut Lanes, pacer: Option<&Pacer>) {
        let now = ordinary.rules().now;
        self.lanes.advance(now);
        self.lanes.set_interval(ordinary.rules().interval);
        self.lanes.set_limit(ordinary.rules().limit);
        let is_outdated = !self.has_rules_of(ordinary);
        if self.lanes.revision() != self.settled.1 || now >= self.expiry || is_outdated {
            self.fail_unserved();
            self.collect_results();
            self.withdraw(|offer| offer.until <= now || is_outdated);
        }
        if now >= self.expiry {
            let times = self.offers.values().map(|offer| offer.until).chain(self.results.expire(now));
            self.expiry = times.filter(|time| *time > now).min().unwrap_or(now + LEASE);
        }
        if self.settled != (ordinary.revision(), self.lanes.revision()) {
            self.shared.retain(|name| share_key(*name, &mut self.lanes, ordinary, pacer));
            self.shared_groups.retain(|group, offers| {
                share_limit(*group, &mut self.lanes, ordinary, pacer);
                share_limit(*group, ordinary, &self.lanes, None);
                *offers > 0
            });
            pace_new_keys(&mut self.lanes, pacer);
            self.settled = (ordinary.revision(), self.lanes.revision());
        }
    }

    #[cfg(any(test, feature = "checks"))]
    pub fn check(&self, ordinary: &Lanes, calls: &Calls) -> Result<(), &'static str> {
        self.lanes.check(0, Ordinal::MAX)?;
        calls.check(&self.lanes, true)?;
        let bytes: usize = self.offers.values().map(|offer| offer.slice.bytes.len()).sum();
        let is_in_call = |lanes: &Lanes, name| lanes.get(name).is_some_and(|lane| lane.flight.is_some());
        if self.lanes.index().tally().messages != self.offers.len() as u64 || bytes != self.body_bytes {
            Err("the offers differ from the redriven lanes")
        } else if self.shared.iter().any(|name| is_in_call(ordinary, *name) && is_in_call(&self.lanes, *name)) {
            Err("a key is in two calls")
        } else {
            Ok(())
        }
    }

    /// Without offers, it can take the current names, and forget earlier failures.
    fn refresh_if_idle(&mut self, ordinary: &Lanes) {
        if self.offers.is_empty() {
            self.lanes = lanes_like(ordinary);
            self.settled = (0, 0);
            self.retry.reset();
        }
    }

    pub fn lane(&self, name: LaneId) -> Option<&Lane> {
        self.lanes.get(name)
    }

    /// Whether both sets still give a key's lane the same name.
    fn has_rules_of(&self, ordinary: &Lanes) -> bool {
        let naming = |lanes: &Lanes| (lanes.rules().ordering, lanes.rules().sorting, lanes.rules().naming.generation);
        naming(&self.lanes) == naming(ordinary)
    }

    fn add(&mut self, name: Option<LaneId>, slice: StoredSlice, is_letter: bool, until: Instant, ordinary: &mut Intake<'_>) {
        let id = ordinal(slice.first);
        let run = Run { start: Mark { after: id.saturating_sub(1), offset: id }, first: id, count: 1 };
        Intake { lanes: &mut self.lanes, record: None, pacer: None }.add_apart(name, &slice, |lane| lane.backlog.push(run));
        let name = name.filter(|name| Group::of_parallel(*name).is_none());
        if let Some(name) = name {
            // This also loads the key's ordinary lane, which may be deferred.
            ordinary.add(Some(name), &slice, |lane| lane.is_lent = true);
            self.shared.insert(name);
        }
        let Some(lane) = name.or_else(|| Some(self.lanes.at(id)?.0)) else { return };
        if self.lanes.get(lane).is_some_and(Lane::has_group) {
            *self.shared_groups.entry(Group::of(lane)).or_default() += 1;
        }
        // A copy does not keep the rest of the offer in memory.
        let slice = StoredSlice { bytes: slice.bytes.to_vec().into(), ..slice };
        self.body_bytes += slice.bytes.len();
        self.bodies.insert(slice.clone());
        self.offers.insert(id, RedriveOffer { slice, lane, is_letter, until, attempt: None, earlier_run: None });
    }

    fn remove(&mut self, id: Ordinal) -> Option<RedriveOffer> {
        let offer = self.offers.remove(&id)?;
        if let Some(offers) = self.shared_groups.get_mut(&Group::of(offer.lane)) {
            *offers -= 1;
        }
        self.body_bytes -= offer.slice.bytes.len();
        self.bodies.take(id, 1, usize::MAX);
        Some(offer)
    }

    /// The command would otherwise wait for as long as a topic is paused or has no worker.
    fn fail_unserved(&mut self) {
        if self.lanes.index().topics().is_empty() {
            return;
        }
        let error = |(id, lane): (LaneId, &Lane)| {
            let (why, topic) = self.lanes.unserved(lane)?;
            lane.flight.is_none().then(|| (id, why.describe(topic)))
        };
        for (id, error) in self.lanes.iter().filter_map(error).collect::<Vec<_>>() {
            let first = self.lanes.get(id).map(Lane::first);
            if let Some(attempt) = first.and_then(|first| self.offers.get_mut(&first)?.attempt.as_mut()) {
                attempt.is_unserved = true;
            }
            self.lanes.update(id, |lane| poison::condemn(lane, lane.first() + 1, &error));
        }
    }

    /// A message has failed if it was given up as poison, and was accepted if it has left its lane.
    fn collect_results(&mut self) {
        let now = self.lanes.rules().now;
        for letter in poison::letters(&self.lanes, MAX_OFFERS) {
            let Some(offer) = self.remove(ordinal(letter.id)) else { continue };
            poison::finish_letter(&mut self.lanes, letter.id);
            self.retry.reset();
            // If no command is waiting for the error, the next one has to try the message.
            if offer.until > now {
                let error = sanitized(&letter.error, MAX_ERROR_BYTES);
                let is_unserved = offer.attempt.is_some_and(|attempt| attempt.is_unserved);
                self.add_result(&offer, Err(if is_unserved { Unaccepted::Untried(error) } else { Unaccepted::Failed(error) }));
            }
        }
        let count = self.offers.len().saturating_sub(self.lanes.index().tally().messages.try_into().unwrap_or(usize::MAX));
        let has_left =
            |id, offer: &RedriveOffer| self.lanes.get(offer.lane).is_none_or(|lane| lane.backlog.is_empty() || lane.first() > id);
        let accepted: Vec<Ordinal> =
            self.offers.iter().filter(|(id, offer)| has_left(**id, offer)).map(|(id, _)| *id).take(count).collect();
        for id in accepted {
            if let Some(offer) = self.remove(id) {
                self.add_result(&offer, Ok(()));
            }
        }
    }

    fn add_result(&mut self, offer: &RedriveOffer, result: Result<(), Unaccepted>) {
        let id = offer.slice.first;
        if result.is_ok() || !self.results.is_withdrawn(id) {
            self.results.add(id, result, offer.is_letter, offer.attempt, self.lanes.rules().now);
        }
    }

    /// Removes these offers unless they are in a call, each with the later ones of its lane.
    fn withdraw(&mut self, is_withdrawn: impl Fn(&RedriveOffer) -> bool) -> Vec<RedriveOffer> {
        let mut shortened = BTreeSet::new();
        let mut ids = Vec::new();
        for (&id, offer) in &self.offers {
            if is_withdrawn(offer) && self.lanes.get(offer.lane).is_some_and(|lane| lane.flight.is_none_or(|to| to <= id)) {
                self.lanes.adjust(offer.lane, |lane| lane.backlog.truncate(id));
                shortened.insert(offer.lane);
            }
            if shortened.contains(&offer.lane) {
                ids.push(id);
            }
        }
        ids.into_iter().filter_map(|id| self.remove(id)).collect()
    }
}

/// An empty set with the same names and clock, in which nothing expires or is given up.
fn lanes_like(ordinary: &Lanes) -> Lanes {
    ordinary.emptied(ordinary.rules().afresh(), Mark::default())
}

fn untried(reason: &str) -> Result<(), Unaccepted> {
    Err(Unaccepted::Untried(sanitized(reason, MAX_ERROR_BYTES)))
}
