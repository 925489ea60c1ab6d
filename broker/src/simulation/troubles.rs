//! Random faults and commands.

use std::fmt::Debug;

use hqueue_protocol::generated::{TFetch, TQueueChanges};
use hqueue_protocol::rpc::{self, Method};
use tokio::time::{Instant, sleep};

use super::clients::consumer::Consumer;
use super::clients::worker::Worker;
use super::cluster::{BROKERS, Broker, Cluster, name};
use super::history::SharedHistory;
use super::world::host::{Host, millis};

#[derive(Clone, Copy, Debug)]
enum Fault {
    Crash,
    Restart,
    /// Requests arrive and are carried out, and then their connections break.
    LoseReplies,
    LoseMetadata,
    LoseDatabase,
    /// Everything that was held back arrives afterwards, as when a process was suspended.
    LoseEverything,
    FailWrites,
}

pub async fn trouble_broker(cluster: &Cluster, mut broker: Broker, until: Instant) -> Broker {
    use Fault::{Crash, FailWrites, LoseDatabase, LoseEverything, LoseMetadata, LoseReplies, Restart};
    loop {
        sleep(millis(500..14_000)).await;
        if Instant::now() >= until {
            return broker;
        }
        let fault =
            fastrand::choice([Crash, Restart, LoseReplies, LoseMetadata, LoseDatabase, LoseEverything, FailWrites]).unwrap();
        // Sessions survive the short faults.
        let (host, time) = (broker.host.clone(), millis(if fastrand::bool() { 10..1000 } else { 1000..8000 }));
        tracing::info!(broker = broker.number, ?fault, ?time);
        let ended = sleep(time);
        match fault {
            Crash => broker = broker.crash(cluster, time).await,
            Restart => broker = broker.restart(cluster, time).await,
            LoseReplies => {
                host.sending.begin(time);
                sleep(time / 2).await;
                host.reset_connections();
            }
            LoseMetadata => broker.session.stall.begin(time),
            LoseDatabase => host.database.begin(time),
            LoseEverything => [&host.sending, &host.receiving, &host.database, &broker.session.stall]
                .into_iter()
                .for_each(|link| link.begin(time)),
            FailWrites => cluster.database.fail_writes(fastrand::bool()),
        }
        ended.await;
    }
}

/// Runs a consumer that stops reading, falls silent and is replaced.
pub async fn trouble_consumer(cluster: &Cluster, consumer: &Consumer, number: u8, until: Instant) {
    while Instant::now() < until {
        let host = Host::new(number);
        let _running = if fastrand::u8(..3) == 0 {
            consumer.clone().start(cluster, &host)
        } else {
            Worker::start(consumer, 4, cluster, &host)
        };
        sleep(millis(1000..10_000)).await;
        fastrand::choice([&host.sending, &host.receiving]).unwrap().begin(millis(0..4000));
        sleep(millis(0..8000)).await;
        host.crashed.cancel();
    }
}

/// Gives commands that may fail, and that must not lose or reorder anything. The subscriber may be left paused, and the queue disabled.
pub async fn operate(cluster: &Cluster, queue: &str, mut partitions: i16, history: &SharedHistory, until: Instant) {
    while Instant::now() < until {
        let (queue_name, subscriber, partition) = (Vec::from(queue), Vec::from("s"), fastrand::i16(0..partitions));
        match fastrand::u8(..12) {
            0 => {
                partitions += 1;
                history.lock().alters += 1;
                let changes = TQueueChanges::new(i32::from(partitions), None, None, None, None, None, None);
                attempt::<rpc::AlterQueue>(cluster, rpc::AlterQueueArgs { queue_name, changes, dry_run: false }).await;
            }
            1 => {
                attempt::<rpc::DisableQueue>(cluster, rpc::DisableQueueArgs { queue_name }).await;
                while !attempt::<rpc::EnableQueue>(cluster, rpc::EnableQueueArgs { queue_name: queue.into() }).await
                    && Instant::now() < until
                {}
            }
            2 => {
                attempt::<rpc::PauseSubscriber>(cluster, rpc::PauseSubscriberArgs { queue_name, subscriber: subscriber.clone() })
                    .await;
                attempt::<rpc::ResumeSubscriber>(cluster, rpc::ResumeSubscriberArgs { queue_name: queue.into(), subscriber })
                    .await;
            }
            3 | 4 => {
                let options = [("batch-messages".to_owned(), fastrand::u8(1..20).to_string())].into();
                attempt::<rpc::SetSubscriber>(cluster, rpc::SetSubscriberArgs { queue_name, subscriber, options }).await;
            }
            5 => _ = attempt::<rpc::QueueStatus>(cluster, rpc::QueueStatusArgs { queue_name }).await,
            6 | 7 => {
                let what = TFetch {
                    position: Some("earliest".to_owned()),
                    max_messages: Some(100),
                    wait_ms: Some(500),
                    ..TFetch::default()
                };
                attempt::<rpc::Fetch>(cluster, rpc::FetchArgs { queue_name, partition, what }).await;
            }
            _ => {
                let broker = name(fastrand::u8(..BROKERS));
                attempt::<rpc::MovePartition>(cluster, rpc::MovePartitionArgs { queue_name, partition, broker }).await;
            }
        }
        sleep(millis(0..3000)).await;
    }
}

async fn attempt<M: Method<Args: Debug>>(cluster: &Cluster, args: M::Args) -> bool {
    tracing::info!(?args);
    let result = cluster.client().call::<M>(&args).await.map(drop);
    tracing::info!(command = M::NAME, ?result);
    sleep(millis(1..500)).await;
    result.is_ok()
}
