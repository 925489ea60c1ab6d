//! The history moves with its queue.

use hqueue_tests::Broker;
use hqueue_tests::finished_job::FinishedJob;

use super::moved;

#[test]
fn a_finished_job_keeps_its_status() {
    let mut broker = Broker::start();
    broker.create("q", 1);
    let job = FinishedJob::run(&broker);
    broker.stop();
    assert!(job.is_known_to(&moved(&broker.data())));
}
