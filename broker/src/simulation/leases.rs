//! Three brokers compete for one partition, on a much worse network than the cluster's scenarios have.
//!
//! A broker that acknowledges a put must hold the owner node at that moment, and must know every put that was acknowledged before.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use hqueue_coordination::{CoordinationError, NodeKind, SharedCoordinator};
use hqueue_metadata::paths;
use tokio::time::sleep;

use super::seeds::seeds;
use super::world::coordinator::{Client, LeaseRule, Network};
use super::world::ensemble::Server;
use crate::cluster::{Claims, Lease, Ownership, SessionBook};

const QUEUE: &str = "q";
const BROKERS: u64 = 3;
/// Of the test's clock.
const SCHEDULE: Duration = Duration::from_secs(40);

/// What was stored of the one partition, and what went wrong.
#[derive(Debug, Default)]
struct World {
    /// Every message that was acknowledged, in order, with the broker that did.
    acknowledged: Vec<(u64, u64)>,
    claims: u64,
    violations: Vec<String>,
}

struct Broker {
    client: Arc<Client>,
    claims: Claims,
    ownership: Ownership,
    world: Arc<Mutex<World>>,
    number: u64,
    /// So many messages were acknowledged when it claimed last: these it has read.
    acknowledged_before: Mutex<usize>,
}

impl Broker {
    /// Claims the partition whenever it is free.
    async fn claim(&self) {
        loop {
            self.client.stall.passed().await;
            let path = paths::owner(QUEUE, 0);
            if let Ok(seen) = self.claims.coordinator.get(&path).await {
                let before = self.ownership.claim_of(0);
                // That somebody else has it is no failure.
                let _ = self
                    .claims
                    .claim_all(QUEUE, &self.ownership, vec![(0, seen)], |_| async { Ok::<_, CoordinationError>(()) })
                    .await;
                let now = self.ownership.claim_of(0);
                if now.is_some() && now != before {
                    let mut world = self.world.lock().unwrap();
                    world.claims += 1;
                    *self.acknowledged_before.lock().unwrap() = world.acknowledged.len();
                }
            }
            let pause = self.client.random.lock().unwrap().u64(20..400);
            sleep(Duration::from_millis(pause)).await;
        }
    }

    /// Puts a message as the gateway does: held, stored, still held, acknowledged.
    async fn put(&self, number: u64) {
        self.client.stall.passed().await;
        let Some(held) = self.ownership.held(0) else { return };
        let takes = {
            let mut random = self.client.random.lock().unwrap();
            let most = if random.u8(0..20) == 0 { 4000 } else { 30 };
            random.u64(0..most)
        };
        sleep(Duration::from_millis(takes)).await;
        self.client.stall.passed().await;
        if self.ownership.still(0, held) {
            self.acknowledge(number);
        }
    }

    fn acknowledge(&self, number: u64) {
        let session = self.ownership.claim_of(0);
        let holder = self.client.server.lock().unwrap().holder_since(&paths::owner(QUEUE, 0)).map(|(id, _)| id);
        let mut world = self.world.lock().unwrap();
        if holder != session {
            let text = format!("{number} is acknowledged by session {session:?}, while {holder:?} holds the partition");
            world.violations.push(text);
        }
        // It read the store when it claimed: what others have acknowledged since it does not know.
        let since = *self.acknowledged_before.lock().unwrap();
        let unknown: Vec<_> = world.acknowledged.iter().skip(since).filter(|(_, by)| *by != self.number).collect();
        if !unknown.is_empty() {
            let text = format!("broker {} acknowledges {number} without knowing of {unknown:?}", self.number);
            world.violations.push(text);
        }
        world.acknowledged.push((number, self.number));
    }

    async fn puts(self: Arc<Self>, base: u64) {
        for n in 0..=u64::MAX {
            let broker = Arc::clone(&self);
            tokio::spawn(async move { broker.put(base + n).await });
            let pause = self.client.random.lock().unwrap().u64(10..200);
            sleep(Duration::from_millis(pause)).await;
        }
    }

    /// Stands still now and then, mostly for less than a session, sometimes for longer.
    async fn stops(self: Arc<Self>) {
        loop {
            let (run, stop) = {
                let mut random = self.client.random.lock().unwrap();
                let longest = if random.bool() { 1_000 } else { 9_000 };
                (random.u64(500..15_000), random.u64(10..longest))
            };
            sleep(Duration::from_millis(run)).await;
            self.client.stall.begin(Duration::from_millis(stop));
        }
    }
}

/// One schedule. Returns what happened.
fn run(seed: u64, rule: LeaseRule) -> World {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let world = Arc::new(Mutex::new(World::default()));
    runtime.block_on(schedule(seed, rule, Arc::clone(&world)));
    drop(runtime);
    Arc::into_inner(world).unwrap().into_inner().unwrap()
}

async fn schedule(seed: u64, rule: LeaseRule, world: Arc<Mutex<World>>) {
    let mut random = fastrand::Rng::with_seed(seed);
    let server = Arc::new(Mutex::new(Server::default()));
    {
        let mut server = server.lock().unwrap();
        let session = server.begin_session(Duration::from_secs(1));
        let owner = paths::owner(QUEUE, 0);
        for (end, _) in owner.match_indices('/').skip(1) {
            server.create(session, &owner[..end], b"", NodeKind::Persistent).unwrap();
        }
    }
    let timeout = Duration::from_millis(random.u64(1_000..5_000));
    for n in 0..BROKERS {
        let network = Network {
            usual: Duration::from_millis(random.u64(1..40)),
            slow_percent: random.u8(0..12),
            slow: Duration::from_millis(random.u64(50..8_000)),
        };
        let client = Client::start(Arc::clone(&server), timeout, rule, network, random.u64(..));
        let coordinator: SharedCoordinator = Arc::clone(&client) as _;
        let lease = Lease::new(&*coordinator);
        let book = Arc::new(SessionBook::in_memory());
        let claims = Claims { coordinator, lease: lease.clone(), book, broker: format!("b{n}") };
        let broker = Arc::new(Broker {
            client: Arc::clone(&client),
            claims,
            ownership: Ownership::new(lease, 1),
            world: Arc::clone(&world),
            number: n,
            acknowledged_before: Mutex::default(),
        });
        let claiming = Arc::clone(&broker);
        tokio::spawn(async move { claiming.claim().await });
        tokio::spawn(Arc::clone(&broker).puts(n * 1_000_000));
        tokio::spawn(broker.stops());
    }
    sleep(SCHEDULE).await;
}

#[test]
fn there_are_never_two_owners_and_nothing_acknowledged_is_unknown() {
    let (mut acknowledged, mut claims) = (0, 0_u64);
    let mut schedules = 0;
    for seed in seeds(100) {
        schedules += 1;
        let world = run(seed, LeaseRule::Safe);
        assert!(world.violations.is_empty(), "HQUEUE_SEED={seed}: {:#?}", world.violations);
        acknowledged += world.acknowledged.len();
        claims += world.claims;
    }
    println!("{schedules} schedules: {acknowledged} acknowledged puts, {claims} claims");
    // A simulation in which nothing happens shows nothing.
    assert!(acknowledged > 50 * schedules && claims > 2 * schedules as u64, "{acknowledged} puts, {claims} claims");
}

#[test]
fn a_lease_that_is_counted_wrongly_is_found_out() {
    let found = (0..300).find(|seed| !run(*seed, LeaseRule::Broken).violations.is_empty());
    println!("found by seed {found:?}");
    assert!(found.is_some(), "a lease as long as the session, counted from the answer, went unnoticed");
}
