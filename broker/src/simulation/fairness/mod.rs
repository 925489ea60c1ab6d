//! Tasks and customers share the slots fairly, whatever the mix of jobs.
//!
//! `random` draws a workload, `scene` runs it on a broker, and `bound` compares the result with the scheduler in `ideal`.
//! The log of a failed seed lists its bursts, and with `RUST_LOG=debug` the start of each job.

mod bound;
mod cases;
mod ideal;
mod idle;
mod outages;
mod random;
mod receiver;
mod scene;
mod turns;
mod workload;

use fastrand::Rng;

use self::bound::violations;
use super::seeds::{seeds, simulate};

#[test]
fn task_workers_stay_close_to_the_ideal_scheduler() {
    simulate(seeds(3), async || {
        let run = scene::run(random::for_workers(Rng::new()), &[]).await;
        assert_eq!(violations(&run), []);
    });
}

#[test]
fn webhooks_stay_close_to_the_ideal_scheduler() {
    simulate(seeds(5), async || {
        let run = scene::run(random::for_webhook(Rng::new()), &[]).await;
        assert_eq!(violations(&run), []);
    });
}
