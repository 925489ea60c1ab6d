//! A task's own slots. The conformance suite tests the drain and hung jobs.

use std::num::NonZeroU16;

use hqueue::Error;
use hqueue::tasks::{Task, TaskFuture, Tasks};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::REPORT;
use crate::support::{Broker, consumed};

const EXPORT: Task<()> = Task::new("export").slots(2);
const RESET: Task<()> = Task::new("reset").slots(1);

/// Returns a handler whose jobs last until `release`, and the number of those that have begun.
fn held_until(release: CancellationToken) -> (impl Fn(()) -> TaskFuture, watch::Receiver<usize>) {
    let (counter, begun) = watch::channel(0);
    let handler = move |()| -> TaskFuture {
        counter.send_modify(|count| *count += 1);
        let release = release.clone();
        Box::pin(async move {
            release.cancelled().await;
            Ok(())
        })
    };
    (handler, begun)
}

async fn wait_for(begun: &mut watch::Receiver<usize>, count: usize) {
    timeout(hqueue_tests::PATIENCE, begun.wait_for(|begun| *begun >= count)).await.unwrap().unwrap();
}

#[tokio::test]
async fn slots_are_a_limit_and_a_reservation_beside_the_limit_of_the_client() {
    let mut broker = Broker::start().await;
    let client = broker.connect().await.limit_listeners(NonZeroU16::MIN);
    let tasks = Tasks::with_client("jobs", &client);
    for task in [EXPORT, REPORT].repeat(5) {
        tasks.enqueue(&task, &()).await.unwrap();
    }
    let release = CancellationToken::new();
    let (export, mut exports) = held_until(release.clone());
    let (report, mut reports) = held_until(release.clone());
    let (reset, mut resets) = held_until(release.clone());
    let mut worker = tasks.worker().option("connections", "8");
    for (task, handler) in [(EXPORT, export), (REPORT, report), (RESET, reset)] {
        worker = worker.handle(&task, handler).unwrap();
    }
    let scenario = async {
        wait_for(&mut exports, 2).await;
        wait_for(&mut reports, 1).await;
        tasks.enqueue(&RESET, &()).await.unwrap();
        wait_for(&mut resets, 1).await;
        assert_eq!([*exports.borrow(), *reports.borrow()], [2, 1]);
        release.cancel();
        consumed(&client, "jobs", "tasks").await;
    };
    worker.run(scenario).await.unwrap();
    assert_eq!([*exports.borrow(), *reports.borrow()], [5, 5]);
    broker.stop().await;
}

#[test]
fn a_number_of_slots_out_of_range_is_refused() {
    let handle = |count| Tasks::new("jobs").worker().handle(&REPORT.slots(count), |()| async { Ok(()) });
    for count in [0, 10_001] {
        assert_eq!(handle(count).unwrap_err(), Error::Invalid(format!("task report has {count} slots; expected 1 to 10000")));
    }
    assert!(handle(10_000).is_ok());
}
