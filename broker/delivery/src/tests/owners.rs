//! A model of workers that keep running their jobs while the partition's owner changes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::*;

const TICK: Duration = Duration::from_millis(50);
const TICKS_PER_WRITE: u32 = 20;
/// Workers return within the grace period.
const MAX_ABSENCE_MS: u64 = 2500;
const WORKERS: usize = 4;

struct Push {
    /// `None` until the present owner has adopted it.
    call: Option<CallId>,
    epoch: Epoch,
    /// The first is running.
    ids: VecDeque<MessageId>,
    ends: Instant,
    is_ahead: bool,
}

/// It has one slot.
struct Worker {
    push: Option<Push>,
    results: Vec<Arc<Finished>>,
    returns: Instant,
}

pub(super) struct Owners {
    pub(super) fixture: Fixture,
    workers: Vec<Worker>,
    /// The workers from this one on are of a release that reports no results.
    pub(super) first_released: usize,
    /// Messages in the order in which they started.
    runs: Vec<MessageId>,
    /// Those that have not started since the latest seek.
    owed: BTreeSet<MessageId>,
    letters: BTreeSet<MessageId>,
    /// A seek lets an old run continue beside the new ones.
    may_overlap: bool,
    ticks: u32,
}

fn is_rejected(id: MessageId) -> bool {
    id.timestamp % 17 == 0
}

fn run_time() -> Duration {
    if fastrand::u8(..25) == 0 { 8 * JOB_GRACE / 3 } else { TICK }
}

pub(super) fn result(epoch: Epoch, id: MessageId, end: End, attempt: u32) -> Arc<Finished> {
    let runs = IdRun::new(id.timestamp, id.sequence, 1).into_iter().collect();
    Arc::new(Finished::new(Proof::Epoch(epoch), runs, end, attempt, "why"))
}

pub(super) fn reported_by(worker: u64, mut result: Arc<Finished>) -> Arc<Finished> {
    Arc::make_mut(&mut result).worker_id = Some(worker);
    result
}

impl Fixture {
    pub(super) fn hold(&mut self, event: HoldEvent<'static>) {
        self.delivery.handle(Event::Hold(event), self.now);
    }

    pub(super) fn epoch(&self) -> Epoch {
        Epoch::from_bits(self.delivery.progress().epoch.unwrap().token)
    }

    /// Loses whatever is not stored.
    pub(super) fn crash(&mut self) {
        self.disk.last = Some(id(*self.stored.end()));
        self.delivery.replace(self.disk.start(&self.options, 0, self.now));
    }
}

impl Owners {
    pub(super) fn new(seed: u32) -> Self {
        fastrand::seed(seed.into());
        let ordering = [Ordering::Key, Ordering::Key, Ordering::Partition, Ordering::None][fastrand::usize(..4)];
        let options = SubscriptionConfig { ordering, calls: 1000, ..Default::default() };
        let mut fixture = Fixture::with(options, 300, fastrand::choice([3, 7, 100]).unwrap());
        fixture.disk.parallelism = Parallelism::new(fastrand::choice([1, 1, 3]).unwrap(), fastrand::bool());
        fixture.delivery.memory = fastrand::choice([40 * LANE_BYTES, usize::MAX]).unwrap();
        fixture.restart();
        fixture.hold(HoldEvent::HasWorkers(true));
        Self {
            workers: (0..WORKERS).map(|_| Worker { push: None, results: Vec::new(), returns: fixture.now }).collect(),
            owed: fixture.stored.clone().map(id).collect(),
            fixture,
            first_released: WORKERS,
            runs: Vec::new(),
            letters: BTreeSet::new(),
            may_overlap: false,
            ticks: 0,
        }
    }

    /// Either of the two writes may have just happened.
    pub(super) fn crash(&mut self) {
        let Fixture { disk, delivery, now, .. } = &mut self.fixture;
        match fastrand::u8(..4) {
            0 => disk.store_node(delivery, *now),
            1 => _ = disk.store_record(delivery, Occasion::Interval, *now),
            _ => {}
        }
        self.change_owner();
    }

    pub(super) fn change_owner(&mut self) {
        self.fixture.crash();
        self.fixture.hold(HoldEvent::HasWorkers(true));
        for worker in &mut self.workers {
            worker.returns = self.fixture.now + Duration::from_millis(fastrand::u64(..MAX_ABSENCE_MS));
            if let Some(push) = &mut worker.push {
                push.call = None;
                push.ids.truncate(1);
            }
        }
    }

    /// Delivers everything again. The jobs that are running do not have to start again.
    pub(super) fn seek(&mut self) {
        let Fixture { disk, delivery, now, stored, .. } = &mut self.fixture;
        delivery.handle(Event::Seek(Checkpoint::at(id(0)), None), *now);
        disk.store_node(delivery, *now);
        self.owed = stored.clone().map(id).collect();
        self.may_overlap = true;
        for push in self.workers.iter_mut().filter_map(|worker| worker.push.as_mut()) {
            push.ids.truncate(1);
            self.owed.remove(&push.ids[0]);
        }
    }

    pub(super) fn run(&mut self, ticks: u32) {
        for _ in 0..ticks {
            self.fixture.now += TICK;
            self.ticks += 1;
            for worker in 0..WORKERS {
                self.finish(worker);
                self.adopt(worker);
            }
            self.regroup();
            self.recover();
            for worker in 0..WORKERS {
                self.push(worker);
            }
            self.store();
        }
    }

    /// Runs to the end, checks that nothing was skipped or left stale, and returns the number of repeats.
    pub(super) fn drain(&mut self) -> usize {
        while self.fixture.checkpoint() < id(*self.fixture.stored.end()) {
            assert!(self.ticks < 100_000, "delivery is stuck: {:?}", self.fixture.delivery.report());
            self.run(1);
        }
        assert_eq!(self.owed.first(), None, "a job was skipped");
        assert!(self.fixture.stored.clone().map(id).all(|id| is_rejected(id) == self.letters.contains(&id)), "a letter is lost");
        let last_runs: BTreeMap<_, _> = self.runs.iter().map(|id| (self.lane(*id), *id)).collect();
        let newest: BTreeMap<_, _> = self.fixture.stored.clone().map(id).map(|id| (self.lane(id), id)).collect();
        assert!(self.may_overlap || last_runs == newest, "a key has ended stale");
        self.runs.len() - self.fixture.stored.clone().count()
    }

    fn lane(&self, id: MessageId) -> i64 {
        match self.fixture.options.ordering {
            Ordering::Partition => 0,
            Ordering::Key if self.fixture.disk.parallelism.per_key == 1 => id.timestamp % self.fixture.keys,
            _ => id.timestamp,
        }
    }

    fn is_attached(&self, worker: usize) -> bool {
        self.workers[worker].returns <= self.fixture.now
    }

    fn start(&mut self, worker: usize, mut push: Push) {
        let id = push.ids[0];
        let mut others = self.workers.iter().filter_map(|worker| worker.push.as_ref());
        assert!(self.may_overlap || others.all(|other| self.lane(other.ids[0]) != self.lane(id)), "{id} overlaps another run");
        self.runs.push(id);
        self.owed.remove(&id);
        push.ends = self.fixture.now + run_time();
        self.workers[worker].push = Some(push);
    }

    fn push(&mut self, worker: usize) {
        if self.is_attached(worker)
            && self.workers[worker].push.is_none()
            && let Some((call, mut ids)) = self.fixture.next_call()
        {
            ids.truncate(3);
            self.fixture.delivery.handle(Event::Kept { call, count: 3 }, self.fixture.now);
            let epoch = self.fixture.epoch();
            self.start(worker, Push { call: Some(call), epoch, ids: ids.into(), ends: self.fixture.now, is_ahead: false });
        }
    }

    fn finish(&mut self, worker: usize) {
        let Some(mut push) = self.workers[worker].push.take_if(|push| push.ends <= self.fixture.now) else { return };
        let id = push.ids.pop_front().unwrap();
        let reply = if is_rejected(id) { Reply::Rejected } else { Reply::All };
        if worker < self.first_released {
            let result = result(push.epoch, id, End::Reply(reply), is_rejected(id).into());
            self.workers[worker].results.push(reported_by(worker as u64, result));
        }
        match push.call {
            Some(call) if push.is_ahead => self.fixture.complete(call, Reply::Inconclusive),
            Some(call) if push.ids.is_empty() || reply != Reply::All => self.fixture.complete(call, reply),
            Some(call) => {
                self.fixture.delivery.handle(Event::Acknowledged { call, count: 1 }, self.fixture.now);
                self.start(worker, push);
            }
            None => {}
        }
    }

    /// A job that is refused for good keeps running, as a handler that ignores its cancellation does.
    fn adopt(&mut self, worker: usize) {
        let is_attached = self.is_attached(worker);
        let Some(push) = self.workers[worker].push.as_mut().filter(|push| is_attached && push.call.is_none()) else { return };
        if let Ok(Some(request)) = self.fixture.claim(TakeoverClaim::Running {
            ids: vec![push.ids[0]].leak(),
            attempt: 1,
            epoch: None,
            has_ended: false,
        }) {
            push.call = Some(request.call);
            push.is_ahead = request.is_ahead;
            self.fixture.hold(HoldEvent::Running { call: request.call, worker: Some(worker as u64), message: Some(push.ids[0]) });
        }
    }

    fn regroup(&mut self) {
        if let Some(Action::Regroup(ids)) = self.fixture.delivery.poll(Demand::ReadAhead { can_read: false }, self.fixture.now) {
            let chunk = self.fixture.chunk(*ids.start(), ids.end().timestamp);
            self.fixture.delivery.handle(Event::Regrouped { from: *ids.start(), chunk }, self.fixture.now);
        }
    }

    fn recover(&mut self) {
        match self.fixture.delivery.poll(Demand::Recovery, self.fixture.now) {
            Some(Action::Recover(Recovery::Collect(_))) => {
                let attached = (0..WORKERS).filter(|worker| self.is_attached(*worker));
                let results: Vec<_> = attached.flat_map(|worker| self.workers[worker].results.clone()).collect();
                let running: Vec<_> = self.workers.iter().filter_map(|worker| Some(worker.push.as_ref()?.ids[0])).collect();
                let claim = TakeoverClaim::Finished { results: results.leak(), running: running.leak() };
                if self.fixture.claim(claim).err() != Some(Unadopted::Later) {
                    self.fixture.hold(HoldEvent::ResultsApplied);
                    for worker in 0..WORKERS {
                        self.adopt(worker);
                    }
                    self.fixture.disk.flush(&mut self.fixture.delivery, self.fixture.now);
                }
                self.fixture.hold(HoldEvent::Collected { is_leaving: false });
            }
            Some(Action::Recover(Recovery::Store(epoch))) => {
                self.fixture.disk.flush(&mut self.fixture.delivery, self.fixture.now);
                self.fixture.hold(HoldEvent::Stored(epoch));
            }
            _ => {}
        }
    }

    fn store(&mut self) {
        let Fixture { disk, delivery, now, .. } = &mut self.fixture;
        for letter in delivery.letters(1, *now) {
            self.letters.insert(letter.id);
            delivery.handle(Event::DeadLettered(letter.id), *now);
        }
        if self.ticks.is_multiple_of(TICKS_PER_WRITE) {
            disk.keep(delivery, *now);
            disk.store_record(delivery, Occasion::Interval, *now);
            disk.store_node(delivery, *now);
        }
    }
}
