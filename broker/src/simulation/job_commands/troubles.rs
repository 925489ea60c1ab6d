//! The faults, seeks and expiry among which jobs are cancelled and retried.

use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::rpc;
use tokio::time::{Instant, sleep, timeout};

use super::job::What;
use super::scene::{Scene, TTL_SECONDS};
use crate::simulation::cluster::{BROKERS, Broker, name};
use crate::simulation::world::host::millis;
use crate::subscription::TASK_SUBSCRIBER;
use crate::time::Moment;

/// Jobs of this age are still unfinished behind a busy key, or have letters.
pub(super) const SHORT_TTL_SECONDS: i64 = 10;

#[derive(Clone, Copy, Debug)]
enum Fault {
    CrashAll,
    Crash,
    Restart,
    Move,
    MoveLetters,
    BreakStreams,
    FailWrites,
}

pub(super) async fn break_brokers(scene: &Scene, mut brokers: Vec<Broker>, has_backups: bool, until: Instant) -> Vec<Broker> {
    use Fault::{BreakStreams, Crash, CrashAll, FailWrites, Move, MoveLetters, Restart};
    let cluster = &scene.cluster;
    let mut have_writes_failed = false;
    while Instant::now() < until {
        sleep(millis(2000..6000)).await;
        // A backup stores the checkpoints at once, even if a failed write has just kept their history from being stored.
        if has_backups && fastrand::bool() && !have_writes_failed {
            tracing::info!("backup");
            join_all(brokers.iter().map(Broker::take_backup)).await;
        }
        // What a command has not stored is lost only in the moments after its answer.
        let follows_command = fastrand::u8(..3) > 0 && timeout(Duration::from_secs(5), scene.applied.notified()).await.is_ok();
        let fault = if follows_command && fastrand::bool() {
            CrashAll
        } else {
            fastrand::choice([Crash, Crash, Restart, Move, Move, MoveLetters, BreakStreams, FailWrites]).unwrap()
        };
        have_writes_failed = matches!(fault, FailWrites);
        fastrand::shuffle(&mut brokers);
        tracing::info!(?fault, broker = brokers[0].number);
        match fault {
            CrashAll => brokers = join_all(brokers.into_iter().map(|broker| broker.crash(cluster, millis(0..1500)))).await,
            Crash => {
                let restarted = brokers.remove(0).crash(cluster, millis(0..5000)).await;
                brokers.push(restarted);
            }
            Restart => {
                let restarted = brokers.remove(0).restart(cluster, millis(0..2000)).await;
                brokers.push(restarted);
            }
            Move => move_partition(scene, "q", fastrand::i16(0..2)).await,
            MoveLetters => move_partition(scene, "q.dlq", 0).await,
            BreakStreams => scene.workers.iter().for_each(|(host, _)| host.reset_connections()),
            FailWrites => cluster.database.fail_writes(fastrand::bool()),
        }
    }
    brokers
}

async fn move_partition(scene: &Scene, queue: &str, partition: i16) {
    let args = rpc::MovePartitionArgs { queue_name: queue.into(), partition, broker: name(fastrand::u8(..BROKERS)) };
    let result = scene.cluster.client().call::<rpc::MovePartition>(&args).await;
    tracing::info!(queue, partition, args.broker, ?result, "move");
}

/// These excuse much, so there are few of them.
pub(super) async fn seek_and_expire(scene: &Scene, may_expire: bool, until: Instant) {
    loop {
        sleep(millis(5000..30_000)).await;
        if Instant::now() >= until {
            return;
        }
        match fastrand::u8(..4) {
            0 if may_expire => expire(scene).await,
            kind => seek(scene, Moment::now().0 - fastrand::i64(0..8000), kind == 1).await,
        }
    }
}

pub(super) async fn seek(scene: &Scene, to_ms: i64, keep_waiting: bool) {
    let began = Moment::now();
    tracing::info!(to_ms, keep_waiting, "seek");
    let args = rpc::MoveSubscriberArgs {
        queue_name: "q".into(),
        subscriber: TASK_SUBSCRIBER.into(),
        position: format!("{to_ms}:0"),
        partitions: Vec::new(),
        keep_waiting,
    };
    scene.insist::<rpc::MoveSubscriber>(args).await;
    scene.note_where(&What::MayBeReplayed, began, |job| job.entered_ms.end > to_ms);
    scene.note_where(&What::MayBeSkipped, began, |job| job.entered_ms.start < to_ms && !keep_waiting);
}

/// The TTL applies to the letters too.
async fn expire(scene: &Scene) {
    let began = Moment::now();
    tracing::info!("expire");
    scene.set_ttl(SHORT_TTL_SECONDS).await;
    sleep(millis(1000..4000)).await;
    scene.set_ttl(TTL_SECONDS).await;
    let oldest_ms = Moment::now().0 - SHORT_TTL_SECONDS * 1000;
    scene.note_where(&What::MayHaveExpired, began, |job| job.entered_ms.start <= oldest_ms);
}
