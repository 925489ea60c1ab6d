//! The backlog of a broken task can be counted, retried and set aside, while the other task's jobs stay as they are.

use hqueue_protocol::generated::TJobSelector;
use hqueue_protocol::rpc;
use tokio::time::sleep;

use super::cases::{DAY, SECOND, jobs, keep_working, open};
use super::{BROKEN, QUICK_RETRIES, STEADY};
use crate::simulation::cluster::{BROKERS, Broker, Cluster};
use crate::simulation::fairness::scene::{WARM_UP, topic};
use crate::simulation::fairness::workload::Job;
use crate::simulation::seeds::{seeds, simulate};

const SLOW_RETRIES: [(&str, &str); 2] = [("retry-min", "1h"), ("retry-max", "1h")];

fn selector(task: usize) -> TJobSelector {
    TJobSelector { topic: Some(topic(task)), key: None, all: None }
}

/// The ready, running and waiting jobs of a task together.
async fn unfinished(cluster: &Cluster, task: usize) -> i64 {
    let args = rpc::SubscriberStatusArgs { queue_name: "q".into(), subscriber: "s".into() };
    let rows = cluster.call::<rpc::SubscriberStatus>(args).await.subscriptions.unwrap().remove(0).tasks.unwrap();
    let load = rows.into_iter().find(|row| row.topic == Some(topic(task))).unwrap().workload.unwrap();
    [load.ready, load.running, load.waiting].into_iter().flatten().sum()
}

#[test]
fn one_job_of_an_outage_is_ready_while_no_slot_is_free() {
    simulate(seeds(1), async || {
        let cluster = Cluster::default();
        let _broker = Broker::start_alone(&cluster).await;
        let shop = open(&cluster, 1, DAY, &QUICK_RETRIES).await;
        for _ in 0..3 {
            shop.put(&jobs(BROKEN, 0..60)).await;
        }
        keep_working(&shop, 20).await;
        let long: Vec<_> = jobs(STEADY, 100..104).into_iter().map(|job| Job { length: 30 * SECOND, ..job }).collect();
        shop.put(&long).await;
        sleep(20 * SECOND).await;
        let args = rpc::SubscriberStatusArgs { queue_name: "q".into(), subscriber: "s".into() };
        let status = cluster.client_of(0).call::<rpc::SubscriberStatus>(&args).await.unwrap();
        let load = status.subscriptions.unwrap().remove(0).workload.unwrap();
        assert_eq!((load.ready, load.running, load.waiting), (Some(1), Some(4), Some(169)));
    });
}

#[test]
fn the_jobs_behind_another_task_are_counted_and_skipped_across_restarts() {
    simulate(seeds(1), async || {
        let (cluster, mut brokers) = Cluster::start().await;
        let shop = open(&cluster, BROKERS, DAY, &SLOW_RETRIES).await;
        shop.put(&jobs(BROKEN, 0..3)).await;
        // Backlogs this long are stored in pieces.
        for _ in 0..20 {
            shop.put(&jobs(STEADY, 0..3)).await;
            sleep(SECOND / 100).await;
        }
        sleep(3 * SECOND).await;
        assert_eq!((unfinished(&cluster, BROKEN).await, unfinished(&cluster, STEADY).await), (3, 60));
        for skips in [true, false] {
            for broker in std::mem::take(&mut brokers) {
                brokers.push(broker.restart(&cluster, SECOND).await);
                sleep(4 * WARM_UP).await;
            }
            if skips {
                assert_eq!(unfinished(&cluster, STEADY).await, 60);
                let args = rpc::SkipJobsArgs {
                    queue_name: "q".into(),
                    subscriber: "s".into(),
                    selector: selector(STEADY),
                    dry_run: false,
                };
                assert_eq!(cluster.call::<rpc::SkipJobs>(args).await.messages, Some(60));
            }
        }
        let later = shop.put(&jobs(STEADY, 0..1)).await;
        shop.set_broken([]);
        let args = rpc::ResumeJobsArgs { queue_name: "q".into(), subscriber: "s".into(), selector: selector(BROKEN) };
        cluster.call::<rpc::ResumeJobs>(args).await;
        let mut letters = shop.recover().await;
        letters.sort_unstable();
        assert_eq!(letters, Vec::from_iter(3..later));
        assert_eq!(unfinished(&cluster, STEADY).await, 0);
    });
}
