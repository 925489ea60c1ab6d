//! What a simulated subscription is made of: a partition's messages and their fates, the consumer, the checkpoint's nodes and the dead
//! letters; and what must hold, checked at every step.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use hqueue_coordination::{BoxFuture, CoordinationError, Coordinator, Created, Node, NodeKind, Observed, SessionState};
use hqueue_metadata::{Checkpoint, Ordering as MessageOrder};
use hqueue_protocol::id::MessageId;
use hqueue_storage::clock::Clock;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep};

pub(super) use super::table_state::StoreTrouble;
use super::table_state::Table;
use crate::subscription::{DeadLetter, DeadLetterBox, Resolution, Retention};

pub(super) const MAX_INSTANCES: usize = 3;
const NO_TTL_MS: i64 = i64::MAX / 4;

/// How a consumer does not consume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Misbehavior {
    MinusOne,
    Exception,
    /// Only its own call breaks, as with a status from a proxy.
    Breaks,
    /// Its process ends, with all of its calls, and is away for a moment.
    Dies,
    Hangs,
}

/// What becomes of a message at its consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Good,
    Poison(Misbehavior),
    /// -3
    Refused,
    /// Fails so many times.
    Flaky(u32, Misbehavior),
}

/// What is wrong with the consumer as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConsumerTrouble {
    None,
    Down,
    Hangs,
    FailsAll,
    Busy,
}

impl StoreTrouble {
    pub(super) fn fails(self, random: &mut fastrand::Rng) -> bool {
        self == Self::Flaky && random.u8(0..10) == 0
    }
}

/// A message by its place.
pub(super) type Place = (i16, MessageId);
/// A partition and a key.
pub(super) type LaneName = (i16, usize);

#[derive(Debug)]
pub(super) struct State {
    pub(super) random: fastrand::Rng,
    pub(super) fates: BTreeMap<Place, Fate>,
    pub(super) trouble: ConsumerTrouble,
    /// Instances whose trouble differs from that.
    pub(super) instances: HashMap<usize, ConsumerTrouble>,
    pub(super) calls_to: HashMap<usize, usize>,
    /// A proxy accepts every connection, and answers for a consumer that does not.
    pub(super) has_proxy: bool,
    pub(super) are_letters_down: bool,
    /// A dead letter could not be stored, so later messages may overtake those that have failed.
    may_overtake: bool,
    /// Each instance's process is down until then.
    pub(super) away_until: [Instant; MAX_INSTANCES],
    /// How many messages had been accepted when a message first failed behind the proxy.
    pub(super) first_failures: HashMap<Place, u32>,
    pub(super) accepted: HashMap<Place, u32>,
    pub(super) letters: HashSet<Place>,
    /// Messages that need not be delivered, because of a seek, a filter, expiry or truncation.
    pub(super) excused: HashSet<Place>,
    /// Failed alone in a call, and not because another ended the process.
    pub(super) blamed: HashSet<Place>,
    /// Messages that are about to expire, with `--give-up-after ttl`.
    pub(super) may_give_up: HashSet<Place>,
    pub(super) nodes: HashMap<String, (Vec<u8>, i32)>,
    /// It also applies to storing dead letters.
    pub(super) metadata_trouble: StoreTrouble,
    pub(super) table: Table,
    /// So often a checkpoint may fall in a partition: it was moved back by somebody.
    pub(super) may_fall: HashMap<i16, u32>,
    /// Everything before it is finished.
    finished_to: HashMap<i16, MessageId>,
    /// For each message, its lane and its predecessor in that lane. A lane is what the ordering policy keeps in order.
    pub(super) lanes: HashMap<Place, (LaneName, Option<Place>)>,
    pub(super) last_in_lane: HashMap<LaneName, Place>,
    /// The server's thread pool. A connection occupies a thread until it is closed.
    pub(super) threads: Arc<Semaphore>,
    /// `None`: calls take a random time.
    pub(super) time_per_message: Option<Duration>,
    pub(super) deliveries: usize,
    pub(super) calls: u64,
    pub(super) empty_calls: u64,
    pub(super) violations: Vec<String>,
}

#[derive(Debug)]
pub(super) struct World {
    pub(super) state: Mutex<State>,
    pub(super) ordering: MessageOrder,
    pub(super) call_timeout: Duration,
    /// Nothing but the consumer makes trouble.
    pub(super) calm: bool,
    /// Rises when an instance's process ends.
    pub(super) deaths: [watch::Sender<u64>; MAX_INSTANCES],
    pub(super) ttl_ms: AtomicI64,
    /// Looking at the wall clock does not advance it.
    pub(super) is_clock_exact: AtomicBool,
    ticks: AtomicI64,
    began: Instant,
}

impl World {
    pub(super) fn new(seed: u64, ordering: MessageOrder, calm: bool, call_timeout: Duration) -> Self {
        let state = State {
            random: fastrand::Rng::with_seed(seed),
            fates: BTreeMap::new(),
            trouble: ConsumerTrouble::None,
            instances: HashMap::new(),
            calls_to: HashMap::new(),
            has_proxy: false,
            are_letters_down: false,
            may_overtake: false,
            away_until: [Instant::now(); MAX_INSTANCES],
            first_failures: HashMap::new(),
            accepted: HashMap::new(),
            letters: HashSet::new(),
            excused: HashSet::new(),
            blamed: HashSet::new(),
            may_give_up: HashSet::new(),
            nodes: HashMap::new(),
            metadata_trouble: if calm { StoreTrouble::None } else { StoreTrouble::Flaky },
            table: Table::new(seed, calm),
            may_fall: HashMap::new(),
            finished_to: HashMap::new(),
            lanes: HashMap::new(),
            last_in_lane: HashMap::new(),
            threads: Arc::new(Semaphore::new(1000)),
            time_per_message: None,
            deliveries: 0,
            calls: 0,
            empty_calls: 0,
            violations: Vec::new(),
        };
        Self {
            state: Mutex::new(state),
            ordering,
            call_timeout,
            calm,
            deaths: std::array::from_fn(|_| watch::Sender::new(0)),
            ttl_ms: AtomicI64::new(NO_TTL_MS),
            is_clock_exact: AtomicBool::new(false),
            ticks: AtomicI64::new(1_000_000),
            began: Instant::now(),
        }
    }

    pub(super) fn wall_ms(&self) -> i64 {
        self.ticks.load(Ordering::Relaxed) + i64::try_from(self.began.elapsed().as_millis()).unwrap()
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}

impl State {
    pub(super) fn is_finished(&self, place: &Place) -> bool {
        self.accepted.contains_key(place) || self.letters.contains(place) || self.excused.contains(place)
    }

    pub(super) fn first_unfinished(&mut self, partition: i16) -> Option<MessageId> {
        // What is finished stays so: the search goes on where it ended.
        let from = self.finished_to.get(&partition).copied().unwrap_or(MessageId::MIN);
        let of = self.fates.range((partition, from)..=(partition, MessageId::MAX));
        let found = of.map(|(place, _)| place).find(|place| !self.is_finished(place)).map(|(_, id)| *id);
        self.finished_to.insert(partition, found.unwrap_or(from));
        found
    }

    /// Somebody else has consumed it all.
    pub(super) fn accept_all(&mut self) {
        self.accepted = self.fates.keys().map(|place| (*place, 1)).collect();
    }

    pub(super) fn note(&mut self, what: String) {
        if self.violations.len() < 10 {
            self.violations.push(what);
        }
    }

    pub(super) fn accept(&mut self, places: &[Place]) {
        for place in places {
            if let Some((_, Some(first))) = self.lanes.get(place)
                && !self.is_finished(first)
                && !(self.may_overtake && self.blamed.contains(first))
            {
                self.note(format!("{place:?} was delivered before {first:?}"));
            }
            *self.accepted.entry(*place).or_default() += 1;
        }
    }

    /// The first message that fails now, and how; `None` as failure: it is refused.
    pub(super) fn meets(&mut self, places: &[Place]) -> Option<(usize, Option<Misbehavior>)> {
        for (at, place) in places.iter().enumerate() {
            match self.fates.get_mut(place) {
                None | Some(Fate::Good | Fate::Flaky(0, _)) => {}
                Some(Fate::Poison(failure)) => return Some((at, Some(*failure))),
                Some(Fate::Refused) => return Some((at, None)),
                Some(Fate::Flaky(left, failure)) => {
                    *left -= 1;
                    return Some((at, Some(*failure)));
                }
            }
        }
        None
    }
}

/// The wall clock. It follows the test's clock, and each look is a millisecond later.
#[derive(Debug)]
pub(super) struct Ticks(pub(super) Arc<World>);

impl Clock for Ticks {
    fn now_ms(&self) -> i64 {
        self.0.ticks.fetch_add((!self.0.is_clock_exact.load(Ordering::Relaxed)).into(), Ordering::Relaxed);
        self.monotonic_ms()
    }

    fn monotonic_ms(&self) -> i64 {
        self.0.wall_ms()
    }
}

/// What one broker, from its start to its end, has to do with the world.
#[derive(Clone, Debug)]
pub(super) struct Incarnation {
    pub(super) world: Arc<World>,
    pub(super) lives: Arc<AtomicBool>,
    session: watch::Receiver<SessionState>,
    pub(super) busy_lanes: Arc<Mutex<HashSet<LaneName>>>,
    /// The names of its ephemeral nodes.
    suspects: watch::Sender<Observed<Option<Vec<String>>>>,
}

impl Incarnation {
    pub(super) fn new(world: &Arc<World>) -> Self {
        let session = watch::Sender::new(SessionState::Held { id: 1, lease_until: None }).subscribe();
        Self {
            world: Arc::clone(world),
            lives: Arc::new(AtomicBool::new(true)),
            session,
            busy_lanes: Arc::default(),
            suspects: watch::Sender::new(Observed::Seen(None)),
        }
    }

    /// A request that fails is applied all the same.
    async fn with_suspects<T>(&self, request: impl FnOnce(&mut BTreeSet<String>) -> T) -> Result<T, CoordinationError> {
        let fails = self.delay().await;
        let Observed::Seen(before) = self.suspects.borrow().clone() else { unreachable!("it starts as seen") };
        let mut names = before.into_iter().flatten().collect();
        let answer = request(&mut names);
        self.suspects.send_replace(Observed::Seen(Some(names.into_iter().collect())));
        if fails { Err(CoordinationError::Away("no answer".to_owned())) } else { Ok(answer) }
    }

    /// Nothing comes from a broker that was killed.
    pub(super) async fn alive(&self) {
        if !self.lives.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
    }

    /// Returns once the condition is false, unless this broker has been killed by then.
    pub(super) async fn wait_while(&self, condition: fn(&State) -> bool) {
        while condition(&self.world.lock()) {
            sleep(Duration::from_millis(100)).await;
        }
        self.alive().await;
    }

    /// Something takes its time; true: it fails.
    async fn delay(&self) -> bool {
        let (wait, fails) = {
            let state = &mut *self.world.lock();
            (state.random.u64(0..20), state.metadata_trouble.fails(&mut state.random))
        };
        sleep(Duration::from_millis(wait)).await;
        self.wait_while(|state| state.metadata_trouble == StoreTrouble::Hangs).await;
        fails
    }
}

impl Retention for Incarnation {
    /// A test may remove messages from the store at any time.
    fn has_size_limit(&self) -> bool {
        true
    }

    fn is_held_by(&self, subscriber: &str, options: &hqueue_metadata::SubscriptionConfig) -> bool {
        crate::subscription::always_holds(subscriber, options)
    }

    fn ttl_ms(&self) -> i64 {
        self.world.ttl_ms.load(Ordering::Relaxed)
    }

    /// Without a TTL nothing expires, but the clock sometimes suggests it.
    fn time_left(&self, id: MessageId) -> Duration {
        match self.world.ttl_ms.load(Ordering::Relaxed) {
            NO_TTL_MS if self.world.calm || id.sequence != 3 => Duration::MAX,
            NO_TTL_MS => Duration::ZERO,
            ttl_ms => Duration::from_millis((id.timestamp + ttl_ms - self.world.wall_ms()).try_into().unwrap_or(0)),
        }
    }
}

impl DeadLetterBox for Incarnation {
    fn takes(&self, _: &str) -> bool {
        true
    }

    fn keep(&self, letters: Vec<DeadLetter>) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let place_of = |letter: &DeadLetter| (letter.partition, letter.message.first);
            let fails = self.delay().await;
            let mut state = self.world.lock();
            for letter in &letters {
                let place = place_of(letter);
                if letter.message.count != 1 {
                    state.note(format!("a letter of {} messages", letter.message.count));
                }
                if !state.blamed.contains(&place) && !state.may_give_up.contains(&place) {
                    let fate = state.fates[&place];
                    let DeadLetter { attempts, error, .. } = letter;
                    state.note(format!(
                        "{place:?} ({fate:?}) was dead-lettered, and never failed alone: {attempts} attempts, {error}"
                    ));
                }
            }
            state.may_overtake |= fails || state.are_letters_down;
            if state.are_letters_down || (fails && state.random.bool()) {
                return Err("the disk is full".to_owned());
            }
            state.letters.extend(letters.iter().map(place_of));
            // Kept, and the answer is lost.
            if fails { Err("no answer".to_owned()) } else { Ok(()) }
        })
    }

    /// Nothing is redriven here, so no running job is a letter's.
    fn has<'a>(&'a self, _: &'a str, _: &'a str, _: i16, _: MessageId) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async { Ok(false) })
    }

    fn remove<'a>(
        &'a self,
        _: &'a str,
        _: &'a str,
        partition: i16,
        ids: &'a [MessageId],
        _: Resolution,
    ) -> BoxFuture<'a, Result<(), String>> {
        let mut state = self.world.lock();
        if let Some(id) = ids.iter().find(|id| !state.fates.contains_key(&(partition, **id))) {
            state.note(format!("the letter of {id} is removed, but partition {partition} has no such message"));
        }
        Box::pin(async { Ok(()) })
    }
}

impl Coordinator for Incarnation {
    fn get<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Option<Node>, CoordinationError>> {
        Box::pin(async move {
            if self.delay().await {
                return Err(CoordinationError::Away("no answer".to_owned()));
            }
            let state = self.world.lock();
            let node = state.nodes.get(path);
            Ok(node.map(|(payload, version)| Node { payload: payload.clone(), version: *version, owner_session: None }))
        })
    }

    fn set<'a>(
        &'a self,
        path: &'a str,
        payload: &'a [u8],
        version: Option<i32>,
    ) -> BoxFuture<'a, Result<i32, CoordinationError>> {
        Box::pin(async move {
            let fails = self.delay().await;
            let away = || Err(CoordinationError::Away("no answer".to_owned()));
            let mut state = self.world.lock();
            if fails && state.random.bool() {
                return away();
            }
            let Some((before, found)) = state.nodes.get(path).cloned() else {
                return Err(CoordinationError::NoNode(path.to_owned()));
            };
            if let Some(wanted) = version.filter(|wanted| *wanted != found) {
                return Err(CoordinationError::BadVersion { path: path.to_owned(), wanted, found });
            }
            check_checkpoint(&mut state, path, payload, &before);
            state.nodes.insert(path.to_owned(), (payload.to_vec(), found + 1));
            if fails { away() } else { Ok(found + 1) }
        })
    }

    /// A subscription creates, deletes, lists and watches only the nodes of its suspects.
    fn create<'a>(&'a self, path: &'a str, _: &'a [u8], _: NodeKind) -> BoxFuture<'a, Result<Created, CoordinationError>> {
        Box::pin(self.with_suspects(move |suspects| {
            suspects.insert(path.rsplit('/').next().unwrap().to_owned());
            Created { path: path.to_owned(), session: Some(1) }
        }))
    }

    fn delete<'a>(&'a self, path: &'a str, _: Option<i32>) -> BoxFuture<'a, Result<(), CoordinationError>> {
        Box::pin(self.with_suspects(move |suspects| suspects.retain(|name| !path.ends_with(name))))
    }

    fn children<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Option<Vec<String>>, CoordinationError>> {
        Box::pin(self.with_suspects(|suspects| Some(suspects.iter().cloned().collect())))
    }

    fn watch_node(&self, _: &str) -> watch::Receiver<Observed<Option<Node>>> {
        unreachable!("a subscription watches no node")
    }

    fn watch_children(&self, _: &str) -> watch::Receiver<Observed<Option<Vec<String>>>> {
        self.suspects.subscribe()
    }

    fn session(&self) -> watch::Receiver<SessionState> {
        self.session.clone()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        unreachable!("a schedule ends by being dropped")
    }
}

/// A checkpoint that is about to be written: it passes nothing that is not finished, and never falls by itself.
fn check_checkpoint(state: &mut State, path: &str, payload: &[u8], before: &[u8]) {
    let partition: i16 = path.split('/').nth_back(1).unwrap().parse().unwrap();
    let new = Checkpoint::from_payload(payload, 0).unwrap();
    let old = Checkpoint::from_payload(before, 0).unwrap();
    if let Some(first) = state.first_unfinished(partition)
        && first <= new.id
    {
        state.note(format!("the checkpoint {} of partition {partition} passes {first}, which is not finished", new.id));
    }
    if new.id < old.id {
        match state.may_fall.get_mut(&partition) {
            Some(times) if *times > 0 => *times -= 1,
            _ => state.note(format!("the checkpoint of partition {partition} falls from {} to {}", old.id, new.id)),
        }
    }
}
