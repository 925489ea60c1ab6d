//! Many consumers register at once, and commands race with those that take no lock.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_coordination::{Coordinator, NodeKind};
use hqueue_metadata::{Record, SubscriberRecord, paths};
use hqueue_protocol::client::{ClientError, FrameStream};
use hqueue_protocol::dial::Dialer;
use hqueue_protocol::generated::{TAttached, TErrorCode, TRegistration, TSubscriberChanges};
use hqueue_protocol::rpc;
use tokio::time::{sleep, timeout};

use super::clients::consumer::registration;
use super::cluster::{BROKERS, Broker, Cluster, address};
use super::seeds::{seeds, simulate};
use super::world::host::{Host, millis};

const FLEET: u8 = 60;
const ROUNDS: usize = 40;
/// Long enough for any command to take effect, and shorter than a stream lasts without heartbeats.
const SETTLED: Duration = Duration::from_secs(2);

/// The queue `q`, of which each broker has a partition, and its subscriber `s`.
async fn start() -> (Cluster, Vec<Broker>) {
    let (cluster, brokers) = Cluster::start_with_memory(1 << 30).await;
    cluster.create("q", BROKERS.into(), &[]).await;
    (cluster, brokers)
}

fn with_attempts(attempts: u8) -> TRegistration {
    TRegistration { options: Some([("max-attempts".to_owned(), attempts.to_string())].into()), ..registration(1) }
}

async fn attach(cluster: &Cluster, broker: u8, registration: TRegistration) -> Result<(FrameStream, TAttached), ClientError> {
    let dialer = Dialer::new(address(broker).to_string(), cluster.switch.dial(&Host::new(10)));
    let mut stream = FrameStream::new(dialer.connect_stream(SETTLED).await.unwrap().0, dialer.name().to_owned());
    let consumer_id = format!("host-{}", fastrand::u32(..));
    let attached = stream.call::<rpc::Attach>(&rpc::AttachArgs { queue_name: "q".into(), registration, consumer_id }).await?;
    Ok((stream, attached))
}

async fn attach_fleet(cluster: &Cluster, registration: TRegistration) -> Vec<(FrameStream, TAttached)> {
    join_all((0..FLEET).map(async |n| attach(cluster, n % BROKERS, registration.clone()).await.unwrap())).await
}

async fn subscribe(cluster: &Cluster, port: u16) {
    let registration = TRegistration { address: Some(format!("127.0.1.10:{port}")), ..registration(1) };
    cluster.call::<rpc::Subscribe>(rpc::SubscribeArgs { queue_name: "q".into(), registration }).await;
}

async fn delete(cluster: &Cluster) {
    cluster.call::<rpc::DeleteSubscriber>(rpc::DeleteSubscriberArgs { queue_name: "q".into(), subscriber: "s".into() }).await;
}

fn locks_taken(cluster: &Cluster) -> usize {
    cluster.ensemble.lock().unwrap().creations(&paths::changing_subscriber("q", "s"))
}

fn record(cluster: &Cluster) -> Option<SubscriberRecord> {
    let node = cluster.ensemble.lock().unwrap().get(&paths::subscriber("q", "s"))?;
    Some(SubscriberRecord::from_payload(&node.payload).unwrap())
}

/// The address nodes in all partitions.
fn registered(cluster: &Cluster) -> usize {
    let ensemble = cluster.ensemble.lock().unwrap();
    let children = (0..BROKERS).filter_map(|partition| ensemble.children(&paths::checkpoint("q", partition.into(), "s")));
    children.flatten().filter(|child| paths::address_suffix(child).is_some()).count()
}

/// Returns the stream unless the broker ends it.
async fn stays_open(stream: FrameStream) -> Option<impl Sized> {
    let (mut reader, writer) = stream.split();
    let ended = timeout(SETTLED, async { while let Ok(Some(_)) = reader.read(usize::MAX, 10 * SETTLED).await {} }).await;
    ended.is_err().then_some((reader, writer))
}

/// Starts both within a few round trips of each other.
async fn race<A, B>(first: impl Future<Output = A>, second: impl Future<Output = B>) -> (A, B) {
    async fn delayed<T>(future: impl Future<Output = T>) -> T {
        sleep(millis(0..40)).await;
        future.await
    }
    tokio::join!(delayed(Box::pin(first)), delayed(Box::pin(second)))
}

#[test]
fn a_fleet_takes_the_lock_only_to_change_the_subscriber_and_once_per_broker() {
    simulate(seeds(2), async || {
        let (cluster, _brokers) = start().await;
        delete(&cluster).await;
        // These fleets create the subscriber, change nothing, have other options in their code, and change nothing again.
        for (attempts, most_locks) in [(5, BROKERS), (5, 0), (7, BROKERS), (7, 0)] {
            let before = locks_taken(&cluster);
            let fleet = attach_fleet(&cluster, with_attempts(attempts)).await;
            let taken = locks_taken(&cluster) - before;
            assert!(taken <= usize::from(most_locks), "{taken} locks");
            assert!(fleet.iter().all(|(_, attached)| attached.warnings.is_none()));
            assert_eq!(record(&cluster).unwrap().options.max_attempts, u32::from(attempts));
            assert_eq!(registered(&cluster), usize::from(FLEET));
            drop(fleet);
            sleep(SETTLED).await;
        }
        let before = locks_taken(&cluster);
        join_all((1..=FLEET).map(|port| subscribe(&cluster, port.into()))).await;
        assert!(locks_taken(&cluster) - before <= usize::from(BROKERS));
        assert_eq!(registered(&cluster), usize::from(FLEET * BROKERS));
    });
}

#[test]
fn a_pause_overtakes_consumers_that_each_change_the_subscriber() {
    simulate(seeds(2), async || {
        let (cluster, _brokers) = start().await;
        let attached = Cell::new(0);
        let fleet = join_all((1..=FLEET).map(async |attempts| {
            let stream = attach(&cluster, 0, with_attempts(attempts)).await.unwrap();
            attached.set(attached.get() + 1);
            stream
        }));
        let pause = async {
            while attached.get() < 2 {
                sleep(millis(1..2)).await;
            }
            let args = rpc::PauseSubscriberArgs { queue_name: "q".into(), subscriber: "s".into() };
            cluster.client_of(0).call::<rpc::PauseSubscriber>(&args).await.unwrap();
            attached.get()
        };
        let (_fleet, ahead) = tokio::join!(fleet, pause);
        assert!(ahead < FLEET / 4, "the pause has waited for {ahead} consumers");
        assert!(record(&cluster).unwrap().paused);
    });
}

#[test]
fn an_attach_whose_caller_has_gone_changes_nothing() {
    simulate(seeds(1), async || {
        let (cluster, brokers) = start().await;
        delete(&cluster).await;
        sleep(SETTLED).await;
        let lock = paths::changing_subscriber("q", "s");
        brokers[1].session.create(&lock, b"another broker", NodeKind::Ephemeral).await.unwrap();
        let returning = TRegistration { queue_i_d: Some("earlier".to_owned()), ..registration(1) };
        for registration in [registration(1), returning] {
            assert!(timeout(SETTLED, attach(&cluster, 0, registration)).await.is_err());
        }
        sleep(SETTLED).await;
        brokers[1].session.delete(&lock, None).await.unwrap();
        sleep(SETTLED).await;
        assert_eq!(record(&cluster), None);
    });
}

#[test]
fn a_new_consumer_is_deleted_with_its_subscriber_or_creates_it_again() {
    simulate(seeds(2), async || {
        let (cluster, _brokers) = start().await;
        for round in 0..ROUNDS {
            let (attached, ()) = race(attach(&cluster, fastrand::u8(..BROKERS), registration(1)), delete(&cluster)).await;
            let stream = stays_open(attached.unwrap().0).await;
            let is_open = stream.is_some();
            assert_eq!((record(&cluster).is_some(), registered(&cluster)), (is_open, usize::from(is_open)), "round {round}");
            drop(stream);
            attach(&cluster, 0, registration(1)).await.unwrap();
            sleep(SETTLED).await;

            race(subscribe(&cluster, 1), delete(&cluster)).await;
            let expected = record(&cluster).map_or(0, |_| usize::from(BROKERS));
            assert_eq!(registered(&cluster), expected, "round {round}");
            attach(&cluster, 0, registration(1)).await.unwrap();
            delete(&cluster).await;
            attach(&cluster, 0, registration(1)).await.unwrap();
            sleep(SETTLED).await;
        }
    });
}

#[test]
fn a_subscriber_gets_either_a_new_consumer_or_a_fixed_address() {
    simulate(seeds(2), async || {
        let (cluster, _brokers) = start().await;
        let set_addresses = async |addresses: Vec<String>| {
            let changes = TSubscriberChanges::new(addresses, None, None, None, None, None);
            let args = rpc::UpdateSubscriberArgs { queue_name: "q".into(), subscriber: "s".into(), changes };
            cluster.client().call::<rpc::UpdateSubscriber>(&args).await
        };
        for round in 0..ROUNDS {
            let consumer = attach(&cluster, fastrand::u8(..BROKERS), registration(1));
            match race(consumer, set_addresses(vec!["127.0.1.10:1".to_owned()])).await {
                (Ok(_), Err(error)) => assert_eq!(error.code(), Some(TErrorCode::WRONG_STATE)),
                (Err(error), Ok(())) => assert_eq!(error.code(), Some(TErrorCode::EXISTS)),
                (attached, changed) => panic!("round {round}: {:?} and {changed:?}", attached.err()),
            }
            sleep(SETTLED).await;
            assert_eq!(registered(&cluster), 0);
            set_addresses(Vec::new()).await.unwrap();
        }
    });
}

#[test]
fn no_new_consumer_outlives_its_queue() {
    simulate(seeds(2), async || {
        let (cluster, _brokers) = start().await;
        for round in 0..ROUNDS {
            cluster.call::<rpc::DisableQueue>(rpc::DisableQueueArgs { queue_name: "q".into() }).await;
            let dropping = cluster.call::<rpc::DropQueue>(rpc::DropQueueArgs { queue_name: "q".into() });
            let (attached, ()) = race(attach(&cluster, fastrand::u8(..BROKERS), registration(1)), dropping).await;
            if let Ok((stream, _)) = attached {
                assert!(stays_open(stream).await.is_none(), "round {round}");
            }
            assert_eq!((record(&cluster), registered(&cluster)), (None, 0), "round {round}");
            cluster.create("q", BROKERS.into(), &[]).await;
        }
    });
}
