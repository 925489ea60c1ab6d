//! A job of the subscriber `celery` has succeeded only if its worker says so.

use hqueue_protocol::generated::{TConsumerFrame, TFinishedJobs, TPush, TPushResult, TRegistration};
use hqueue_tests::gateway::registration;
use hqueue_tests::http::{Http, text};
use hqueue_tests::stream::Stream;
use hqueue_tests::{Broker, Id};

use crate::finished_jobs::{consumed, ids, next_push, push_of_four, wait_for_epoch};

/// Returns a worker that holds a push of four jobs, with the results of all earlier ones.
fn start() -> (Broker, Stream, TPush, TFinishedJobs) {
    let broker = Broker::start();
    broker.create("q", 1);
    broker
        .run(&["add_subscriber", "q", "celery", "--ordering", "partition", "--batch-messages", "4", "--worker-timeout", "5m"])
        .text();
    let mut backlog = broker.put("q", 0, &["job"; 1000]);
    let mut worker = attach(&broker, vec![]);
    let push = push_of_four(&mut worker);
    backlog.retain(|id| *id < ids(&push)[0]);
    let earlier = consumed(&push, &backlog);
    (broker, worker, push, earlier)
}

fn attach(broker: &Broker, finished: Vec<TFinishedJobs>) -> Stream {
    let request = TRegistration { worker_i_d: Some("w".to_owned()), finished: Some(finished), ..registration("celery", "") };
    Stream::try_attach(broker, "host-1", request).unwrap().0
}

/// The next push shows that the broker has applied the results.
#[track_caller]
fn assert_half_has_succeeded(broker: &Broker, worker: &mut Stream, push: &TPush) {
    let sent = ids(push);
    assert!(ids(&next_push(worker))[0] > sent[3]);
    let ending = |id: &Id| {
        let status = Http::new(broker).get(&format!("queues/q/jobs/0-{}-{}", id.timestamp, id.sequence));
        status["reason"].as_str().unwrap_or_else(|| text(&status["state"])).to_owned()
    };
    assert_eq!(sent.iter().map(ending).collect::<Vec<_>>(), ["succeeded", "succeeded", "acknowledged", "acknowledged"]);
}

#[test]
fn a_result_confirms_a_part_of_its_push_and_the_history_stores_that() {
    let (mut broker, mut worker, push, _) = start();
    let mut result = TPushResult::new(push.push_i_d, 4, None, None, None, None, None, None);
    result.succeeded_to = Some(ids(&push)[1].into());
    worker.write(&TConsumerFrame::new(vec![result], None, None, None, None));
    assert_half_has_succeeded(&broker, &mut worker, &push);

    drop(worker);
    broker.stop();
    broker.restart();
    assert_half_has_succeeded(&broker, &mut attach(&broker, vec![]), &push);
}

#[test]
fn a_confirmation_outlasts_a_lost_stream_and_a_crash() {
    for is_crash in [false, true] {
        let (mut broker, _worker, push, earlier) = start();
        if is_crash {
            wait_for_epoch(&broker, &push);
            broker.kill();
            broker.restart();
        }
        let sent = ids(&push);
        let succeeded = TFinishedJobs { succeeded: Some(true), ..consumed(&push, &sent[..2]) };
        let mut worker = attach(&broker, vec![earlier, succeeded, consumed(&push, &sent[2..])]);
        assert_half_has_succeeded(&broker, &mut worker, &push);
    }
}
