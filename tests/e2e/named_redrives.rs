//! A redriven job has no epoch. Its name has to remove its dead letter after a restart, but must not count for a later run.

use std::process::{Command, Stdio};
use std::time::Instant;

use hqueue_protocol::generated::{TConsumerFrame, TFinishedJobs, TPush, TPushFailure, TPushResult, TRegistration, TRunningJob};
use hqueue_tests::gateway::registration;
use hqueue_tests::letters::letters;
use hqueue_tests::stream::Stream;
use hqueue_tests::{Broker, Id, PATIENCE, hqueue, wait};

use crate::finished_jobs::{consumed, ids, next_push};

const SLOTS: usize = 16;

fn start() -> Broker {
    let broker = Broker::start();
    broker.create("q", 1);
    let options = ["--ordering", "key", "--batch-messages", "1", "--max-dead-in-a-row", "100", "--worker-timeout", "5m"];
    broker.run(&[&["add_subscriber", "q", "s"], &options[..]].concat()).text();
    broker
}

fn put(broker: &Broker, key: usize) {
    broker.run(&["put", "q", "--topic", "t", "--key", &key.to_string(), "job"]).text();
}

/// Attaches a worker that has redriven these messages successfully.
fn attach(broker: &Broker, redriven: &[Id], finished: Vec<TFinishedJobs>) -> Stream {
    let names = (1..).zip(redriven).map(|(number, id)| TRunningJob::new(-number, 0, vec![(*id).into()], 0, 1, None, true));
    let names: Vec<_> = names.collect();
    let results: Vec<_> =
        names.iter().map(|name| TPushResult::new(name.push_i_d, 1, None, None, None, None, None, None)).collect();
    let request = TRegistration {
        worker_i_d: Some("w".to_owned()),
        connections: Some((2 * SLOTS).to_string()),
        running: Some(names),
        finished: Some(finished),
        ..registration("s", "")
    };
    let mut worker = Stream::try_attach(broker, "host-1", request).unwrap().0;
    worker.write(&TConsumerFrame::new(results, None, None, None, None));
    worker
}

fn reject(worker: &mut Stream, push: &TPush) {
    let result = TPushResult::new(push.push_i_d, 0, TPushFailure::REJECTED.0, "no".to_owned(), None, None, None, None);
    worker.write(&TConsumerFrame::new(vec![result], None, None, None, None));
}

fn finish_a_job(broker: &Broker) -> (Stream, TPush) {
    put(broker, 0);
    let mut worker = attach(broker, &[], vec![]);
    let push = next_push(&mut worker);
    worker.answer(&push);
    wait("it is finished", PATIENCE, || broker.subscription("q", "s").has_no_lag());
    (worker, push)
}

fn wait_for_letters(broker: &Broker, count: usize) {
    wait(&format!("there are {count} dead letters"), PATIENCE, || letters(broker, "q", "s").len() == count);
}

#[test]
fn an_old_redrive_does_not_pass_for_a_replay() {
    let mut broker = start();
    let (_worker, push) = finish_a_job(&broker);
    broker.run(&["pause", "q", "s"]).text();
    broker.run(&["seek", "q", "s", "earliest"]).text();
    broker.stop();
    broker.restart();
    let mut worker = attach(&broker, &ids(&push), vec![]);
    broker.run(&["unpause", "q", "s"]).text();
    assert_eq!(ids(&next_push(&mut worker)), ids(&push));
}

#[test]
fn an_old_redrive_does_not_remove_the_letter_of_a_replay() {
    let mut broker = start();
    let (mut worker, push) = finish_a_job(&broker);
    broker.run(&["seek", "q", "s", "earliest"]).text();
    let replay = next_push(&mut worker);
    reject(&mut worker, &replay);
    wait_for_letters(&broker, 1);
    broker.stop();
    broker.restart();

    let mut worker = attach(&broker, &ids(&push), vec![]);
    let began = Instant::now();
    while !worker.read().unwrap().cancelled.unwrap_or_default().contains(&-1) {
        assert!(began.elapsed() < PATIENCE, "the name is not cancelled");
        worker.write(&TConsumerFrame::new(None, None, None, None, None));
    }
    assert_eq!(letters(&broker, "q", "s").len(), 1);
}

#[test]
fn redrives_that_end_during_a_restart_remove_their_letters_before_their_keys_go_on() {
    let mut broker = start();
    for key in 0..SLOTS {
        put(&broker, key);
    }
    let mut worker = attach(&broker, &[], vec![]);
    let mut first_runs = Vec::new();
    while first_runs.len() < SLOTS {
        for push in worker.pushes() {
            reject(&mut worker, &push);
            first_runs.push(push);
        }
    }
    wait_for_letters(&broker, SLOTS);
    // After a replay, only the checkpoint's list vouches for the names.
    broker.run(&["seek", "q", "s", "earliest"]).text();
    let mut replayed = 0;
    while replayed < SLOTS {
        for push in worker.pushes() {
            reject(&mut worker, &push);
            replayed += 1;
        }
    }
    wait("the replay has ended", PATIENCE, || broker.subscription("q", "s").has_no_lag());
    let mut redrive = Command::new(hqueue());
    redrive.args(["dlq", "redrive", "q", "s", "--yes", "--connect", &broker.address()]);
    let mut redrive = redrive.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let mut redriven = Vec::new();
    while redriven.len() < SLOTS {
        redriven.extend(worker.pushes().iter().flat_map(ids));
    }
    for key in 0..SLOTS {
        put(&broker, key);
    }
    broker.stop();
    redrive.kill().unwrap();
    redrive.wait().unwrap();
    broker.restart();

    // A worker that has results too is heard only at the end of the hold.
    let mut worker = attach(&broker, &redriven, vec![consumed(&first_runs[0], &[Id { timestamp: 1, sequence: 0 }])]);
    next_push(&mut worker);
    wait_for_letters(&broker, 0);
}
