//! Which of the results that a worker brings from an earlier stream count.

use std::sync::Arc;

use hqueue_coordination::Coordinator;
use hqueue_coordination::embedded::EmbeddedCoordinator;
use hqueue_protocol::generated::{
    TConsumerFrame, TFinishedJobs, TPush, TPushFailure, TPushResult, TRegistration, TRunningJob, TTask,
};
use hqueue_storage::disk::RealDisk;
use hqueue_tests::gateway::registration;
use hqueue_tests::letters::{letters, place};
use hqueue_tests::stream::Stream;
use hqueue_tests::{Broker, Id, PATIENCE, Setup, wait_for};

use crate::crash::wait_for_stored;

/// One ordered partition with a backlog, whose pushes have up to this many messages.
fn start(batch_messages: &str) -> (Broker, Vec<Id>) {
    let broker = Broker::start();
    broker.create("q", 1);
    let options = ["--batch-messages", batch_messages, "--retry-min", "10ms", "--worker-timeout", "5m"];
    broker.run(&[&["add_subscriber", "q", "s"], &options[..]].concat()).text();
    let backlog = broker.put("q", 0, &["job"; 1000]);
    (broker, backlog)
}

/// The new stream replaces any earlier one, whose pushes are then lost.
fn attach(broker: &Broker, finished: Vec<TFinishedJobs>, running: Vec<TRunningJob>) -> Stream {
    let request = TRegistration {
        worker_i_d: Some("w".to_owned()),
        tasks: Some(vec![TTask::new(b"t".to_vec(), 2, None, None, None, None, None)]),
        finished: Some(finished),
        running: Some(running),
        ..registration("s", "")
    };
    Stream::try_attach(broker, "host-1", request).unwrap().0
}

pub(crate) fn ids(push: &TPush) -> Vec<Id> {
    push.messages.iter().flatten().map(|message| message.id.as_ref().unwrap().into()).collect()
}

pub(crate) fn next_push(worker: &mut Stream) -> TPush {
    worker.pushes().remove(0)
}

/// Answers pushes until they have grown to four messages.
pub(crate) fn push_of_four(worker: &mut Stream) -> TPush {
    loop {
        let push = next_push(worker);
        if ids(&push).len() == 4 {
            return push;
        }
        worker.answer(&push);
    }
}

pub(crate) fn consumed(push: &TPush, ids: &[Id]) -> TFinishedJobs {
    let run = |id: &Id| [&id.timestamp.to_be_bytes()[..], &id.sequence.to_be_bytes(), &1_u16.to_be_bytes()].concat();
    TFinishedJobs::new(0, push.epoch.unwrap(), ids.iter().flat_map(run).collect::<Vec<u8>>(), None, None, None, None)
}

fn failed(push: &TPush, id: Id, attempt: i32) -> TFinishedJobs {
    let reason = Some("no route".to_owned());
    TFinishedJobs { failure: Some(TPushFailure::FAILED.0), attempt: Some(attempt), reason, ..consumed(push, &[id]) }
}

/// Names a job on a new stream, and answers it with a success.
fn finish_named(broker: &Broker, id: Id, finished: Vec<TFinishedJobs>) -> Stream {
    let mut worker = attach(broker, finished, vec![TRunningJob::new(-1, 0, vec![id.into()], 0, 1, None, None)]);
    worker.write(&TConsumerFrame::new(vec![TPushResult::new(-1, 1, None, None, None, None, None, None)], None, None, None, None));
    worker
}

/// A push does not wait for a slow disk to store its epoch.
pub(crate) fn wait_for_epoch(broker: &Broker, push: &TPush) {
    wait_for_stored(broker, &format!("{:x}", push.epoch.unwrap()));
}

/// Kills the broker during its first push, and returns the result that it has missed.
fn kill_during_a_push(broker: &mut Broker) -> TFinishedJobs {
    let mut worker = attach(broker, vec![], vec![]);
    let push = next_push(&mut worker);
    wait_for_epoch(broker, &push);
    broker.kill();
    consumed(&push, &ids(&push))
}

#[test]
fn a_result_from_before_a_crash_is_counted_and_listed_with_its_worker() {
    let (mut broker, backlog) = start("1");
    let result = kill_during_a_push(&mut broker);
    broker.restart();
    let mut worker = attach(&broker, vec![result], vec![]);
    assert_eq!(ids(&next_push(&mut worker)), [backlog[1]]);
    assert_eq!(broker.subscription("q", "s").delivered(), 1);
    assert_eq!(broker.metrics().sum("hqueue_task_finished_jobs_total", &["topic=\"t\""]), 1.0);
    let attempts = broker.run(&["attempts", "q", "s", "--id", &backlog[0].to_string(), "--format", "json"]).json_lines();
    let listed: Vec<_> = attempts.iter().map(|attempt| (attempt["outcome"].as_str(), attempt["endpoint"].as_str())).collect();
    assert_eq!(listed, [(Some("delivered"), Some("attached://host-1"))]);
}

#[test]
fn only_a_repeat_may_have_run() {
    let (broker, backlog) = start("1");
    let mut worker = attach(&broker, vec![], vec![]);
    let first = next_push(&mut worker);
    let mut worker = attach(&broker, vec![], vec![]);
    let repeat = next_push(&mut worker);
    worker.answer(&repeat);
    let pushes = [first, repeat, next_push(&mut worker)].map(|push| (ids(&push)[0], push.may_have_run.unwrap()));
    assert_eq!(pushes, [(backlog[0], false), (backlog[0], true), (backlog[1], false)]);
}

#[test]
fn a_lost_push_continues_at_the_first_message_without_a_result() {
    let (broker, _) = start("4");
    let mut worker = attach(&broker, vec![], vec![]);
    let push = push_of_four(&mut worker);
    let sent = ids(&push);
    let mut worker = attach(&broker, vec![consumed(&push, &[sent[0], sent[1], sent[3]])], vec![]);
    let mut repeated = Vec::new();
    while repeated.len() < 2 {
        let push = next_push(&mut worker);
        repeated.extend(ids(&push));
        worker.answer(&push);
    }
    assert_eq!(repeated[..2], sent[2..]);
}

#[test]
fn failures_on_lost_streams_use_up_the_attempts() {
    let (broker, _) = start("4");
    let mut worker = attach(&broker, vec![], vec![]);
    let push = push_of_four(&mut worker);
    let sent = ids(&push);
    let mut finished = vec![consumed(&push, &sent[..1]), failed(&push, sent[1], 1)];
    let mut worker = attach(&broker, finished.clone(), vec![]);
    let retry = next_push(&mut worker);
    assert_eq!((ids(&retry)[0], retry.attempt, retry.may_have_run), (sent[1], Some(2), Some(true)));

    finished.push(failed(&retry, sent[1], 2));
    let mut worker = attach(&broker, finished, vec![]);
    assert_eq!(ids(&next_push(&mut worker))[0], sent[2]);
    let letter = wait_for("the dead letter is stored", PATIENCE, || letters(&broker, "q", "s").pop());
    assert_eq!(place(&letter), (0, sent[1]));
    assert!(letter.to_string().contains("no route"), "{letter}");
}

#[test]
fn a_job_in_the_middle_of_a_first_push_says_nothing_about_the_earlier_ones() {
    let (broker, _) = start("4");
    let mut worker = attach(&broker, vec![], vec![]);
    let sent = ids(&push_of_four(&mut worker));
    let mut worker = finish_named(&broker, sent[2], vec![]);
    assert_eq!(ids(&next_push(&mut worker))[0], sent[0]);
}

/// Names a successful run of this push on a new stream. It began a minute ago, and has either ended or is about to.
fn name_old_run(broker: &Broker, push: &TPush, has_ended: bool) -> Stream {
    let job = TRunningJob::new(-1, 0, vec![ids(push)[0].into()], 60_000, 1, push.epoch, has_ended);
    let mut worker = attach(broker, vec![], vec![job]);
    worker.write(&TConsumerFrame::new(vec![TPushResult::new(-1, 1, None, None, None, None, None, None)], None, None, None, None));
    worker
}

#[test]
fn an_ended_run_counts_after_a_backup_but_not_against_a_replay() {
    for (command, has_ended, next) in [("backup", true, 1), ("resume", true, 1), ("seek", true, 0), ("seek", false, 1)] {
        let (mut broker, backlog) = start("1");
        let mut worker = attach(&broker, vec![], vec![]);
        let push = next_push(&mut worker);
        let copy = tempfile::tempdir().unwrap();
        match command {
            "backup" => broker.run(&[command, copy.path().to_str().unwrap()]).text(),
            "resume" => broker.run(&[command, "q", "s"]).text(),
            _ => broker.run(&[command, "q", "s", "earliest"]).text(),
        };
        broker.stop();
        broker.restart();
        let mut worker = name_old_run(&broker, &push, has_ended);
        assert_eq!(ids(&next_push(&mut worker)), [backlog[next]], "{command}, ended: {has_ended}");
    }
}

#[test]
fn an_ended_run_is_not_the_result_of_a_later_push_that_was_lost() {
    let (broker, backlog) = start("1");
    let mut worker = attach(&broker, vec![], vec![]);
    let push = next_push(&mut worker);
    worker.answer(&push);
    let second = next_push(&mut worker);
    broker.run(&["seek", "q", "s", "earliest"]).text();
    worker.answer(&second);
    assert_eq!(ids(&next_push(&mut worker)), [backlog[0]]);
    assert_eq!(ids(&next_push(&mut name_old_run(&broker, &push, true))), [backlog[0]]);
}

#[test]
fn a_job_in_the_middle_of_a_replayed_push_needs_the_earlier_results() {
    for has_results in [true, false] {
        let (broker, _) = start("4");
        broker.run(&["seek", "q", "s", "latest"]).text();
        broker.run(&["seek", "q", "s", "earliest"]).text();
        let mut worker = attach(&broker, vec![], vec![]);
        let push = push_of_four(&mut worker);
        assert_eq!(push.may_have_run, Some(true));
        let sent = ids(&push);
        let finished = Vec::from_iter(has_results.then(|| consumed(&push, &sent[..2])));
        let mut worker = finish_named(&broker, sent[2], finished);
        assert_eq!(ids(&next_push(&mut worker))[0], if has_results { sent[3] } else { sent[0] });
    }
}

#[test]
fn a_worker_that_attaches_only_to_report_is_heard() {
    let (mut broker, backlog) = start("1");
    let result = kill_during_a_push(&mut broker);
    broker.restart();
    let mut leaving = attach(&broker, vec![result], vec![]);
    leaving.write(&TConsumerFrame::new(None, true, None, None, None));
    assert_eq!(leaving.last_error(), None);
    assert_eq!(ids(&next_push(&mut attach(&broker, vec![], vec![]))), [backlog[1]]);
}

#[test]
fn a_job_that_is_named_after_the_repeat_of_an_earlier_one_runs_again() {
    let (mut broker, _) = start("4");
    let mut late = attach(&broker, vec![], vec![]);
    let push = push_of_four(&mut late);
    wait_for_epoch(&broker, &push);
    broker.kill();
    broker.restart();
    let sent = ids(&push);
    let request = TRegistration { worker_i_d: Some("other".to_owned()), ..registration("s", "") };
    // The checkpoint may list the late worker, which must not be awaited for long.
    broker.run(&["set_subscriber", "q", "s", "--batch-messages", "1", "--worker-timeout", "5s"]).text();
    let mut other = Stream::try_attach(&broker, "host-2", request).unwrap().0;
    let mut repeat = next_push(&mut other);
    while ids(&repeat) != sent[..1] {
        other.answer(&repeat);
        repeat = next_push(&mut other);
    }
    other.write(&TConsumerFrame::new(None, None, None, 0, None));
    other.answer(&repeat);
    other.write(&TConsumerFrame::new(None, true, None, None, None));
    assert_eq!(other.last_error(), None);

    let mut late = finish_named(&broker, sent[1], vec![consumed(&push, &sent[..2])]);
    assert_eq!(ids(&next_push(&mut late))[0], sent[1]);
}

#[test]
fn results_do_not_count_for_an_edited_checkpoint() {
    let (mut broker, backlog) = start("1");
    let result = kill_during_a_push(&mut broker);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let metadata = EmbeddedCoordinator::open(Arc::new(RealDisk), &broker.data().join("coordination")).unwrap();
        let checkpoint = metadata.get("/queues/q/0/s").await.unwrap().unwrap();
        metadata.set("/queues/q/0/s", &checkpoint.payload, None).await.unwrap();
        metadata.close().await;
    });
    broker.restart();
    let push = next_push(&mut attach(&broker, vec![result], vec![]));
    assert_eq!((ids(&push)[0], push.may_have_run), (backlog[0], Some(true)));
}

#[test]
fn jobs_that_started_after_a_backup_run_again_when_it_is_restored() {
    let (broker, backlog) = start("1");
    let mut worker = attach(&broker, vec![], vec![]);
    let before = next_push(&mut worker);
    wait_for_epoch(&broker, &before);
    let copy = tempfile::tempdir().unwrap();
    broker.run(&["backup", copy.path().to_str().unwrap()]).text();
    worker.answer(&before);
    let after = next_push(&mut worker);

    let restored = Broker::with(Setup { data: Some(copy.path().to_owned()), ..Setup::default() });
    let finished = [before, after].map(|push| consumed(&push, &ids(&push)));
    let push = next_push(&mut attach(&restored, finished.into(), vec![]));
    assert_eq!((ids(&push)[0], push.may_have_run), (backlog[1], Some(true)));
}

#[test]
fn the_batch_of_a_late_worker_holds_only_its_key_and_counts_in_full() {
    let mut broker = Broker::start();
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "s", "--ordering", "key", "--batch-messages", "2", "--worker-timeout", "5m"]).text();
    broker.run(&[&["put", "q", "--topic", "t", "--key", "a"], &["job"; 100][..]].concat()).text();
    let mut late = attach(&broker, vec![], vec![]);
    let mut push = next_push(&mut late);
    while ids(&push).len() < 2 {
        late.answer(&push);
        push = next_push(&mut late);
    }
    broker.stop();
    broker.restart();

    broker.run(&["put", "q", "--topic", "t", "--key", "b", "other"]).text();
    let request = TRegistration { worker_i_d: Some("other".to_owned()), ..registration("s", "") };
    let mut other = Stream::try_attach(&broker, "host-2", request).unwrap().0;
    let passing = next_push(&mut other);
    assert_eq!(passing.messages.as_ref().unwrap()[0].value.as_deref(), Some(&b"other"[..]));
    other.answer(&passing);
    other.write(&TConsumerFrame::new(None, true, None, None, None));
    assert_eq!(other.last_error(), None);

    let sent = ids(&push);
    let job = TRunningJob::new(-1, 0, vec![sent[0].into(), sent[1].into()], 0, 1, push.epoch, true);
    let mut late = attach(&broker, vec![consumed(&push, &sent)], vec![job]);
    late.write(&TConsumerFrame::new(vec![TPushResult::new(-1, 2, None, None, None, None, None, None)], None, None, None, None));
    assert!(ids(&next_push(&mut late))[0] > sent[1]);
}
