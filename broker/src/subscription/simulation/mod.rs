//! A subscription under every kind of trouble, by seed: the real workers, endpoints, senders and checkpoint updater, over a store in
//! memory and a consumer that is made up, on the test's own clock. The consumer fails in every way that there is, the broker is killed and
//! begins anew from the checkpoints that were written, somebody moves checkpoints back, pauses and resumes.
//!
//! What must hold: every message is consumed or a dead letter in the end; in order, unless that was not asked for; only what failed alone
//! is dead-lettered; no checkpoint or record ever passes what is not finished; what is unread is kept.
//! `waiting` has the schedules for the rules of the record.
//!
//! `HQUEUE_SEED` runs one seed, and `HQUEUE_TEST_SCALE` multiplies the number of seeds.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "these are tests")]

mod consumer;
mod outages;
mod rules;
mod scaling;
mod table;
mod table_state;
mod tests;
mod waiting;
mod workloads;
mod world;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hqueue_metadata::{
    Checkpoint, Connections, MetadataStore, OnPoison, Ordering as MessageOrder, Progress, SubscriberRecord, SubscriptionConfig,
    paths,
};
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::PutBatch;
use hqueue_storage::memory::MemoryStore;
use hqueue_storage::store::{CommitListener, MessageStore, QueueSpec, QueueStore};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::table::{FaultyTable, check_record};
use self::waiting::SharedJobs;
use self::world::{ConsumerTrouble, Fate, Incarnation, MAX_INSTANCES, Misbehavior, Place, Ticks, World};
use crate::cluster::{Lease, Ownership};
use crate::explain::state_of;
use crate::memory::DeliveryBudget;
use crate::partition::{CommitWaiters, TopicFilter};
use crate::subscription::{
    BrokerParts, CheckpointUpdater, Checkpointed, Commands, EndpointSpec, KeepRules, QueueParts, RecordTable, Subscribed,
    Subscription, SubscriptionState, Takes, Unread,
};
use crate::tasks::TaskScope;

const QUEUE: &str = "q";
const NAME: &str = "s";
const PARTITIONS: i16 = 2;
const ORDERINGS: [MessageOrder; 3] = [MessageOrder::Partition, MessageOrder::Key, MessageOrder::None];
const TROUBLES: [ConsumerTrouble; 4] =
    [ConsumerTrouble::Down, ConsumerTrouble::Hangs, ConsumerTrouble::FailsAll, ConsumerTrouble::Busy];
/// Longer than anything takes once the trouble is over.
const PATIENCE: Duration = Duration::from_secs(4 * 3600);

/// One life of a broker.
struct Broker {
    incarnation: Incarnation,
    parts: BrokerParts,
    scope: TaskScope,
    subscription: Arc<Subscription>,
    store: Arc<dyn QueueStore>,
    waiters: Arc<CommitWaiters>,
    unread: Arc<Unread>,
    records: Arc<RecordTable>,
}

struct Simulation {
    world: Arc<World>,
    store: MemoryStore,
    options: SubscriptionConfig,
    connections: Option<Connections>,
    give_up_after: &'static str,
    partitions: i16,
    /// The number of distinct keys. Key 0 stands for no key.
    keys: usize,
    budget: Arc<DeliveryBudget>,
    instances: usize,
    filter: TopicFilter,
    /// Replaces the consumer that follows the world's fates.
    jobs: Option<SharedJobs>,
    /// Also replaces it, unless `jobs` is set.
    transports: Option<Arc<dyn super::transport::Transports>>,
    broker: Option<Broker>,
}

impl Simulation {
    fn new(seed: u64, options: SubscriptionConfig, calm: bool) -> Self {
        fastrand::seed(seed);
        let world = Arc::new(World::new(seed, options.ordering, calm, options.call_timeout));
        let store = MemoryStore::new(Arc::new(Ticks(Arc::clone(&world))));
        Self {
            world,
            store,
            options,
            connections: Some(Connections::Auto),
            give_up_after: "never",
            partitions: PARTITIONS,
            keys: 6,
            budget: DeliveryBudget::new(1 << 30),
            instances: 1,
            filter: TopicFilter::default(),
            jobs: None,
            transports: None,
            broker: None,
        }
    }

    fn kill(&mut self) {
        if let Some(broker) = self.broker.take() {
            broker.incarnation.lives.store(false, Ordering::Relaxed);
            broker.scope.stop.cancel();
            broker.scope.abort.cancel();
            self.store = self.store.restarted();
        }
    }

    /// Kills the broker, if there is one, and starts another.
    async fn restart(&mut self) {
        self.kill();
        let tokens = self.world.lock().table.tokens();
        for (partition, token) in tokens {
            check_record(&mut self.world.lock(), partition, token);
        }
        for partition in 0..self.partitions {
            let first = Checkpoint::at(MessageId::MIN).to_payload();
            self.world.lock().nodes.entry(paths::checkpoint(QUEUE, partition, NAME)).or_insert((first, 0));
        }
        let incarnation = Incarnation::new(&self.world);
        let scope = TaskScope {
            handle: Handle::current(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
            abort: CancellationToken::new(),
        };
        let waiters = CommitWaiters::new(self.partitions, scope.clone());
        let uid = uuid::Uuid::from_u128(7);
        let ttl_ms = self.world.ttl_ms.load(Ordering::Relaxed);
        let holds = self.give_up_after != "never";
        let hold_ms = holds.then_some(i64::MAX);
        let spec = QueueSpec { name: QUEUE.to_owned(), uid, partitions: self.partitions, ttl_ms, hold_ms, limit: None };
        let store = self.store.open_queue(spec, Arc::clone(&waiters) as Arc<_>).await.unwrap();
        let ownership = Arc::new(Ownership::new(Lease::new(&incarnation), self.partitions));
        for partition in 0..self.partitions {
            ownership.claimed(partition, 1);
        }
        let unread = Arc::new(Unread::new(Arc::clone(&store), false));
        let ours: Vec<i16> = (0..self.partitions).collect();
        let subscriber = OneSubscriber { checkpoints: ours.iter().map(|partition| self.node(*partition).id).collect(), holds };
        unread.seen(unread.stamp(), KeepRules::default(), &ours, [].into(), &subscriber);
        let parts = BrokerParts {
            hold_delivery: false,
            footprint: crate::memory::Footprint::new(hqueue_budget::Budget::new(usize::MAX, crate::memory::Share::All)),
            metadata: MetadataStore::new(Arc::new(incarnation.clone())),
            checkpoints: Arc::new(CheckpointUpdater::new(Arc::new(incarnation.clone()), true, scope.clone())),
            letters: Arc::new(incarnation.clone()),
            budget: Arc::clone(&self.budget),
            task_rows: hqueue_budget::Budget::new(usize::MAX, crate::memory::Share::All),
            history: hqueue_budget::Budget::new(0, crate::memory::Share::All),
            calls: Arc::new(super::CallLog::new(0)),
            transports: match &self.jobs {
                Some(jobs) => jobs.consumer_for(&incarnation),
                None => self.transports.clone().unwrap_or_else(|| Arc::new(incarnation.clone())),
            },
            attached: Arc::default(),
            reservations: super::Reservations::start(Arc::new(incarnation.clone()), &scope),
            watchlists: Arc::default(),
            owners: None,
            scope: scope.clone(),
        };
        let table = FaultyTable { inner: store.waiting_table().unwrap(), broker: incarnation.clone() };
        let records = Arc::new(RecordTable::new(Some(Arc::new(table)), Arc::clone(&ownership)));
        let queue = QueueParts {
            name: QUEUE.to_owned(),
            history: None,
            store: Arc::clone(&store),
            retention: Arc::new(incarnation.clone()),
            waiters: Arc::clone(&waiters),
            disabled: Arc::new(AtomicBool::new(false)),
            records: Arc::clone(&records),
            ownership,
            unread: Arc::clone(&unread),
        };
        let subscription = Arc::new(Subscription::new(&parts, queue, NAME, self.record(), self.filter.clone()));
        subscription.set_endpoints(self.endpoints(0));
        for partition in 0..self.partitions {
            let payload = self.world.lock().nodes[&paths::checkpoint(QUEUE, partition, NAME)].0.clone();
            subscription.start(partition, self.node(partition), Progress::from_node(&payload, self.node(partition)));
            subscription.worker(partition).unwrap().open().await;
        }
        self.broker = Some(Broker { incarnation, parts, scope, subscription, store, waiters, unread, records });
    }

    /// Stops the broker as `SIGTERM` does, and starts another.
    async fn restart_gracefully(&mut self) {
        let Broker { scope, subscription, parts, .. } = self.broker();
        scope.stop.cancel();
        subscription.stop(Duration::from_secs(8)).await;
        parts.checkpoints.flush().await;
        self.restart().await;
    }

    fn record(&self) -> SubscriberRecord {
        let mut record = SubscriberRecord { options: self.options.clone(), ..SubscriberRecord::default() };
        record.options.connections = self.connections;
        record.options.set("give-up-after", self.give_up_after).unwrap();
        record
    }

    fn endpoints(&self, registration: i64) -> Vec<(EndpointSpec, Takes)> {
        (0..self.instances).map(|n| (EndpointSpec { registration, ..EndpointSpec::fixed(n.to_string()) }, None)).collect()
    }

    fn set_options(&mut self, options: SubscriptionConfig) {
        self.options = options;
        self.broker().subscription.set_options(&self.record().options);
    }

    /// What stands in the node of a checkpoint.
    fn node(&self, partition: i16) -> Checkpoint {
        let state = self.world.lock();
        let (payload, version) = &state.nodes[&paths::checkpoint(QUEUE, partition, NAME)];
        Checkpoint::from_payload(payload, *version).unwrap()
    }

    /// What is unread is kept: by what is stored, and by what is wanted again. `exactly`: and nothing else.
    fn check_unread(&self, exactly: bool) {
        for worker in self.broker().subscription.workers() {
            let partition = worker.partition();
            let node = self.node(worker.partition()).id;
            let here = worker.checkpoint().id;
            let told = self.broker().unread.told(partition);
            let lowest = node.min(here).successor();
            if told > lowest || (exactly && told != lowest) {
                let what = format!("partition {partition}: kept from {told} on, the node says {node}, the worker {here}");
                self.world.lock().violations.push(what);
            }
        }
    }

    /// What is said of messages is true: nobody is told that one was delivered that was not.
    fn check_explained(&self, random: &mut fastrand::Rng) {
        let places: Vec<Place> = self.world.lock().fates.keys().copied().collect();
        for _ in 0..places.len().min(10) {
            let Some(place) = random.choice(&places) else { return };
            let letter = self.world.lock().letters.contains(place);
            let said = state_of(&self.broker().subscription, place.0, place.1, letter);
            let mut state = self.world.lock();
            let is_true = match said {
                "delivered" => state.accepted.contains_key(place),
                // A hand may move forward what a command has moved back.
                "below_checkpoint" | "passed_over" => state.is_finished(place),
                "dead_lettered" => letter,
                // Of one that was moved back it may be the second time.
                "waiting" | "in_flight" => true,
                _ => false,
            };
            if !is_true {
                state.violations.push(format!("{place:?} is said to be {said}"));
            }
        }
    }

    fn broker(&self) -> &Broker {
        self.broker.as_ref().unwrap()
    }

    /// Puts messages with these fates.
    fn put(&self, partition: i16, fates: &[Fate]) {
        let mut batch = PutBatch::default();
        let keys: Vec<usize> = fates.iter().map(|_| fastrand::usize(..self.keys)).collect();
        for key in &keys {
            batch.push(b"t", b"v", &[("hq-key", key.to_string().as_bytes())][..usize::from(*key > 0)]);
        }
        let broker = self.broker();
        // Before the commit wakes anybody.
        let append = broker.store.append(partition, batch).unwrap();
        let mut state = self.world.lock();
        state.fates.extend(append.ids.iter().zip(fates).map(|(id, fate)| ((partition, id), *fate)));
        for (id, key) in append.ids.iter().zip(keys).filter(|_| self.world.ordering != MessageOrder::None) {
            let lane = (partition, if self.world.ordering == MessageOrder::Key { key } else { 0 });
            let previous = state.last_in_lane.insert(lane, (partition, id));
            state.lanes.insert((partition, id), (lane, previous));
        }
        drop(state);
        broker.waiters.committed(partition);
    }

    /// Moves a checkpoint back, by command or with a hand in the node.
    fn move_back(&self, partition: i16, to: MessageId, by_hand: bool) {
        let worker = self.broker().subscription.worker(partition).unwrap();
        let mut state = self.world.lock();
        *state.may_fall.entry(partition).or_default() += 1;
        if !by_hand {
            drop(state);
            return worker.seek(Checkpoint::at(to));
        }
        let node = state.nodes.get_mut(&paths::checkpoint(QUEUE, partition, NAME)).unwrap();
        *node = (Checkpoint::at(to).to_payload(), node.1 + 1);
        let seen = Checkpoint::from_payload(&node.0, node.1).unwrap();
        drop(state);
        worker.seen(seen);
    }

    fn unfinished(&self) -> usize {
        let state = self.world.lock();
        state.fates.keys().filter(|place| !state.is_finished(place)).count()
    }

    /// Waits until everything is consumed or a letter, and the checkpoints say so.
    async fn settle(&self) -> bool {
        let deadline = Instant::now() + PATIENCE;
        let subscription = &self.broker().subscription;
        let is_done = || {
            let last = |p: i16| self.broker().store.committed(p).unwrap().last;
            let behind = subscription.workers().iter().any(|w| last(w.partition()).is_some_and(|last| w.checkpoint().id < last));
            self.unfinished() == 0 && !behind
        };
        while !is_done() {
            if Instant::now() > deadline {
                return false;
            }
            sleep(Duration::from_secs(10)).await;
            if matches!(subscription.status().state(), SubscriptionState::Failing | SubscriptionState::Blocked) {
                subscription.resume(super::ResumeVia::Call, 0);
            }
            // Behind a proxy, poison on an idle endpoint waits for an operator.
            for worker in subscription.workers().iter().filter(|_| self.world.lock().has_proxy) {
                let is_poison =
                    |id| matches!(self.world.lock().fates[&(worker.partition(), id)], Fate::Poison(_) | Fate::Flaky(1.., _));
                if let Some(obstacle) = worker.summary(false).obstacles.iter().find(|o| o.uncounted > 2 && is_poison(o.id)) {
                    self.world.lock().blamed.insert((worker.partition(), obstacle.id));
                    let _ = Commands(worker).skip(Some(obstacle.id)).await;
                }
            }
        }
        true
    }
}

fn any_failure(random: &mut fastrand::Rng) -> Misbehavior {
    [Misbehavior::MinusOne, Misbehavior::Exception, Misbehavior::Dies, Misbehavior::Hangs][random.usize(0..4)]
}

fn any_fate(random: &mut fastrand::Rng) -> Fate {
    match random.u8(0..40) {
        0 => Fate::Poison(any_failure(random)),
        1 => Fate::Refused,
        2 | 3 => Fate::Flaky(random.u32(1..4), any_failure(random)),
        _ => Fate::Good,
    }
}

fn any_options(random: &mut fastrand::Rng) -> SubscriptionConfig {
    SubscriptionConfig {
        calls: random.u32(1..5),
        max_span: random.u32(5..200),
        retry_min: Duration::from_millis(random.u64(10..2000)),
        retry_max: Duration::from_secs(random.u64(2..60)),
        call_timeout: Duration::from_secs(random.u64(1..30)),
        max_attempts: random.u32(1..6),
        batch_messages: random.u32(1..40),
        max_dead_in_a_row: if random.bool() { 10 } else { 1_000 },
        window_messages: if random.bool() { 0 } else { random.u32(1..100) },
        linger: Duration::from_millis(if random.bool() { 0 } else { random.u64(1..3000) }),
        rate_messages: if random.u8(0..4) == 0 { random.u32(5..100) } else { 0 },
        on_poison: if random.u8(0..5) == 0 { OnPoison::Block } else { OnPoison::DeadLetter },
        ..SubscriptionConfig::default()
    }
}

/// One schedule. Returns what went wrong.
async fn schedule(seed: u64, ordering: MessageOrder) -> Vec<String> {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut asking = fastrand::Rng::with_seed(seed);
    let options = SubscriptionConfig { ordering, ..any_options(&mut random) };
    let blocks = options.on_poison == OnPoison::Block;
    let mut simulation = Simulation::new(seed, options.clone(), false);
    simulation.connections = [None, Some(Connections::Auto), Some(Connections::Fixed(3))][random.usize(0..3)];
    // The small budget forces constant eviction.
    simulation.budget = DeliveryBudget::new(if random.bool() { 1 << 30 } else { 2048 });
    simulation.instances = random.usize(1..=MAX_INSTANCES);
    simulation.world.lock().has_proxy = random.u8(0..3) == 0;
    simulation.restart().await;
    for _ in 0..random.usize(20..80) {
        sleep(Duration::from_millis(random.u64(0..4000))).await;
        let partition = random.i16(0..PARTITIONS);
        simulation.check_unread(false);
        simulation.check_explained(&mut asking);
        match random.u8(0..40) {
            0 | 1 => simulation.restart().await,
            2 => {
                let node = simulation.broker().subscription.worker(partition).unwrap().checkpoint().id;
                let earlier: Vec<MessageId> = simulation
                    .world
                    .lock()
                    .fates
                    .keys()
                    .filter(|(p, id)| *p == partition && *id <= node)
                    .map(|(_, id)| *id)
                    .collect();
                if let Some(to) = random.choice(&earlier) {
                    simulation.move_back(partition, to.predecessor(), random.bool());
                }
            }
            3 => {
                simulation.broker().subscription.set_paused(true);
                sleep(Duration::from_millis(random.u64(0..5000))).await;
                simulation.broker().subscription.set_paused(false);
            }
            4 => simulation.broker().subscription.resume(super::ResumeVia::Call, 0),
            9 | 10 => {
                let other = any_options(&mut random);
                // Whether poison blocks decides what is right at the end.
                simulation.set_options(SubscriptionConfig { on_poison: options.on_poison, ordering: options.ordering, ..other });
            }
            11 => {
                // The consumer registers again, while calls to its old registration are in flight.
                simulation.broker().subscription.set_endpoints(simulation.endpoints(random.i64(1..)));
            }
            12 => simulation.restart_gracefully().await,
            13 => {
                _ = simulation.world.lock().instances.insert(random.usize(..simulation.instances), TROUBLES[random.usize(0..4)])
            }
            14 | 15 => simulation.world.lock().instances.clear(),
            5..9 => {
                simulation.world.lock().trouble = TROUBLES[random.usize(0..4)];
                sleep(Duration::from_millis(random.u64(0..120_000))).await;
                simulation.world.lock().trouble = ConsumerTrouble::None;
            }
            _ => {
                let fates: Vec<Fate> = (0..random.usize(1..40)).map(|_| any_fate(&mut random)).collect();
                simulation.put(partition, &fates);
            }
        }
    }
    simulation.world.lock().instances.clear();
    if blocks {
        // Somebody has mended the consumer.
        for fate in simulation.world.lock().fates.values_mut() {
            if matches!(fate, Fate::Poison(_)) {
                *fate = Fate::Good;
            }
        }
    }
    let ends = simulation.settle().await;
    sleep(Duration::from_secs(60)).await;
    simulation.check_unread(ends);
    simulation.check_explained(&mut asking);
    let mut state = simulation.world.lock();
    let poison: Vec<_> = state.fates.iter().filter(|(_, fate)| matches!(fate, Fate::Poison(_))).map(|(p, _)| *p).collect();
    let mut wrong = std::mem::take(&mut state.violations);
    if !ends {
        let left: Vec<_> = state.fates.iter().filter(|(place, _)| !state.is_finished(place)).take(3).collect();
        wrong.push(format!("it does not end: {left:?}"));
        wrong.push(format!("{:?} at {:?}", simulation.broker().subscription.status().state(), Instant::now()));
        wrong.extend(
            simulation
                .broker()
                .subscription
                .workers()
                .iter()
                .map(|worker| format!("{:?} {:?}", worker.checkpoint(), worker.summary(false))),
        );
    }
    if let Some(place) = poison.iter().find(|place| state.accepted.contains_key(*place)) {
        wrong.push(format!("{place:?} is poison, and was accepted"));
    }
    if !wrong.is_empty() {
        wrong.push(format!("{} instances, proxy: {}, {options:?}", simulation.instances, state.has_proxy));
    }
    wrong
}

/// On a clock of its own, which stands still while anything is to be done.
fn on_own_clock<T>(what: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(what)
}

struct OneSubscriber {
    /// By partition.
    checkpoints: Vec<MessageId>,
    holds: bool,
}

impl Subscribed for OneSubscriber {
    fn names(&self) -> impl Iterator<Item = &str> {
        [NAME].into_iter()
    }

    fn always_holds(&self, _: &str) -> Option<bool> {
        Some(self.holds)
    }

    fn first_unread(&self, _: &str, partition: i16) -> Option<MessageId> {
        self.checkpoints.get(usize::from(partition.unsigned_abs())).map(|id| id.successor())
    }

    fn is_changing(&self, _: &str) -> bool {
        false
    }
}
