//! A schedule that was removed from the workers' code is suspended, and later deleted.

use super::names::name;
use super::*;
use crate::delayed::{Declarations, DeclaredSchedule, DelayedPut, Recurrence, Start, Totals, WorkerCode};
use crate::disk::PowerCut;

const HOUR_MS: i64 = 3_600_000;
const WEEK_MS: i64 = 7 * 24 * HOUR_MS;
const HOURLY: Recurrence = Recurrence::Every { ms: HOUR_MS };

/// A worker that has the task of all schedules.
fn worker(schedules: Option<&[DeclaredSchedule]>) -> WorkerCode<'_> {
    WorkerCode { tasks: vec![b"t"], schedules, may_mark: true }
}

fn declared(key: &str) -> DeclaredSchedule {
    DeclaredSchedule::new(&name(key, "n"), b"t".to_vec())
}

/// A broker whose schedule `a` has been declared by a worker that has left since.
struct Deployment {
    rig: Rig,
    owner: Owner,
    workers: Arc<Declarations>,
}

impl Deployment {
    async fn start() -> Self {
        let mut deployment = Self::on(Rig::simulated()).await;
        deployment.owner.declare("a", HOURLY, Start::Now).await;
        deployment.visit(&worker(Some(&[declared("a")]))).await;
        deployment
    }

    async fn on(rig: Rig) -> Self {
        let workers = Arc::<Declarations>::default();
        workers.allow_suspension(true);
        let mut owner = Owner::start(&rig).await;
        owner.schedule = owner.schedule.following(Arc::clone(&workers));
        Self { rig, owner, workers }
    }

    async fn crash(mut self) -> Self {
        self.rig.cut_power(PowerCut::LoseUnsynced);
        drop(self.owner);
        Self::on(self.rig).await
    }

    /// A worker attaches and leaves again.
    async fn visit(&mut self, worker: &WorkerCode<'_>) {
        self.workers.add(worker);
        self.owner.release_due().await.unwrap();
        self.workers.remove(worker);
    }

    /// The schedule of a key, after some time has passed.
    async fn after(&mut self, ms: i64, key: &str) -> Option<DelayedPut> {
        self.rig.clock.advance(ms);
        self.owner.release_due().await.unwrap();
        self.owner.schedule.find(&name(key, "n")).await.unwrap()
    }

    async fn is_suspended(&mut self, key: &str) -> bool {
        self.after(0, key).await.unwrap().suspended_at_ms().is_some()
    }
}

#[tokio::test]
async fn a_schedule_is_suspended_only_while_every_worker_of_its_task_runs_without_it() {
    let mut deployment = Deployment::start().await.crash().await;
    deployment.owner.declare("unmarked", HOURLY, Start::Now).await;
    deployment.workers.add(&WorkerCode { tasks: vec![b"other"], ..worker(Some(&[])) });
    assert!(!deployment.is_suspended("a").await);

    deployment.workers.add(&worker(Some(&[])));
    let schedules = [declared("a")];
    for other in [worker(None), worker(Some(&schedules)), WorkerCode { may_mark: false, ..worker(Some(&schedules)) }] {
        assert!(deployment.is_suspended("a").await);
        deployment.workers.add(&other);
        deployment.workers.add(&other);
        deployment.workers.remove(&other);
        assert!(!deployment.is_suspended("a").await, "{other:?}");
        deployment.workers.remove(&other);
    }
    assert!(deployment.is_suspended("a").await && !deployment.is_suspended("unmarked").await);
    deployment.workers.allow_suspension(false);
    assert!(!deployment.is_suspended("a").await);
}

#[tokio::test]
async fn the_missed_occurrence_is_released_once_when_the_schedule_is_declared_again() {
    for by_put in [None, Some(false), Some(true)] {
        let mut deployment = Deployment::start().await;
        let last_run = deployment.after(HOUR_MS + 1, "a").await.unwrap().last_run();
        deployment.visit(&worker(Some(&[]))).await;
        deployment = deployment.crash().await;
        let suspended = deployment.after(4 * HOUR_MS, "a").await.unwrap();
        assert_eq!((suspended.due_ms(), suspended.last_run()), (START_MS + 2 * HOUR_MS, last_run));

        if let Some(keeps_pending) = by_put {
            let put = deployment.owner.recurring("a", HOURLY, Start::Now, &["a"]).keep_pending(keeps_pending);
            deployment.owner.put_all(vec![put]).await.unwrap()[0].unwrap();
        } else {
            deployment.workers.add(&worker(Some(&[declared("a")])));
        }
        assert_eq!(deployment.after(0, "a").await.unwrap().due_ms(), START_MS + 6 * HOUR_MS, "{by_put:?}");
        assert_eq!(deployment.owner.occurrences("a").await, [START_MS + 2 * HOUR_MS], "the first one has expired");
    }
}

#[tokio::test]
async fn a_schedule_is_deleted_after_seven_suspended_days_unless_its_workers_are_gone() {
    for are_gone in [false, true] {
        let mut deployment = Deployment::start().await;
        deployment.workers.add(&worker(Some(&[])));
        assert!(deployment.is_suspended("a").await);
        assert_eq!(deployment.after(WEEK_MS - 1, "a").await.unwrap().suspended_at_ms(), Some(START_MS));
        if are_gone {
            deployment.workers.remove(&worker(Some(&[])));
            assert_eq!(deployment.after(WEEK_MS, "a").await.unwrap().suspended_at_ms(), Some(START_MS));
            deployment.workers.add(&worker(Some(&[])));
        }
        assert_eq!(deployment.after(2, "a").await, None);
        assert_eq!((deployment.owner.schedule.totals(), deployment.owner.texts().await.len()), (Totals::default(), 0));
    }
}

#[tokio::test]
async fn a_put_is_marked_exactly_if_an_attached_worker_declares_it() {
    let mut deployment = Deployment::start().await;
    let schedules = [declared("b"), declared("c"), declared("d")];
    let (permitted, denied) = schedules.split_at(2);
    let workers = [worker(Some(permitted)), WorkerCode { may_mark: false, ..worker(Some(denied)) }];
    deployment.owner.declare("a", HOURLY, Start::Now).await;
    for worker in &workers {
        deployment.workers.add(worker);
    }
    deployment.owner.release_due().await.unwrap();
    for key in ["b", "c", "d"] {
        deployment.owner.declare(key, HOURLY, Start::Now).await;
    }
    deployment = deployment.crash().await;
    deployment.owner.ready().await.unwrap().cancel_named(&[name("c", "n")]).await.unwrap();
    deployment.owner.declare("c", HOURLY, Start::Now).await;
    deployment.workers.add(&worker(Some(&[])));
    for (key, is_marked) in [("a", false), ("b", true), ("c", false), ("d", false)] {
        assert_eq!(deployment.is_suspended(key).await, is_marked, "{key}");
    }
}

#[tokio::test]
async fn more_schedules_than_fit_into_one_write_are_suspended_and_resumed() {
    let mut deployment = Deployment::on(Rig::simulated()).await;
    let large = "v".repeat(600_000);
    for (keys, value) in [(0..600, "v"), (600..603, large.as_str())] {
        let puts = keys.map(|key| deployment.owner.recurring(&key.to_string(), HOURLY, Start::Now, &[value])).collect();
        deployment.owner.put_all(puts).await.unwrap();
    }
    let all: Vec<_> = (0..603).map(|key| declared(&key.to_string())).collect();
    for (schedules, suspended) in [(&all[..], 0), (&[], 603), (&all[3..], 3)] {
        deployment.visit(&worker(Some(schedules))).await;
        let listed = deployment.owner.schedule.list_recurring(None, 1000).await.unwrap();
        assert_eq!((listed.len(), listed.iter().filter_map(DelayedPut::suspended_at_ms).count()), (603, suspended));
    }
}
