//! Passes each event and demand to the parts that it concerns, and moves between the phases.

mod positions;

use std::time::Duration;

use hqueue_metadata::{Ordering, Progress, SubscriptionConfig};
use hqueue_protocol::id::MessageId;
use hqueue_storage::delayed::Row;
use tokio::time::Instant;

use crate::account::EndingQueue;
use crate::call::{CallId, Capacity, Reply, Request};
use crate::choose::{self, Covers, Occurrences, Policy, Room, Step};
use crate::chunk::{Chunk, Position};
use crate::dispatch::{self, Dispatch};
use crate::ending::{Ending, How, IdRanges, Loss};
use crate::endpoints::KnownEndpoints;
use crate::event::{Action, Demand, Event, Losses, Need, Start};
use crate::fail::{self, Poison, Replies, RetryState, poison, single, skips};
use crate::ids::ordinal;
use crate::lanes::{Bodies, Calls, Cause, Class, Lanes, Naming, Pacer, Parallelism, Rules, Skips, Timeline, pace_new_keys};
use crate::phase::{Change, Phase};
use crate::read::{Cursor, Floor, Intake, ReadLimits, ReloadDepth, Restored, overflow, regroup, reload, replay};
use crate::record::{self, Damaged, Extent, Head, Loader, Query, Record, Recorder, Token};
use crate::redrive::Redrives;
use crate::report::{Details, Report, Running};
use crate::shares::{Bid, LastBid, Supply};
use crate::takeover::{Found, Hold, OpenClaim, Scope};
use crate::tasks::{Recipient, TopicId, Wanted};
use crate::upkeep::{self, Upkeep};

/// A write of the record visits every lane in memory, so a larger cache would hold up delivery for longer than it saves.
const MAX_ALLOWANCE: usize = 16 << 20;

#[derive(Debug)]
pub struct Delivery {
    phase: Phase,
    policy: Policy,
    poison: Poison,
    lanes: Lanes,
    bodies: Bodies,
    calls: Calls,
    account: EndingQueue,
    hold: Hold,
    claim: Option<Box<OpenClaim>>,
    cursor: Cursor,
    floor: Floor,
    occurrences: Occurrences,
    covers: Covers,
    retry: RetryState,
    /// Set with `--rate-per-key`.
    pacer: Option<Box<Pacer>>,
    recorder: Recorder,
    redrives: Option<Box<Redrives>>,
    endpoints: KnownEndpoints,
    last_resume: i64,
    /// The memory that the lanes may take.
    allowance: usize,
    /// The byte limit of the latest call.
    call_bytes: usize,
    reload_depth: ReloadDepth,
    last_bid: LastBid,
    /// An endpoint has asked for a call since the bodies were last dropped, so it is worth reading for the next one.
    is_served: bool,
}

impl Delivery {
    pub fn new(options: &SubscriptionConfig, start: Start, now: Instant) -> Self {
        let Start { checkpoint, progress, last, filter, last_resume, can_dead_letter, parallelism, endpoints, seed } = start;
        let policy = Policy::new(options, parallelism);
        let mut random = fastrand::Rng::with_seed(seed);
        let rules = Rules {
            ordering: options.ordering,
            sorting: policy.parallelism.sorting(),
            has_parallel: false,
            limit: policy.parallelism.per_key,
            naming: Naming::new(&mut random),
            interval: None,
            now,
            timeline: Timeline { instant: now, time: 0 },
            finished_below: 0,
            expired_below: 0,
            given_up_below: 0,
        };
        let floor = Floor::new(checkpoint);
        let phase = progress.record.map_or(Phase::Running, |token| Phase::Opening { token, change: None });
        let hold = Hold::new(&progress, checkpoint.id, last, fastrand::Rng::with_seed(!seed));
        let mut lanes = Lanes::new(rules, floor.mark());
        *lanes.skips_mut() = Skips::new(&progress);
        if progress.has_void_record {
            lanes.skips_mut().end_selected_cancels();
        }
        let restored = if progress.topics == filter { Restored::new(progress) } else { None };
        Self {
            phase,
            policy,
            poison: Poison::new(options, can_dead_letter),
            lanes,
            bodies: Bodies::default(),
            calls: Calls::default(),
            account: EndingQueue::default(),
            hold,
            claim: None,
            cursor: Cursor::new(Position { id: checkpoint.id, number: checkpoint.number }, filter, restored),
            floor,
            occurrences: Occurrences::default(),
            covers: Covers::default(),
            retry: RetryState::new(options, random.fork()),
            pacer: None,
            recorder: Recorder::new(random),
            redrives: None,
            endpoints: KnownEndpoints::new(endpoints),
            last_resume,
            allowance: MAX_ALLOWANCE,
            call_bytes: options.batch_bytes as usize,
            reload_depth: ReloadDepth::default(),
            last_bid: LastBid::default(),
            is_served: false,
        }
    }

    pub fn handle(&mut self, event: Event<'_>, now: Instant) -> Losses {
        self.advance(now);
        let mut losses = Losses::default();
        // The most frequent event finishes no message, so it leaves nothing to settle.
        let is_tick = matches!(event, Event::Tick { .. });
        let intake = Intake { lanes: &mut self.lanes, record: self.recorder.record(), pacer: self.pacer.as_deref() };
        match event {
            Event::Tick { memory } => {
                self.limit_memory(memory);
                if let Some(record) = self.recorder.record().filter(|_| self.lanes.index().topics().is_partly_stored()) {
                    record::take_stock(record, &mut self.lanes, self.allowance);
                }
            }
            Event::Review { wall_ms } => self.review(wall_ms),
            Event::Evict => {
                if std::mem::take(&mut self.bodies).bytes() > 0 {
                    self.reload_depth.on_bodies_dropped();
                }
                self.is_served = false;
            }

            Event::Read(chunk) => self.append(chunk),
            Event::Reloaded { from, chunk } => {
                reload::restore(
                    intake.lanes,
                    &mut self.bodies,
                    intake.record,
                    from,
                    chunk,
                    self.call_bytes,
                    &mut self.reload_depth,
                );
            }
            Event::Regrouped { from, chunk } => regroup::apply(intake, from, chunk, self.allowance, self.cursor.replay_mut()),
            Event::Searched(chunk) => self.occurrences.observe(&chunk, self.allowance / 4),
            Event::Removed(start) => self.follow_log(start),
            Event::Bypassed(how, messages) => self.account.add(how, IdRanges::new(), messages),
            Event::GiveUp(below) => self.lanes.give_up(ordinal(below)),
            Event::Expiring(below) => poison::set_running_aside(&mut self.lanes, &mut self.calls, ordinal(below)),
            Event::Renumbered(number) => self.renumber(number),

            Event::Completed { call, reply, error, time_left, task } => {
                self.account.add_reply(&self.calls, call, reply);
                self.hold.on_reply(&self.calls, call, reply);
                let reply = match &mut self.redrives {
                    Some(redrives) => redrives.judge_retry(&self.calls, call, reply, self.poison.for_task(&task).limit, &task),
                    None => reply,
                };
                self.replies(call).apply(call, reply, error, time_left, &task);
            }
            Event::Acknowledged { call, count } => {
                self.account.add_reply(&self.calls, call, Reply::First(count));
                self.replies(call).acknowledge(call, count);
            }
            Event::Succeeded { call, count, stored_to } => {
                if let Some(call) = self.calls.find(call) {
                    self.covers.on_success(call, count, ordinal(stored_to));
                }
            }
            Event::Kept { call, count } => self.replies(call).keep(call, count),
            Event::Late(call) => self.replies(call).note_late(call),
            Event::EndpointsChanged { current, has_removed } => {
                if self.endpoints.update(current, has_removed) {
                    self.wake(Cause::NewEndpoint);
                }
            }
            Event::Roster(roster) => {
                if let Some(redrives) = &mut self.redrives {
                    redrives.set_roster(roster.clone());
                }
                self.lanes.set_roster(roster);
                if let Some(record) = self.recorder.record_mut() {
                    record.review_topics();
                }
            }
            Event::Rerouted => self.wake(Cause::Reroute),
            Event::Recovered(task) => self.recover(task),

            Event::Hold(event) => {
                let obsolete_to = self.report().obsolete_to;
                self.hold.handle(event, &mut self.calls, obsolete_to, now);
            }
            Event::Claim(event) => {
                OpenClaim::handle(&mut self.claim, event);
                self.cursor.set_has_claim(self.claim.is_some());
            }

            Event::Scanned { query, rows, wall_ms } if query.is_head() => match self.open(query.token, rows, wall_ms) {
                Ok(is_found) => losses.is_record_missing = !is_found,
                Err(damage) => losses.damage = Some(damage),
            },
            Event::Scanned { query, rows, .. } => losses.damage = self.load(query, rows).err(),
            Event::Written { token, occasion, is_stored } => {
                self.hold.end_write(is_stored);
                self.upkeep().end_write(token, occasion, is_stored);
            }
            Event::RecordLost => match self.usable_record() {
                Some(record) if record.is_in_memory(&self.lanes) => self.recorder.forget(&mut self.lanes),
                Some(_) => self.phase = Phase::Abandoning,
                None => {}
            },
            Event::RecordDamaged => self.stop(),
            Event::CheckpointStored(id) => {
                let passed = ordinal(id).min(self.floor.mark().after);
                if self.usable_record().is_some_and(|record| record.end().after <= passed && record.absent().is_empty()) {
                    self.recorder.forget(&mut self.lanes);
                }
            }

            Event::DeadLettered(id) => self.end_letter(id, How::Dead),
            Event::LetterMissed(id) if ordinal(id) < intake.lanes.truncated_below() => {
                self.end_letter(id, How::Gone(Loss::Truncated))
            }
            Event::LetterMissed(id) => self.end_letter(id, How::Gone(Loss::Expired)),
            Event::LetterCancelled(id, topic) => self.end_letter(id, How::Cancelled(topic)),
            Event::DeadLettersDelayed => poison::set_aside(&mut self.lanes),
            Event::Offered { refusal: None, .. } if !self.phase.sends() => {}
            Event::Offered { slice, are_letters, refusal } => {
                let redrives = self.redrives.get_or_insert_with(|| Redrives::new(intake.lanes, self.retry.fork()));
                redrives.offer(slice, are_letters, refusal, intake);
            }
            Event::RetriesOffered(offers) => {
                let redrives = self.redrives.get_or_insert_with(|| Redrives::new(intake.lanes, self.retry.fork()));
                redrives.offer_retries(offers, self.phase.sends(), intake);
            }
            Event::RetriesWithdrawn { ids, interrupts } => {
                let redrives = self.redrives.get_or_insert_with(|| Redrives::new(intake.lanes, self.retry.fork()));
                redrives.withdraw_retries(&mut self.calls, ids, interrupts);
            }
            Event::OffersRefused(reason) => {
                if let Some(redrives) = &mut self.redrives {
                    redrives.refuse(reason);
                }
            }
            Event::ResultsTaken(ids) => {
                if let Some(redrives) = &mut self.redrives {
                    redrives.results_mut().take(ids);
                }
            }
            Event::LettersRemoved(ids) => {
                if let Some(redrives) = &mut self.redrives {
                    redrives.results_mut().on_removed(ids, now);
                }
            }

            Event::Seek(to, census) => self.seek(to, census),
            Event::Replay(to) => {
                self.lanes.skips_mut().end_at(to.id);
                self.replay(to);
            }
            Event::Rescan { filter, may_exclude } => self.rescan(filter, may_exclude),
            Event::Reconfigured(options, parallelism) => self.reconfigure(options, parallelism),
            Event::KeyInterval(interval) => self.limit_keys(interval),
            Event::Resume(time) => {
                self.last_resume = time;
                self.wake(Cause::Resume);
            }
            Event::ResumeMessage(id) => {
                self.hold.void_failures();
                single::resume(&mut self.lanes, ordinal(id));
            }
            Event::Skip(id) => poison::skip(&mut self.lanes, id),
            Event::Interrupt(message) => match &mut self.redrives {
                Some(redrives) if redrives.has(ordinal(message.id)) => redrives.interrupt(&mut self.calls, ordinal(message.id)),
                _ => single::interrupt(&mut self.lanes, &mut self.calls, message),
            },
            Event::SkipSelected(selection) => self.lanes.skips_mut().skip(selection),
            Event::CancelSelected(selection) => self.lanes.skips_mut().cancel(selection),
            Event::SkipsCompleted { skips, cancels } => self.lanes.skips_mut().forget_selections(skips, cancels),
            Event::Stop(id, stop) => self.lanes.skips_mut().stop_id(id, stop),
            Event::StopsRecorded(ids) => {
                let recorded_to = self.usable_record().filter(|record| record.is_stored()).map_or(0, |record| record.end().after);
                for id in ids.iter().filter(|id| ordinal(**id) <= recorded_to) {
                    self.lanes.skips_mut().forget_id(*id);
                }
            }
            Event::ReadToEnd(is_on) => self.cursor.read_to_end(is_on),
        }
        if losses.damage.is_some() {
            self.stop();
        } else if !is_tick {
            self.settle();
        }
        losses
    }

    pub fn poll(&mut self, demand: Demand<'_>, now: Instant) -> Option<Action> {
        self.advance(now);
        match demand {
            Demand::Look { .. } if !self.can_bid() => None,
            Demand::Look { capacity, can_read } => {
                let step = self.dispatch(capacity, can_read).look();
                self.settle_cancelled();
                step.map(|step| self.after(step))
            }
            Demand::Call { capacity, can_read, recipient } => self.next_call(capacity, can_read, recipient),
            Demand::Claim { can_read } => self.continue_claim(can_read),
            Demand::Recovery => self.hold.next_step(now).map(Action::Recover),
            Demand::ReadAhead { can_read } => match self.wanted_ahead(can_read) {
                0 => regroup::range(&self.lanes, self.recorder.record(), self.regroup_depth()?).map(Action::Regroup),
                messages => Some(Action::Read(messages)),
            },
            Demand::GivenUp => self.needs(Need::GivenUp).then(|| Action::Read(self.room().wanted_to_give_up())),
            Demand::Scan(rows) => {
                let queries = upkeep::queries(self.phase, self.room(), rows);
                (!queries.is_empty()).then_some(Action::Scan(queries))
            }
            Demand::Write { .. } if !self.phase.uses_record() => None,
            Demand::Write { occasion, subscriber, wall_ms } => {
                let write = self.upkeep().begin_write(occasion, subscriber, wall_ms)?;
                self.hold.begin_write();
                Some(Action::Write(write))
            }
            Demand::Letters(limit) => {
                self.needs(Need::Letters).then(|| Action::StoreLetters(poison::letters(&self.lanes, limit)))
            }
            Demand::Sweep(_) if !self.phase.reads() || self.is_held() => None,
            Demand::Sweep(messages) => {
                let limits = skips::SweepLimits { allowance: self.allowance, linked_bytes: regroup::MAX_LINKED_BYTES };
                let swept = skips::sweep(&mut self.lanes, &mut self.calls, messages, limits);
                self.settle_cancelled();
                Some(Action::Swept(swept))
            }
            Demand::Removals => {
                let ids = self.redrives.as_ref()?.results().unremoved();
                (!ids.is_empty()).then(|| Action::RemoveLetters(ids.iter().copied().collect()))
            }
        }
    }

    /// Takes the next entry of the account. The caller takes all of them after each event and demand, before it stores any progress.
    #[inline]
    pub fn next_ending(&mut self) -> Option<Ending> {
        self.account.take(&mut self.lanes)
    }

    /// Caches the result of a [`Details::workload_scan`]. Only reports use it, so it changes no action.
    pub fn cache_workload(&mut self, query: &Query, rows: &[Row]) -> Result<(), Damaged> {
        let record = self.recorder.record_mut().filter(|record| record.token() == query.token);
        record.map_or(Ok(()), |record| record::count_due(record, &self.lanes, query, rows))
    }

    /// Whether a demand is worth making, as of the latest event.
    #[inline]
    pub fn needs(&self, need: Need) -> bool {
        match need {
            Need::Call { can_read } => self.wanted(can_read).is_some(),
            Need::ReadAhead { can_read } => self.wanted_ahead(can_read) > 0 || self.regroup_depth().is_some(),
            Need::GivenUp => self.phase.reads() && self.room().wanted_to_give_up() > 0,
            Need::Recovery => self.hold.has_step(),
            Need::Scan => match self.usable_record() {
                Some(record) => record::has_queries(record, &self.lanes, self.allowance, !self.room().is_cramped()),
                None => matches!(self.phase, Phase::Opening { .. }),
            },
            Need::Lookup => self.usable_record().is_some() && self.lanes.index().needing_lookups().len() > 0,
            Need::Write => self.phase.uses_record() && record::has_changes(&self.lanes, self.recorder.record(), self.extent()),
            Need::Eviction => self.phase.uses_record() && self.room().needs_eviction(),
            Need::Letters => self.lanes.index().classes().has(Class::DEAD),
            Need::Removals => self.redrives.as_ref().is_some_and(|redrives| !redrives.results().unremoved().is_empty()),
        }
    }

    /// The endpoints for which a [`Demand::Call`] is worth making, if there are any.
    #[inline]
    pub fn wanted(&self, can_read: bool) -> Option<Wanted> {
        if !self.can_call() || self.is_held() {
            return None;
        } else if choose::is_ready(&self.lanes, &self.retry)
            || (can_read && self.phase.reads() && self.room().wanted(None, Capacity::SMALLEST, 0) > 0)
            || self.redrives.as_ref().is_some_and(|redrives| redrives.is_ready())
        {
            return Some(Wanted::Any);
        } else if self.lanes.index().topics().is_empty() && self.redrives.is_none() {
            return None;
        }
        let redriven = self.redrives.iter().flat_map(|redrives| redrives.ready_topics());
        let topics: Vec<_> = choose::ready_topics(&self.lanes, &self.retry).chain(redriven).collect();
        (!topics.is_empty()).then_some(Wanted::Topics(topics))
    }

    /// What it could send, for the subscriber's [`Shares`](crate::Shares). Only key ordering has those.
    pub fn bid(&mut self, can_read: bool) -> Option<Bid<'_>> {
        if !self.can_bid() {
            return None;
        }
        let is_incomplete = dispatch::is_bid_incomplete(self.room(), &self.retry, can_read && self.phase.reads());
        let changed = self.lanes.take_changed_pools();
        let ordinary = Supply { lanes: &self.lanes, retry: &self.retry };
        let redriven = self.redrives.as_deref().map(Redrives::supply);
        Some(Bid::new(ordinary, redriven, changed, is_incomplete, &mut self.last_bid))
    }

    /// When the next wait ends, after which an [`Event::Tick`] may bring new needs.
    pub fn next_deadline(&self) -> Option<Instant> {
        let absent = self.recorder.record().and_then(|record| record.next_due(self.lanes.rules()));
        let redriven = self.redrives.as_ref().and_then(|redrives| redrives.deadline());
        let throttle = choose::throttled_until(&self.lanes, &self.retry);
        let sorting = overflow::postponed_until(&self.lanes, self.recorder.record());
        let passing = self.room().passes_from().filter(|from| *from > self.lanes.rules().now);
        [self.lanes.next_due(), absent, sorting, redriven, throttle, passing].into_iter().flatten().min()
    }

    // Most callers read one field. Computing the others would cost about 2,000 instructions for each call to a subscriber.
    #[inline(always)]
    pub fn report(&self) -> Report {
        let unfinished = record::unfinished(&self.lanes, self.recorder.record());
        let finished_unread = self.cursor.restored().map_or(0, Restored::count);
        let token = match self.phase {
            Phase::Opening { token, .. } | Phase::Stopped { token } => Some(token),
            _ => self.recorder.record().map(|record| record.token()),
        };
        Report {
            phase: self.phase,
            checkpoint: self.floor.checkpoint(),
            token,
            stored_token: if self.recorder.record().is_none_or(Record::is_stored) { token } else { None },
            read_position: self.cursor.end(),
            oldest: self.floor.oldest(),
            unfinished,
            finished: self.room().span.saturating_sub(unfinished) + finished_unread,
            finished_unread,
            spans_filters: self.floor.mark().offset < self.cursor.filter().since,
            is_span_full: self.room().span_left() == 0,
            can_call: self.can_call(),
            obsolete_to: if self.phase.sends() { self.calls.untracked_to() } else { CallId::MAX },
            last_resume: self.last_resume,
            memory: self.lanes.index().tally().bytes + self.other_memory(),
            body_bytes: self.bodies.bytes(),
        }
    }

    /// Answers the questions that take a search or a calculation.
    #[inline]
    pub fn details(&self) -> Details<'_> {
        Details::new(self.room(), &self.calls, &self.floor, &self.retry, self.pacer.as_deref(), self.redrives.as_deref())
    }

    /// What to store with the checkpoint.
    pub fn progress(&self) -> Progress {
        let mut progress = self.details().progress();
        progress.record = self.report().stored_token;
        self.hold.describe(&self.calls, self.floor.checkpoint().id, &mut progress);
        if self.policy.ordering == Ordering::Partition {
            // Every other message waits for a worker's push anyway.
            progress.held.clear();
        }
        progress
    }

    pub const fn hold(&self) -> &Hold {
        &self.hold
    }

    /// Whether nothing is sent, because messages may be running or finished elsewhere.
    #[inline]
    pub fn is_held(&self) -> bool {
        self.hold.is_active() || self.has_claim()
    }

    pub const fn has_claim(&self) -> bool {
        self.claim.is_some()
    }

    /// Whether a worker has held one of the calls for a while.
    pub fn has_running_jobs(&self) -> bool {
        self.calls.jobs().next().is_some()
    }

    /// The calls that have this message.
    pub fn running(&self, id: MessageId) -> Vec<Running> {
        self.details().running(id)
    }

    /// Checks that the indexes and sums match the lanes, and that the checkpoint precedes all of them.
    #[cfg(any(test, feature = "checks"))]
    pub fn check(&self) -> Result<(), &'static str> {
        self.lanes.check(ordinal(self.floor.checkpoint().id), self.cursor.mark().after)?;
        self.calls.check(&self.lanes, false)?;
        self.bodies.check()?;
        if let Some(record) = self.recorder.record() {
            record.absent().check()?;
            record::check_stock(record, &self.lanes, self.allowance)?;
        }
        match &self.redrives {
            Some(redrives) => redrives.check(&self.lanes, &self.calls)?,
            None if self.lanes.iter().any(|(_, lane)| lane.is_lent) => return Err("a lane is lent to no redrive"),
            None => {}
        }
        if self.phase.reads() && record::has_former(&self.lanes, self.recorder.record()) {
            return Err("new messages could overtake those of a former lane");
        }
        Ok(())
    }

    /// Checks a complete count of the due lanes against the rows of the table.
    #[cfg(test)]
    pub(crate) fn check_due(&self, rows: &std::collections::BTreeMap<bytes::Bytes, bytes::Bytes>, now: Instant) {
        if let Some(record) = self.recorder.record() {
            record.due().check(record, rows, &self.lanes, now);
        }
    }

    // What several events and demands need.

    #[inline]
    fn room(&self) -> Room<'_> {
        Room {
            policy: &self.policy,
            lanes: &self.lanes,
            record: self.recorder.record(),
            cursor: &self.cursor,
            allowance: self.allowance,
            span: self.cursor.offset().saturating_sub(self.floor.mark().offset),
        }
    }

    fn extent(&self) -> Extent {
        Extent { checkpoint: self.floor.mark(), read: self.cursor.mark() }
    }

    #[inline]
    fn usable_record(&self) -> Option<&Record> {
        if self.phase.uses_record() { self.recorder.record() } else { None }
    }

    #[inline]
    fn can_call(&self) -> bool {
        self.phase.sends()
            && self.policy.allows_call(self.calls.count(), self.calls.has_untracked())
            && !(self.lanes.rules().has_parallel && self.room().is_congested())
    }

    /// The memory of everything but the lanes and the bodies.
    #[inline]
    fn other_memory(&self) -> usize {
        self.recorder.record().map_or(0, |record| record.bytes())
            + self.lanes.index().groups().map_or(0, |groups| groups.parking().bytes())
            + self.lanes.index().topics().bytes()
            + self.lanes.unsorted().map_or(0, |unsorted| unsorted.bytes())
            + self.occurrences.bytes()
            + self.covers.bytes()
            + self.pacer.as_ref().map_or(0, |pacer| pacer.bytes())
            + self.redrives.as_ref().map_or(0, |redrives| redrives.bytes())
    }

    /// Ends the waits that are over, and lets the redriven lanes follow the ordinary ones.
    fn advance(&mut self, now: Instant) {
        self.lanes.advance(now);
        if let Some(redrives) = &mut self.redrives {
            redrives.settle(&mut self.lanes, self.pacer.as_deref());
            self.redrives.take_if(|redrives| redrives.is_empty());
        }
        pace_new_keys(&mut self.lanes, self.pacer.as_deref());
    }

    /// Takes the next phase if its condition is met, and moves the checkpoint.
    fn settle(&mut self) {
        match self.phase {
            Phase::Abandoning if self.calls.count() == 0 => {
                self.lanes.skips_mut().end_selected_cancels();
                self.restart(self.floor.checkpoint());
            }
            // A lane that waits for a lookup has no place among the others yet.
            Phase::Draining(change) if self.calls.count() == 0 && !self.needs(Need::Lookup) => self.apply(change),
            _ => {}
        }
        if self.phase.sends() {
            self.phase = if record::has_former(&self.lanes, self.recorder.record()) { Phase::Regrouping } else { Phase::Running };
        }
        if let Some(pending) = self.cursor.replay()
            && self.phase.reads()
        {
            replay::finish(pending, &mut self.lanes, self.recorder.record_mut(), &mut self.cursor);
        }
        if self.phase.uses_record() {
            self.floor.advance(&mut self.lanes, self.recorder.record(), &self.cursor);
            // Once nothing waits before its position, a replay is a seek.
            if let Some(pending) = self.cursor.replay().filter(|pending| pending.after <= self.floor.mark().after) {
                self.restart(replay::position(pending));
            }
        }
        if self.phase.reads()
            && let Some(record) = self.recorder.record_mut()
        {
            record::drop_finished(record, &mut self.lanes, self.allowance);
        }
        self.cursor.watch_backlog(&self.lanes, self.recorder.record());
        self.lanes.skips_mut().forget_passed(self.floor.checkpoint().id);
        self.hold.settle(&mut self.calls, self.floor.mark().after);
        // The checkpoint alone has their results.
        if self.hold.awaits_write() && !self.needs(Need::Write) {
            self.hold.begin_write();
            self.hold.end_write(true);
        }
        if self.floor.oldest().is_none() {
            self.retry.reset();
        }
        if self.redrives.is_some() || self.pacer.is_some() {
            self.advance(self.lanes.rules().now);
        }
    }

    /// Follows a step that ends no job unless it finds a cancelled one.
    #[inline]
    fn settle_cancelled(&mut self) {
        if self.lanes.has_discarded() {
            self.settle();
        }
    }

    // Calls and reads.

    fn append(&mut self, chunk: Chunk) {
        self.account.add_missing(&chunk.missing, &self.cursor);
        // A job that a worker names has to be found in its own lane.
        let is_passing = self.room().is_passing() && !self.is_held();
        let limits = ReadLimits { call_bytes: self.call_bytes, allowance: self.allowance, is_passing };
        let intake = Intake { lanes: &mut self.lanes, record: self.recorder.record(), pacer: self.pacer.as_deref() };
        self.cursor.append(chunk, intake, &mut self.bodies, limits);
    }

    fn can_bid(&self) -> bool {
        self.policy.ordering == Ordering::Key && self.can_call() && !self.is_held()
    }

    fn dispatch(&mut self, capacity: Capacity, can_read: bool) -> Dispatch<'_> {
        self.call_bytes = capacity.bytes;
        self.is_served = true;
        Dispatch {
            span: self.room().span,
            lanes: &mut self.lanes,
            bodies: &mut self.bodies,
            calls: &mut self.calls,
            retry: &mut self.retry,
            redrives: self.redrives.as_deref_mut(),
            occurrences: &mut self.occurrences,
            covers: &self.covers,
            reload_depth: &mut self.reload_depth,
            policy: &self.policy,
            record: self.recorder.record(),
            cursor: &self.cursor,
            pacer: self.pacer.as_deref(),
            allowance: self.allowance,
            capacity,
            can_read: can_read && self.phase.reads(),
        }
    }

    fn next_call(&mut self, capacity: Capacity, can_read: bool, recipient: Recipient<'_>) -> Option<Action> {
        if !self.hold.admit_call(self.lanes.rules().now) || self.has_claim() || !self.can_call() {
            return None;
        }
        if let Some(grant) = recipient.grant {
            self.cursor.set_busy_partitions(grant.partitions);
        }
        self.dispatch(capacity, can_read).next_call(recipient).map(|step| self.after(step))
    }

    fn after(&mut self, step: Step) -> Action {
        let action = match step {
            Step::Send(request) => return self.send(request),
            Step::Read(messages) => return Action::Read(messages),
            Step::Reload(ids) => return Action::Reload(ids, self.call_bytes),
            Step::Search(from) => Action::Search(from),
            Step::Again => Action::Again,
        };
        self.settle();
        action
    }

    /// Completes the request of a call that has just begun, and charges a parallel key for it.
    fn send(&mut self, mut request: Request) -> Action {
        if let Some(first) = request.slices.first().map(|slice| slice.first) {
            self.hold.on_send(&mut self.calls, &mut request, first);
        }
        if (request.has_unique || self.covers.bytes() > 0)
            && let Some(call) = self.calls.find(request.call)
        {
            self.covers.on_call(call, &request, self.lanes.rules(), self.allowance / 4);
        }
        if let Some(pacer) = &mut self.pacer
            && let Some(call) = self.calls.get_mut(request.call)
            && let Some(group) = call.groups.first().filter(|group| group.is_key())
        {
            pacer.charge_group(*group, &mut self.lanes, call.messages());
        }
        Action::Send(request)
    }

    fn continue_claim(&mut self, can_read: bool) -> Option<Action> {
        // A job has run outside the calls that the covers have followed.
        self.covers = Covers::default();
        let scope = Scope {
            hold: &mut self.hold,
            lanes: &mut self.lanes,
            calls: &mut self.calls,
            policy: &self.policy,
            record: self.recorder.record(),
            cursor: &self.cursor,
            phase: self.phase,
            poison: self.poison,
            has_task_outages: self.retry.has_task_outages(),
            checkpoint: self.floor.mark(),
            allowance: self.allowance,
            can_read,
        };
        Some(match self.claim.as_mut()?.next(scope) {
            Found::NeedsRead(messages) => Action::Read(messages),
            Found::NeedsScan(queries) => Action::Scan(queries),
            Found::NeedsMessage(id) => Action::Fetch(id),
            Found::NeedsLetter(id) => Action::FindLetter(id),
            Found::NeedsPause => Action::Again,
            Found::Job(request) => Action::Send(*request),
            Found::Redrive { slice, may_be_earlier } => {
                let intake = Intake { lanes: &mut self.lanes, record: self.recorder.record(), pacer: self.pacer.as_deref() };
                let redrives = self.redrives.get_or_insert_with(|| Redrives::new(intake.lanes, self.retry.fork()));
                redrives.adopt(&slice, may_be_earlier, &mut self.calls, intake).map_or_else(Action::Refuse, Action::Send)
            }
            Found::Result { call, task, result } => {
                self.account.add_reply(&self.calls, call, result.reply);
                self.replies(call).apply(call, result.reply, &result.source.error, Duration::MAX, &task);
                self.settle();
                Action::Applied(*result)
            }
            Found::End => return None,
            Found::Refused(why) => Action::Refuse(why),
        })
    }

    /// How many messages are worth reading while every connection is busy, to find the keys that should go next.
    #[inline]
    fn wanted_ahead(&self, can_read: bool) -> u32 {
        let is_active = self.is_served || self.calls.count() > 0;
        let is_useful = can_read && self.cursor.backlog().is_some() && is_active && self.phase.reads();
        if is_useful { self.room().wanted_by_key(true) } else { 0 }
    }

    #[inline]
    fn regroup_depth(&self) -> Option<u64> {
        if self.lanes.index().classes().has(Class::FORMER) && self.phase.sends() { self.room().regroup_depth() } else { None }
    }

    /// The parts that a reply to this call changes.
    fn replies(&mut self, call: CallId) -> Replies<'_> {
        let Self { lanes, bodies, calls, retry, poison, .. } = self;
        let pacer = self.pacer.as_deref_mut();
        match &mut self.redrives {
            Some(redrives) if calls.is_redelivery(call) => redrives.replies(calls, pacer),
            _ => Replies { lanes, bodies, calls, retry, pacer, poison: *poison },
        }
    }

    fn end_letter(&mut self, id: MessageId, how: How) {
        if let Some(run) = poison::finish_letter(&mut self.lanes, id) {
            self.lanes.note_discarded(how, run);
        }
        self.retry.outages_mut().end(None);
        if let Some(redrives) = &mut self.redrives {
            redrives.results_mut().forget(id);
        }
    }

    fn recover(&mut self, task: Option<TopicId>) {
        self.retry.outages_mut().end(task);
        self.wake(Cause::Recovery);
    }

    fn wake(&mut self, cause: Cause) {
        if cause == Cause::Resume {
            self.floor.forget_attempts();
            self.hold.void_failures();
        }
        fail::wake_all(&mut self.lanes, cause, &mut self.retry, self.poison);
        if let Some(record) = self.recorder.record_mut() {
            record.note(cause);
        }
        if let Some(redrives) = &mut self.redrives {
            redrives.wake(cause, &mut self.retry);
        }
    }

    // The record.

    fn upkeep(&mut self) -> Upkeep<'_> {
        Upkeep {
            extent: self.extent(),
            recorder: &mut self.recorder,
            lanes: &mut self.lanes,
            policy: &self.policy,
            cursor: &self.cursor,
            endpoints: &self.endpoints,
            last_resume: self.last_resume,
            allowance: self.allowance,
        }
    }

    /// Continues from a record, unless the checkpoint has passed it. Returns false if it is missing or has another format.
    fn open(&mut self, token: Token, rows: &[Row], wall_ms: i64) -> Result<bool, Damaged> {
        if !matches!(self.phase, Phase::Opening { token: awaited, .. } if awaited == token) {
            return Ok(true);
        }
        let head = rows.first().map_or(Ok(None), |(_, value)| Head::decode(value))?;
        let is_found = head.is_some();
        if !is_found {
            self.hold.lose_record();
            self.lanes.skips_mut().end_selected_cancels();
        }
        let Some(head) = head.filter(|head| head.complete_to() > self.floor.mark().after) else {
            self.phase = self.phase.opened();
            return Ok(is_found);
        };
        let opened = Record::open(token, &head).zip(head.rules(*self.lanes.rules(), wall_ms));
        let (record, rules) = opened.ok_or(Damaged("its head is invalid"))?;
        self.phase = self.phase.opened();
        if self.policy.regroups(&rules) || head.filter != self.cursor.filter().next {
            self.begin(Change::Regroup);
        }
        self.lanes.reset(Rules { finished_below: self.floor.mark().next(), ..rules }, record.end());
        self.cursor.open(&head);
        self.floor.open(head.checkpoint_offset);
        self.recorder.open(record);
        if self.endpoints.open(head.endpoints.as_deref()) {
            self.wake(Cause::NewEndpoint);
        }
        if head.last_resume < self.last_resume {
            self.wake(Cause::Resume);
        }
        self.last_resume = self.last_resume.max(head.last_resume);
        if let Some(pending) = head.replay {
            self.replay(replay::position(pending));
        }
        Ok(true)
    }

    fn stop(&mut self) {
        if let Some(token) = self.report().stored_token {
            self.phase = Phase::Stopped { token };
        }
    }

    fn load(&mut self, query: &Query, rows: &[Row]) -> Result<(), Damaged> {
        let now = self.lanes.rules().now;
        if let Some(claim) = &mut self.claim {
            claim.observe(query, rows);
        }
        match self.recorder.record_mut() {
            Some(record) if record.token() == query.token && self.phase.uses_record() => {
                let catch_up = |lane: &mut _, cause| fail::wake(lane, cause, &mut self.retry, self.poison, now);
                Loader { record, lanes: &mut self.lanes, allowance: self.allowance, catch_up }.apply(query, rows)
            }
            _ => Ok(()),
        }
    }

    fn review(&mut self, wall_ms: i64) {
        if let Some(record) = self.recorder.record_mut() {
            record::refresh(record, &self.lanes, self.cursor.mark(), wall_ms);
        }
        self.covers.forget_passed(self.floor.mark().after);
        if self.lanes.release_if_empty() {
            self.bodies = Bodies::default();
            self.occurrences = Occurrences::default();
            self.cursor.forget_backlog();
        }
    }

    // New limits and options.

    /// The lanes get at least half of the memory.
    fn limit_memory(&mut self, bytes: usize) {
        if let Some(pacer) = &mut self.pacer {
            pacer.prune(bytes / 2, self.lanes.rules().now);
        }
        self.allowance = (bytes - self.other_memory().min(bytes / 2)).min(MAX_ALLOWANCE);
    }

    fn limit_keys(&mut self, interval: Option<Duration>) {
        let interval = if self.policy.ordering == Ordering::Key { interval } else { None };
        match interval {
            Some(interval) => self.pacer.get_or_insert_default().set_interval(interval),
            None => self.pacer = None,
        }
        self.lanes.set_interval(interval);
    }

    fn reconfigure(&mut self, options: &SubscriptionConfig, parallelism: Parallelism) {
        self.policy = Policy::new(options, parallelism);
        if self.policy.regroups(self.lanes.rules()) {
            self.begin(Change::Regroup);
        }
        self.lanes.set_limit(self.policy.parallelism.per_key);
        self.poison.reconfigure(options);
        self.retry.reconfigure(options);
        self.wake(Cause::NewOptions);
    }
}
