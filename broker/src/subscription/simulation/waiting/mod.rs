//! The record of waiting messages, in one partition. Jobs are deferred for minutes, while brokers crash, both stores fail, and an
//! operator changes what has to be delivered. These rules are checked, beside order and that nothing is skipped:
//!
//! 1. A new message does not wait for those of other keys.
//! 2. Attempts and due times survive a restart, which is no attempt itself.
//! 3. A crash repeats only the last moments.
//! 4. A finished message stays finished until a seek.
//! 5. Every message ends accepted, as a dead letter, or counted.

mod jobs;
mod tests;

use hqueue_protocol::filter::Filter;

use self::jobs::Job;
pub(super) use self::jobs::SharedJobs;
use super::world::StoreTrouble;
use super::*;
use crate::subscription::Janitor;

/// What a crash may lose: an interval until a new record is due, one for its write, and one for the checkpoint that names it.
const CRASH_WINDOW: Duration = Duration::from_secs(3);
/// Long enough for several writes to fail.
const OUTAGE: Duration = Duration::from_secs(8);
/// Far shorter than most deferrals, and longer than the backoff of a failing message whose call the new one has shared.
const NEW_MESSAGE_LIMIT: Duration = Duration::from_secs(30);
const LONGEST_WAIT: Duration = Duration::from_secs(1200);
/// No step takes longer than this between two looks at what has expired.
const EXPIRY_MARGIN_MS: i64 = 20_000;
const WATCHDOG_INTERVAL: Duration = Duration::from_secs(30);
const TOPICS: [&str; 3] = ["a", "b", "c"];
/// Each includes the topic of new messages.
const FILTERS: [&[&str]; 4] = [&[], &["a"], &["a", "b"], &["a", "c"]];
/// Leaves a worker only its minimum of about twenty lanes.
const TINY_BUDGET: usize = 2048;

#[derive(Clone, Copy, Debug)]
enum Store {
    Metadata,
    Table,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Puts this many jobs, of which some are deferred and some fail.
    Put(usize),
    Pass(Duration),
    /// Puts a message of a new key, which has to arrive soon.
    PutNew,
    Crash,
    Restart,
    /// Crashes after one store has hung for a while, so that the other is ahead of it.
    CrashBetweenWrites(Store),
    /// Some calls of a store fail, of which some take effect nevertheless.
    Flake(Store),
    CrashWhileTableFlakes,
    Seek {
        by_hand: bool,
    },
    /// `seek --keep-waiting`
    Replay,
    /// The table cannot be written for minutes.
    FullDisk,
    SaveNode,
    /// Writes the saved copy of the checkpoint node back while the broker is down.
    RestoreNode,
    Truncate,
    SetFilter(&'static [&'static str]),
    SetOrdering(MessageOrder),
    Sweep,
}

struct Scenario {
    simulation: Simulation,
    jobs: SharedJobs,
    random: fastrand::Rng,
    saved_node: Option<Vec<u8>>,
}

impl Scenario {
    /// `prepare` may change the simulation before its first broker starts.
    async fn start(seed: u64, ordering: MessageOrder, prepare: impl FnOnce(&mut Simulation)) -> Self {
        let options = SubscriptionConfig {
            ordering,
            max_span: 1_000_000,
            max_attempts: 100,
            retry_min: Duration::from_secs(2),
            retry_max: Duration::from_secs(8),
            ..SubscriptionConfig::default()
        };
        let jobs = SharedJobs::new(ordering);
        let mut simulation = Simulation {
            partitions: 1,
            keys: 200,
            budget: DeliveryBudget::new(TINY_BUDGET),
            jobs: Some(jobs.clone()),
            ..Simulation::new(seed, options, true)
        };
        simulation.world.is_clock_exact.store(true, Ordering::Relaxed);
        simulation.world.lock().table.latency = Duration::from_millis(10);
        prepare(&mut simulation);
        simulation.restart().await;
        Self { simulation, jobs, random: fastrand::Rng::with_seed(seed), saved_node: None }
    }

    async fn take(&mut self, step: Step) {
        match step {
            Step::Put(count) => self.put_any(count),
            Step::Pass(time) => self.pass(time).await,
            Step::PutNew => self.put_new().await,
            Step::Crash => self.crash(Instant::now()).await,
            Step::Restart => self.simulation.restart_gracefully().await,
            Step::CrashBetweenWrites(store) => {
                let began = Instant::now();
                self.disturb(store, StoreTrouble::Hangs).await;
                self.simulation.kill();
                self.set_trouble(store, StoreTrouble::None);
                self.crash(began).await;
            }
            Step::Flake(store) => {
                self.disturb(store, StoreTrouble::Flaky).await;
                self.recover(store).await;
            }
            Step::CrashWhileTableFlakes => {
                let began = Instant::now();
                self.disturb(Store::Table, StoreTrouble::Flaky).await;
                self.crash(began).await;
                self.recover(Store::Table).await;
            }
            Step::Seek { by_hand } => self.seek(by_hand).await,
            Step::Replay => self.replay().await,
            Step::FullDisk => {
                self.disturb(Store::Table, StoreTrouble::Full).await;
                self.pass(20 * OUTAGE).await;
                self.recover(Store::Table).await;
            }
            Step::SaveNode => self.saved_node = Some(self.simulation.world.lock().nodes[&node_path()].0.clone()),
            Step::RestoreNode => self.restore_node().await,
            Step::Truncate => self.truncate().await,
            Step::SetFilter(topics) => {
                self.change(|jobs| jobs.topics = topics);
                let topics = topics.iter().map(|topic| topic.as_bytes().to_vec()).collect();
                self.simulation.filter = TopicFilter::new(topics, Filter::default());
                self.subscription().set_filter(self.simulation.filter.clone());
            }
            Step::SetOrdering(ordering) => {
                self.change(|jobs| jobs.set_ordering(ordering));
                self.simulation.set_options(SubscriptionConfig { ordering, ..self.simulation.options.clone() });
            }
            Step::Sweep => self.sweep(true).await,
        }
    }

    fn subscription(&self) -> &Subscription {
        &self.simulation.broker().subscription
    }

    fn note(&self, what: String) {
        self.simulation.world.lock().note(what);
    }

    fn put(&self, new: Vec<Job>) -> Vec<MessageId> {
        let mut batch = PutBatch::default();
        for job in &new {
            batch.push(job.topic.as_bytes(), b"v", &[("hq-key", job.key.to_string().as_bytes())]);
        }
        let broker = self.simulation.broker();
        let ids: Vec<MessageId> = broker.store.append(0, batch).unwrap().ids.iter().collect();
        self.simulation.world.lock().fates.extend(ids.iter().map(|id| ((0, *id), Fate::Good)));
        self.jobs.lock().all.extend(ids.iter().copied().zip(new));
        self.excuse(Duration::ZERO);
        broker.waiters.committed(0);
        ids
    }

    fn put_any(&mut self, count: usize) {
        let random = &mut self.random;
        let keys = self.simulation.keys;
        let any_job = |_| {
            let (wait, failures) = match random.u8(0..40) {
                0 => (Duration::ZERO, random.u32(1..4)),
                1..5 => (Duration::from_millis(random.u64(1..10_000)), 0),
                5..20 => (LONGEST_WAIT.mul_f64(random.f64()), 0),
                _ => (Duration::ZERO, 0),
            };
            Job::new(random.usize(..keys), TOPICS[random.usize(..TOPICS.len())], wait, failures)
        };
        let jobs = (0..count).map(any_job).collect();
        self.put(jobs);
    }

    async fn put_new(&self) {
        if self.simulation.options.ordering == MessageOrder::Partition {
            return;
        }
        let key = self.simulation.keys + self.jobs.lock().all.len();
        let id = self.put(vec![Job::new(key, TOPICS[0], Duration::ZERO, 0)])[0];
        let deadline = Instant::now() + NEW_MESSAGE_LIMIT;
        while self.jobs.lock().all[&id].is_owed {
            if Instant::now() > deadline {
                return self.note(format!("a new message waits for others: {id}"));
            }
            self.pass(Duration::from_millis(500)).await;
        }
    }

    /// Lets time pass, during and after which the watchdog visits.
    async fn pass(&self, time: Duration) {
        let end = Instant::now() + time;
        while Instant::now() < end {
            let step = WATCHDOG_INTERVAL.min(end - Instant::now());
            self.excuse(step);
            sleep(step).await;
            self.subscription().worker(0).unwrap().maintain().await;
            self.subscription().catch_up();
        }
    }

    /// Allows the broker to pass the messages that are not owed, that the filter excludes, or that expire within this time.
    fn excuse(&self, within: Duration) {
        let world = &self.simulation.world;
        let horizon_ms = world.wall_ms() + i64::try_from(within.as_millis()).unwrap() + EXPIRY_MARGIN_MS;
        let gives_up = self.simulation.give_up_after == "ttl";
        let ttl_ms = world.ttl_ms.load(Ordering::Relaxed);
        let expired_ms = horizon_ms - if gives_up { ttl_ms / 10 * 9 } else { ttl_ms };
        let mut jobs = self.jobs.lock();
        let is_passable = |(id, job): &(&MessageId, &Job)| !job.is_optional && (id.timestamp < expired_ms || !jobs.wants(job));
        let ids: Vec<MessageId> = jobs.all.iter().filter(is_passable).map(|(id, _)| *id).collect();
        let mut state = world.lock();
        if gives_up {
            state.may_give_up.extend(jobs.all.keys().take_while(|id| id.timestamp < expired_ms).map(|id| (0, *id)));
        }
        for id in ids {
            jobs.all.get_mut(&id).unwrap().is_optional = true;
            state.excused.insert((0, id));
        }
    }

    /// Tells the consumer of an operator's change, just before the broker learns of it.
    fn change(&self, change: impl FnOnce(&mut jobs::Jobs)) {
        {
            let mut jobs = self.jobs.lock();
            jobs.changed_at = Some(Instant::now());
            change(&mut jobs);
            let passed = jobs.all.iter().filter(|(_, job)| !job.is_owed).map(|(id, _)| (0, *id));
            self.simulation.world.lock().excused.extend(passed);
        }
        self.excuse(Duration::ZERO);
    }

    /// `stored_until`: both stores worked until then.
    async fn crash(&mut self, stored_until: Instant) {
        self.simulation.kill();
        self.jobs.lock().crash(stored_until.checked_sub(CRASH_WINDOW));
        sleep(Duration::from_millis(self.random.u64(..5000))).await;
        self.excuse(Duration::ZERO);
        self.simulation.restart().await;
    }

    fn set_trouble(&self, store: Store, trouble: StoreTrouble) {
        let mut state = self.simulation.world.lock();
        match store {
            Store::Metadata => state.metadata_trouble = trouble,
            Store::Table => state.table.trouble = trouble,
        }
    }

    /// Keeps delivery busy while a store has trouble.
    async fn disturb(&mut self, store: Store, trouble: StoreTrouble) {
        self.set_trouble(store, trouble);
        for _ in 0..4 {
            self.put_any(5);
            self.pass(OUTAGE / 4).await;
        }
    }

    async fn recover(&self, store: Store) {
        self.set_trouble(store, StoreTrouble::None);
        self.pass(2 * CRASH_WINDOW).await;
    }

    async fn seek(&mut self, by_hand: bool) {
        let ids: Vec<MessageId> = self.jobs.lock().all.keys().copied().collect();
        let Some(to) = self.random.choice(ids) else { return };
        self.change(|jobs| jobs.seek(to));
        self.simulation.move_back(0, to, by_hand);
        self.subscription().store_checkpoints().await;
    }

    async fn replay(&mut self) {
        let ids: Vec<MessageId> = self.jobs.lock().all.keys().copied().collect();
        let Some(to) = self.random.choice(ids) else { return };
        let worker = self.subscription().worker(0).unwrap();
        self.change(|jobs| jobs.replay(to));
        *self.simulation.world.lock().may_fall.entry(0).or_default() += 1;
        worker.replay(Checkpoint::at(to)).unwrap();
        self.subscription().store_checkpoints().await;
        assert!(worker.is_replay_stored());
    }

    async fn restore_node(&mut self) {
        let Some(payload) = self.saved_node.take() else { return };
        self.simulation.kill();
        let to = Checkpoint::from_payload(&payload, 0).unwrap().id;
        self.change(|jobs| jobs.seek(to));
        {
            let mut state = self.simulation.world.lock();
            let node = state.nodes.get_mut(&node_path()).unwrap();
            *node = (payload, node.1 + 1);
        }
        self.simulation.restart().await;
    }

    async fn truncate(&self) {
        self.change(|jobs| {
            for job in jobs.all.values_mut() {
                job.is_owed = false;
                job.is_truncated = true;
            }
        });
        self.simulation.broker().store.truncate().await.unwrap();
        self.subscription().truncated();
    }

    /// `is_running`: the janitor knows the subscriber's worker.
    async fn sweep(&self, is_running: bool) {
        let Broker { records, parts, subscription, .. } = self.simulation.broker();
        let token_in_use = |_: &str, partition: i16| subscription.worker(partition).filter(|_| is_running)?.token();
        Janitor { table: records, metadata: &parts.metadata, queue: QUEUE, token_in_use }.sweep().await.unwrap();
    }

    /// Waits until everything is finished and no record is left. Returns what went wrong.
    async fn finish(self) -> Vec<String> {
        let deadline = Instant::now() + PATIENCE;
        let last = self.jobs.lock().all.keys().next_back().copied();
        let owed = || self.jobs.lock().all.iter().find(|(_, job)| job.is_required()).map(|(id, job)| format!("{id} {job:?}"));
        let is_stored = || {
            let is_gone = self.simulation.broker().store.committed(0).unwrap().last.is_none();
            self.subscription().worker(0).unwrap().token().is_none() && (is_gone || Some(self.simulation.node(0).id) >= last)
        };
        while (owed().is_some() || !is_stored()) && Instant::now() < deadline {
            self.pass(Duration::from_secs(60)).await;
        }
        if let Some(job) = owed() {
            self.note(format!("a message was never delivered: {job}"));
        }
        if !is_stored() {
            let worker = self.subscription().worker(0).unwrap();
            self.note(format!("it does not end at {last:?}: {:?} {:?}", worker.checkpoint(), worker.summary(false)));
        }
        self.pass(Duration::from_secs(60)).await;
        self.sweep(true).await;
        let mut state = self.simulation.world.lock();
        if !state.table.tokens().is_empty() {
            state.note("rows are left although nothing waits".to_owned());
        }
        std::mem::take(&mut state.violations)
    }
}

fn node_path() -> String {
    paths::checkpoint(QUEUE, 0, NAME)
}
