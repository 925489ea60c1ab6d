//! Keeps a partition from sending messages that may be running or finished elsewhere.
//!
//! The checkpoint says whether there were workers, and lists their slow jobs. Once a consumer can reach the next owner, that sends nothing
//! for [`JOB_GRACE`], which covers the jobs that were too new for the list. After that, only the listed jobs of absent workers wait.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hqueue_metadata::{Progress, StoredEpoch};
use hqueue_protocol::id::MessageId;
use tokio::time::Instant;

use super::carried::Carried;
use super::finished::{Finished, Proof};
use super::lineages::Lineages;
use super::listing::{self, Jobs};
use super::predecessors::Predecessors;
use super::redriven::Redriven;
use crate::call::{CallId, Reply, Request};
use crate::choose::adoption::Unadopted;
use crate::ending::IdRanges;
use crate::epoch::Epoch;
use crate::ids::{Ordinal, id_of, ordinal};
use crate::lanes::{CallState, Calls, Job, OpenCall};

/// How long a responsive worker needs to report, after its stream broke or a partition got a new owner.
pub const JOB_GRACE: Duration = Duration::from_secs(3);
/// A large fleet takes longer to return, so the grace period lasts until no worker has reported for this long.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// Workers that keep reconnecting must not hold the partition for good.
const MAX_GRACE: Duration = Duration::from_secs(15);
/// A claim that has met a store error is made again after this long.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// An error that outlasts this is probably about the claimed messages alone, and no longer holds the others.
const MAX_FAILING_TIME: Duration = Duration::from_secs(60);
/// These take 5 KB of the checkpoint. The oldest give way, since they have most likely run again.
const MAX_AHEAD: usize = 256;

#[derive(Clone, Copy, Debug)]
pub enum HoldEvent<'a> {
    /// Whether any consumer of the subscription is a worker.
    HasWorkers(bool),
    /// A consumer can reach this broker.
    Reachable,
    /// A worker brought results for this partition at this time.
    Reported(Instant),
    /// The next owner has to wait for this worker if it finds the call unfinished. `message` is `None` for a batch.
    Running { call: CallId, worker: Option<u64>, message: Option<MessageId> },
    /// The worker runs only these messages of the call, and it is unknown what became of the earlier ones.
    Ahead { call: CallId, ids: &'a [MessageId] },
    /// The call is about to complete without a result, although its messages may have run.
    InDoubt(CallId),
    /// The same, and its worker goes on and reports to whoever owns the partition next.
    Released(CallId),
    /// Whether a former owner has calls in flight, and the token of their results.
    FormerCalls(Option<u64>),
    /// The first half of [`Recovery::Collect`] is done.
    ResultsApplied,
    /// This worker has not reported, and calls now stand in for its listed jobs.
    Absent(u64),
    /// All of it is done. If the partition `is_leaving`, its next owner has to do it again.
    Collected { is_leaving: bool },
    /// [`Recovery::Store`] has ended. If it has failed, delivery goes on. Until a write succeeds, a crash leads back to the previous epoch.
    Stored(Epoch),
    /// The stored progress has been copied, as for a backup. The results of later pushes must not count for the copy.
    Copied,
}

/// What the caller has to do before messages can be sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recovery {
    WaitUntil(Instant),
    /// Claim the results that workers have reported. Then claim their running jobs, and those of these jobs whose workers are absent.
    Collect(Jobs),
    /// Store the record and the checkpoint, which has this new epoch.
    Store(Epoch),
}

/// The wait for workers to report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wait {
    None,
    /// It begins when workers can reach the broker.
    Due,
    Grace {
        began: Instant,
        until: Instant,
    },
}

/// How far [`Recovery::Collect`] has come. Another wait can begin meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Collecting {
    Nothing,
    Results,
    Jobs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EpochState {
    /// No push has had it. An idle partition leaves it to the periodic write.
    New,
    /// A push waits for it to be stored.
    Needed,
    InUse,
    /// A former owner has used it for ids up to this one. Later ids may belong to other messages, if the log has lost its end.
    Inherited(MessageId),
}

#[derive(Debug)]
pub struct Hold {
    wait: Wait,
    collecting: Collecting,
    has_workers: bool,
    /// Set while workers may have jobs or results, which is what the checkpoint tells the next owner.
    epoch: Option<(Epoch, EpochState)>,
    /// Jobs without a call, whose workers have yet to report.
    awaited: BTreeSet<Job>,
    redriven: Redriven,
    /// By worker: the messages of its larger pushes, while calls stand in for it. Only the first message of each key has such a call.
    held: BTreeMap<u64, Vec<Job>>,
    carried: Carried,
    lineages: Lineages,
    predecessors: Predecessors,
    /// The token of a former owner's calls. It is 0 once a seek has made their results void.
    former: Option<u64>,
    /// The newest message that a former owner can have sent, or 0 if the checkpoint had passed it.
    inherited_to: Ordinal,
    /// The messages up to this one may have run without a known result.
    started_to: Ordinal,
    /// Some of them have been sent again, and the checkpoint has yet to pass the others.
    is_repeating: bool,
    /// This owner or a former one may have sent the messages up to this one again. It is stored before the first push of an epoch.
    repeated_to: Ordinal,
    /// What `repeated_to` and the epoch were when this owner took over.
    former_repeated_to: Ordinal,
    former_epoch: Option<Epoch>,
    /// Messages that have run ahead of an unfinished one. Other brokers still have the names and results of those runs.
    ahead: BTreeSet<MessageId>,
    /// A seek or a new order has released a job, so one that cannot be adopted is no sign of lost results.
    is_repositioned: bool,
    failing_since: Option<Instant>,
    revision: u64,
    random: fastrand::Rng,
}

impl Hold {
    /// `last` is the newest id of the log, if there are messages after the checkpoint.
    pub(crate) fn new(progress: &Progress, checkpoint: MessageId, last: Option<MessageId>, mut random: fastrand::Rng) -> Self {
        let mut hold = Self {
            wait: Wait::None,
            collecting: Collecting::Nothing,
            has_workers: progress.has_workers,
            epoch: progress.has_workers.then(|| (Epoch::random(&mut random), EpochState::New)),
            awaited: BTreeSet::new(),
            redriven: Redriven::new(progress),
            held: BTreeMap::new(),
            carried: Carried::new(),
            lineages: Lineages::new(progress.lineages.clone()),
            predecessors: Predecessors::default(),
            former: progress.former_calls,
            inherited_to: last.map_or(0, ordinal),
            started_to: progress.started_to.map_or(0, ordinal),
            is_repeating: false,
            repeated_to: progress.repeated_to.map_or(0, ordinal),
            former_repeated_to: progress.repeated_to.map_or(0, ordinal),
            former_epoch: progress.epoch.map(|epoch| Epoch::from_bits(epoch.token)),
            ahead: progress.ahead.iter().copied().collect(),
            is_repositioned: false,
            failing_since: None,
            revision: progress.has_workers.into(),
            random,
        };
        if let Some(stored) = progress.epoch {
            hold.lineages.note_push(Epoch::from_bits(stored.token), stored.last.unwrap_or(MessageId::MAX));
        }
        // Later ids may belong to other messages, if the log has lost its end.
        hold.lineages.end_at(last.unwrap_or(checkpoint));
        if progress.has_void_record {
            hold.lose_record();
        }
        let Some(last) = last.filter(|_| progress.has_workers) else { return hold };
        hold.wait = Wait::Due;
        hold.started_to = ordinal(last);
        hold.awaited = listing::read(progress);
        if let Some(stored) = progress.epoch {
            let last = stored.last.map_or(last, |earlier| earlier.min(last));
            hold.epoch = Some((Epoch::from_bits(stored.token), EpochState::Inherited(last)));
            hold.predecessors = Predecessors::new(&progress.predecessors, last);
        }
        hold
    }

    pub(crate) fn handle(&mut self, event: HoldEvent<'_>, calls: &mut Calls, obsolete_to: CallId, now: Instant) {
        match event {
            HoldEvent::HasWorkers(has_workers) => self.has_workers = has_workers,
            HoldEvent::Reachable => self.begin_grace(now),
            HoldEvent::Reported(at) => {
                self.begin_grace(now);
                if let Wait::Grace { began, until } = &mut self.wait {
                    *until = (at + QUIET_TIME).min(*began + MAX_GRACE).max(*until);
                }
            }
            HoldEvent::Running { call, worker, message } if calls.find(call).is_some_and(|call| call.is_redelivery) => {
                self.revision += u64::from(self.redriven.set(call, worker.zip(message)));
            }
            HoldEvent::Running { call, worker, message } => {
                let epoch = calls.find(call).and_then(|call| call.epoch);
                calls.set_job(call, worker.map(|worker| Job { worker, message, is_running: message.is_some(), epoch }));
            }
            HoldEvent::Ahead { call, ids } => self.note_ahead(calls, call, ids),
            HoldEvent::InDoubt(call) => self.note_doubt(calls, call),
            HoldEvent::Released(call) => {
                self.wait = Wait::Due;
                self.is_repositioned |= call <= obsolete_to;
                self.redriven.release(call);
                self.awaited.extend(calls.find(call).into_iter().flat_map(OpenCall::jobs));
                // If the worker is back, its results count for the whole of its pushes.
                let held = self.take_held(calls, call);
                self.awaited.extend(held.into_iter().map(|job| Job { is_running: true, ..job }));
                self.note_doubt(calls, call);
            }
            HoldEvent::FormerCalls(token) => {
                self.former = token;
                self.revision += 1;
            }
            HoldEvent::ResultsApplied => self.collecting = Collecting::Jobs,
            HoldEvent::Absent(worker) => {
                let is_held = |job: &&Job| job.worker == worker && !job.is_running && job.message.is_some();
                self.held.insert(worker, self.awaited.iter().filter(is_held).copied().collect());
            }
            HoldEvent::Collected { is_leaving } => {
                self.collecting = Collecting::Nothing;
                if is_leaving {
                    self.wait = Wait::Due;
                } else if self.wait == Wait::None {
                    self.awaited.clear();
                    self.redriven.forget_released();
                    self.failing_since = None;
                    self.replace_epoch(Epoch::next);
                }
            }
            HoldEvent::Stored(epoch) if self.epoch == Some((epoch, EpochState::Needed)) => {
                self.epoch = Some((epoch, EpochState::InUse));
                self.carried.set_first_call(calls.next_id());
            }
            HoldEvent::Stored(_) => {}
            HoldEvent::Copied => self.replace_keeping_successes(|_, random| Epoch::random(random)),
        }
    }

    /// Follows every event that can begin or end a job.
    #[inline]
    pub(crate) fn settle(&mut self, calls: &mut Calls, checkpoint: Ordinal) {
        self.is_repeating &= checkpoint < self.started_to;
        while self.ahead.first().is_some_and(|id| ordinal(*id) <= checkpoint || self.ahead.len() > MAX_AHEAD) {
            self.ahead.pop_first();
        }
        self.predecessors.forget_passed(checkpoint);
        let may_have_jobs = self.has_workers || self.is_waiting() || (self.epoch.is_some() && calls.count() > 0);
        if may_have_jobs != self.epoch.is_some() {
            self.epoch = may_have_jobs.then(|| (Epoch::random(&mut self.random), EpochState::New));
            self.predecessors = Predecessors::default();
            self.revision += 1;
        }
        self.revision += u64::from(calls.take_job_change());
    }

    /// A call is about to complete.
    #[inline]
    pub(crate) fn on_reply(&mut self, calls: &Calls, call: CallId, reply: Reply) {
        if self.epoch.is_some() && matches!(reply, Reply::All | Reply::Rejected | Reply::Failed(_)) {
            self.carried.add(calls, call);
        }
        if !self.held.is_empty() {
            self.take_held(calls, call);
        }
        self.revision += u64::from(self.redriven.set(call, None));
        // The message stays unfinished, but its run is over. It must not wait for that worker, which may be about to exit.
        let has_ended = matches!(reply, Reply::Busy { .. } | Reply::Deferred(_) | Reply::Rejected | Reply::Failed(_));
        if has_ended && let Some(Job { message: Some(id), is_running: true, worker, .. }) = calls.job_of(call) {
            let runs: Vec<Job> = self.awaited_with(id).filter(|job| job.is_running && job.worker == worker).copied().collect();
            for run in runs {
                self.revision += u64::from(self.awaited.remove(&run));
            }
        }
    }

    /// Whether jobs are listed only until the next write of the record.
    pub(crate) const fn awaits_write(&self) -> bool {
        self.carried.awaits_write()
    }

    pub(crate) const fn begin_write(&mut self) {
        self.carried.begin_write();
    }

    pub(crate) fn end_write(&mut self, is_stored: bool) {
        self.revision += u64::from(self.carried.end_write(is_stored));
    }

    pub(crate) fn next_step(&mut self, now: Instant) -> Option<Recovery> {
        match (self.wait, self.epoch) {
            (Wait::Grace { until, .. }, _) if now < until => Some(Recovery::WaitUntil(until)),
            (Wait::Grace { .. }, _) => {
                self.wait = Wait::None;
                self.collecting = Collecting::Results;
                Some(Recovery::Collect(listing::by_worker(&self.awaited)))
            }
            (_, Some((epoch, EpochState::Needed))) => Some(Recovery::Store(epoch)),
            _ => None,
        }
    }

    #[inline]
    pub(crate) const fn has_step(&self) -> bool {
        matches!(self.wait, Wait::Grace { .. }) || matches!(self.epoch, Some((_, EpochState::Needed)))
    }

    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.has_step() || self.former.is_some() || self.collecting != Collecting::Nothing
    }

    /// A consumer is ready for a call. Returns false if the call has to wait.
    #[inline]
    pub(crate) fn admit_call(&mut self, now: Instant) -> bool {
        self.begin_grace(now);
        if let Some((_, state @ EpochState::New)) = &mut self.epoch {
            *state = EpochState::Needed;
            // The periodic write may have stored the epoch already.
            self.revision += u64::from(self.started_to > self.repeated_to);
            self.repeated_to = self.repeated_to.max(self.started_to);
        }
        !self.is_active()
    }

    /// A call that begins with this message is about to be sent.
    #[inline]
    pub(crate) fn on_send(&mut self, calls: &mut Calls, request: &mut Request, first: MessageId) {
        self.is_repeating |= !request.is_redelivery && ordinal(first) <= self.started_to;
        self.redriven.stop_passing_on();
        self.stamp(request, first);
        if let Some((epoch, slice)) = request.epoch.zip(request.slices.last()) {
            self.lineages.note_push(epoch, slice.last);
            calls.set_epoch(request.call, Some(epoch));
        }
    }

    /// Whether a run of this message that has ended does not count, because it may precede a replay or the repeat of an earlier message.
    pub fn is_outdated(&self, id: MessageId, epoch: Option<Epoch>) -> bool {
        let may_be_replayed = epoch.is_some_and(|epoch| !self.lineages.covers(epoch, id));
        let may_be_ahead = self.ahead.contains(&id) && !epoch.is_some_and(|epoch| self.accepts(Proof::Epoch(epoch), id));
        may_be_replayed || may_be_ahead
    }

    /// Whether a worker or a former owner may yet report that this message is running or finished.
    pub fn may_hear_of(&self, id: MessageId) -> bool {
        (self.is_waiting() || self.former.is_some()) && self.may_have_run(id)
    }

    /// Whether this message may have had a run that the stored progress does not show.
    pub fn may_have_run(&self, id: MessageId) -> bool {
        ordinal(id) <= self.started_to.max(self.inherited_to)
    }

    /// Whether this job was running when the partition was taken over, and its worker has yet to report.
    pub fn lists(&self, id: MessageId) -> bool {
        self.awaited_with(id).any(|job| job.is_running)
    }

    /// Whether this worker had this message when the partition was taken over or its job was released, and is still awaited.
    pub fn lists_for(&self, worker: u64, id: MessageId) -> bool {
        self.awaited_with(id).any(|job| job.worker == worker)
    }

    /// The same for a redrive of this message, if no replay has come since.
    pub fn lists_redrive(&self, worker: u64, id: MessageId) -> bool {
        self.redriven.contains((worker, id))
    }

    /// The same for any worker.
    pub fn lists_any_redrive(&self, id: MessageId) -> bool {
        self.redriven.has_message(id)
    }

    /// Whether a run that began in this epoch has missed a grace period, so that an earlier message of its key may have run again after it.
    pub(super) fn is_too_late(&self, id: MessageId, epoch: Option<Epoch>, has_ended: bool) -> bool {
        let may_precede_repeat = if has_ended {
            ordinal(id) <= self.repeated_to
        } else {
            // A late worker may be running the next job of a key that this owner has kept for it.
            ordinal(id) <= self.former_repeated_to && epoch != self.former_epoch
        };
        let is_listed = || self.awaited_with(id).any(|job| job.epoch == epoch);
        let is_earlier = epoch.is_some_and(|epoch| Some(epoch) != self.present_epoch() && !self.predecessors.covers(epoch, id));
        let has_missed_earlier_wait = is_earlier && may_precede_repeat && !is_listed();
        has_missed_earlier_wait || (self.is_repeating && !self.is_waiting())
    }

    /// The epoch in which an adopted run of this message began. `named` is what its worker says, and is `None` if that is absent.
    pub(super) fn epoch_of_run(&self, id: MessageId, named: Option<Epoch>) -> Option<Epoch> {
        named.or_else(|| self.awaited_with(id).find_map(|job| job.epoch)).or(self.present_epoch())
    }

    /// Adds what a worker is told about a call that begins with this message.
    pub(super) fn stamp(&self, request: &mut Request, first: MessageId) {
        let has_failed = request.attempts > 0 || request.suspicion.failures > 0 || request.suspicion.losses > 0;
        request.may_have_run |= has_failed || request.is_redelivery || ordinal(first) <= self.started_to;
        request.epoch = self.present_epoch().filter(|_| !request.is_redelivery);
    }

    /// The messages between these two are going to be delivered again, whatever their results were.
    pub(crate) fn reposition(&mut self, after: MessageId, read_to: Ordinal) {
        self.lineages.end_at(after);
        self.redriven.forget_earlier();
        if self.former.is_some() {
            self.former = Some(0);
            self.revision += 1;
        }
        if self.epoch.is_some() {
            self.started_to = self.started_to.max(read_to).max(self.inherited_to);
        }
        self.void();
    }

    /// The former owner's record is gone, so the messages that it has finished beyond the checkpoint run again.
    pub(crate) fn lose_record(&mut self) {
        self.started_to = self.started_to.max(self.inherited_to);
    }

    /// Starts a new lineage, so that no result of an earlier push counts.
    pub(crate) fn void(&mut self) {
        self.replace_epoch(|_, random| Epoch::random(random));
    }

    /// A message's attempts start again, so an earlier failure could pass for that of its next run.
    pub(crate) fn void_failures(&mut self) {
        self.replace_keeping_successes(Epoch::next);
    }

    /// The call holds back the messages before these. The job has to run again after them, so its result must never count.
    pub(super) fn note_ahead(&mut self, calls: &mut Calls, call: CallId, ids: &[MessageId]) {
        if let Some(call) = calls.get_mut(call) {
            call.state = CallState::Ahead { ids: ids.into(), job: call.state.job() };
            self.started_to = self.started_to.max(ids.last().copied().map_or(0, ordinal));
            self.ahead.extend(ids.last());
            self.void();
        }
    }

    /// The runs of a result that are valid and reach beyond this checkpoint, whether or not their order lets a claim apply them.
    pub fn valid_runs(&self, result: &Finished, checkpoint: MessageId) -> IdRanges {
        let runs = result.runs.iter().map(|run| id_of(run.0.start)..=id_of(run.0.end - 1));
        runs.filter(|ids| *ids.end() > checkpoint && self.accepts_result(result, *ids.end())).collect()
    }

    /// Whether a run of this message under this proof can count, whichever worker reports it.
    pub fn accepts(&self, proof: Proof, id: MessageId) -> bool {
        self.accepts_from(proof, id, |_| true) || self.accepts_success(proof, id)
    }

    /// Whether this result counts for this message.
    pub(super) fn accepts_result(&self, result: &Finished, id: MessageId) -> bool {
        self.accepts_from(result.proof, id, |worker| result.worker_id == Some(worker))
            || (result.is_consumed() && self.accepts_success(result.proof, id))
    }

    fn accepts_success(&self, proof: Proof, id: MessageId) -> bool {
        matches!(proof, Proof::Epoch(epoch) if self.predecessors.covers(epoch, id))
    }

    /// A result of an earlier epoch counts only for a listed job that its reporter began in that epoch. Any other is the result of a
    /// former run, which may precede the repeat of an earlier job of its key.
    fn accepts_from(&self, proof: Proof, id: MessageId, is_reporter: impl Fn(u64) -> bool) -> bool {
        #[cfg(test)]
        if super::planted::FAULT.get() == Some(super::planted::Fault::AcceptsStaleResults) {
            return true;
        }
        match (proof, self.epoch) {
            (Proof::Token(token), _) => token != 0 && self.former == Some(token),
            (Proof::Epoch(_), Some((_, EpochState::Inherited(last)))) if id > last => false,
            (Proof::Epoch(reported), Some((epoch, _))) => {
                // A long job outlasts a backup, which starts a new lineage and replays nothing.
                let is_unreplayed = || self.lineages.covers(reported, id) && !self.ahead.contains(&id);
                let is_own_run = |job: &Job| job.is_running && job.epoch == Some(reported) && is_reporter(job.worker);
                let is_listed = || self.awaited_with(id).any(is_own_run);
                reported == epoch || (is_listed() && (reported.has_lineage_of(epoch) || is_unreplayed()))
            }
            (Proof::Epoch(_), None) => false,
        }
    }

    /// A store error says nothing about a claim, so its messages stay held until it has been made again.
    pub(super) fn on_store_error(&mut self, now: Instant) -> Unadopted {
        #[cfg(test)]
        if super::planted::FAULT.get() == Some(super::planted::Fault::TakesErrorAsFinal) {
            return Unadopted::Never;
        }
        if now >= *self.failing_since.get_or_insert(now) + MAX_FAILING_TIME {
            return Unadopted::NotYet;
        }
        if self.wait == Wait::None {
            self.wait = Wait::Grace { began: now, until: now + RETRY_DELAY };
        }
        Unadopted::Later
    }

    pub(super) const fn is_repositioned(&self) -> bool {
        self.is_repositioned
    }

    /// Adds what the next owner has to know to the checkpoint at this id.
    pub(crate) fn describe(&self, calls: &Calls, checkpoint: MessageId, progress: &mut Progress) {
        let without_calls = self.awaited.iter().chain(self.carried.jobs()).copied();
        let jobs: BTreeSet<Job> = calls.jobs().chain(without_calls).collect();
        listing::write(&jobs, self.present_epoch(), progress);
        // A seek can pass a running job, whose success still has to remove its dead letter.
        let ended_to = jobs.iter().find_map(|job| job.message).map_or(checkpoint, |id| id.predecessor().min(checkpoint));
        // Such a job is adopted as a redrive, and may be of any lineage.
        let ended_to = if self.redriven.has_released() { MessageId::MIN } else { ended_to };
        self.redriven.describe(progress);
        progress.lineages = self.lineages.to_store(ended_to, self.present_epoch());
        progress.predecessors = self.predecessors.to_store();
        progress.has_workers = self.may_have_jobs();
        progress.ahead = self.ahead.iter().copied().collect();
        progress.former_calls = self.former;
        progress.started_to = (self.started_to > ordinal(checkpoint)).then(|| id_of(self.started_to));
        progress.repeated_to = (self.repeated_to > ordinal(checkpoint)).then(|| id_of(self.repeated_to));
        progress.epoch = self.epoch.map(|(epoch, state)| match state {
            EpochState::Inherited(last) => StoredEpoch::new(epoch.to_bits(), Some(last)),
            _ => StoredEpoch::new(epoch.to_bits(), None),
        });
    }

    /// Rises whenever the checkpoint has to be written although its position is the same. It starts from 0.
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether [`HoldEvent::Reachable`] would begin a grace period.
    pub fn is_due(&self) -> bool {
        self.wait == Wait::Due
    }

    /// Whether workers may have valid results, which have yet to be claimed.
    pub fn awaits_results(&self) -> bool {
        let has_pushes = matches!(self.epoch, Some((_, EpochState::InUse | EpochState::Inherited(_))));
        (has_pushes || !self.predecessors.is_empty()) && (self.wait != Wait::None || self.collecting == Collecting::Results)
    }

    /// Whether workers are reporting, or their reports are being applied.
    pub fn is_collecting(&self) -> bool {
        matches!(self.wait, Wait::Grace { .. }) || self.collecting != Collecting::Nothing
    }

    /// The messages of the jobs without a call, whose workers have yet to report.
    pub fn awaited_messages(&self) -> impl Iterator<Item = MessageId> {
        self.awaited.iter().filter_map(|job| job.message)
    }

    pub fn awaits_jobs(&self) -> bool {
        !self.awaited.is_empty()
    }

    pub const fn awaits_former_calls(&self) -> bool {
        self.former.is_some()
    }

    /// Whether a consumer is a worker, or a job is running or awaited.
    pub const fn may_have_jobs(&self) -> bool {
        self.epoch.is_some()
    }

    pub(super) fn begin_grace(&mut self, now: Instant) {
        if self.wait == Wait::Due {
            self.wait = Wait::Grace { began: now, until: now + JOB_GRACE };
            #[cfg(test)]
            if super::planted::FAULT.get() == Some(super::planted::Fault::SkipsGrace) {
                self.wait = Wait::Grace { began: now, until: now };
            }
        }
    }

    fn present_epoch(&self) -> Option<Epoch> {
        self.epoch.map(|(epoch, _)| epoch)
    }

    fn awaited_with(&self, id: MessageId) -> impl Iterator<Item = &Job> {
        let first = Job { message: Some(id), is_running: false, worker: 0, epoch: None };
        self.awaited.range(first..).take_while(move |job| job.message == Some(id))
    }

    fn is_waiting(&self) -> bool {
        self.wait != Wait::None || self.collecting != Collecting::Nothing
    }

    fn take_held(&mut self, calls: &Calls, call: CallId) -> Vec<Job> {
        calls.job_of(call).and_then(|job| self.held.remove(&job.worker)).unwrap_or_default()
    }

    fn note_doubt(&mut self, calls: &mut Calls, call: CallId) {
        let Some(call) = calls.get_mut(call).filter(|call| !call.is_redelivery) else { return };
        self.started_to = self.started_to.max(call.parts.last().map_or(0, |(_, end)| end - 1));
        // Repeating a single message takes no key backwards, and a wait ends with a new epoch anyway.
        if call.messages() > 1 && !self.awaits_results() {
            self.replace_epoch(Epoch::next);
        }
    }

    fn replace_keeping_successes(&mut self, next: fn(Epoch, &mut fastrand::Rng) -> Epoch) {
        let Some((epoch, state)) = self.epoch else { return };
        let sent_to = match state {
            EpochState::New | EpochState::Needed => None,
            EpochState::InUse => self.lineages.sent_to(epoch),
            EpochState::Inherited(last) => Some(last),
        };
        let predecessors = std::mem::take(&mut self.predecessors);
        self.replace_epoch(next);
        self.predecessors = predecessors;
        if let Some(sent_to) = sent_to {
            self.predecessors.add(epoch, sent_to);
        }
    }

    fn replace_epoch(&mut self, next: fn(Epoch, &mut fastrand::Rng) -> Epoch) {
        self.predecessors = Predecessors::default();
        if let Some((epoch, _)) = self.epoch {
            self.epoch = Some((next(epoch, &mut self.random), EpochState::New));
            self.carried.set_first_call(CallId::MAX);
            self.revision += 1;
        }
    }
}
