//! `skip --interrupt` and `resume --id`.

use std::thread;
use std::time::{Duration, Instant};

use hqueue_protocol::generated::{TConsumerFrame, TPush, TPushFailure, TPushResult, TRegistration, TRunningJob};
use hqueue_tests::attempts::attempts;
use hqueue_tests::deferred::{Deferred, run};
use hqueue_tests::gateway::registration;
use hqueue_tests::http::Http;
use hqueue_tests::letters::{letters, values};
use hqueue_tests::message::{Id, to_put};
use hqueue_tests::stream::Stream;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, gateway, wait};
use serde_json::{Value, json};

const INTERRUPT: &str = "queues/q/subscribers/s/interrupt";

fn start(options: &str) -> Broker {
    let broker = Broker::start();
    broker.create("q", 1);
    run(&broker, &format!("add_subscriber q s --worker-timeout 5m --call-timeout 5m {options}")).text();
    broker
}

fn attach(broker: &Broker, is_worker: bool) -> Stream {
    let worker_i_d = is_worker.then(|| "w".to_owned());
    let request = TRegistration { worker_i_d, connections: Some("4".to_owned()), ..registration("s", "") };
    Stream::try_attach(broker, "w", request).unwrap().0
}

fn put(broker: &Broker, key: &str, values: &[&str]) -> Vec<Id> {
    let message = |value: &&str| {
        let mut message = to_put("t", *value);
        message.headers = Some([("hq-key".to_owned(), key.into())].into());
        message
    };
    gateway::put_for_ids(&mut broker.gateway(), "q", 0, values.iter().map(message).collect()).unwrap().1
}

fn interrupt(broker: &Broker, id: Id) -> Value {
    run(broker, &format!("skip q s --partition 0 --id {id} --interrupt --yes --format json")).json()
}

fn result(messages: u32, running: u32) -> Value {
    json!({"messages": messages, "running": running, "remaining": 0})
}

fn pushed(push: &TPush) -> Vec<&str> {
    push.messages.iter().flatten().map(|message| str::from_utf8(message.value.as_ref().unwrap()).unwrap()).collect()
}

/// Returns the next `count` pushes that are cancelled, in ascending order.
fn cancelled(stream: &mut Stream, count: usize) -> Vec<i64> {
    let began = Instant::now();
    let mut ids = Vec::new();
    while ids.len() < count {
        assert!(began.elapsed() < PATIENCE, "only {ids:?} are cancelled");
        ids.extend(stream.read().unwrap().cancelled.unwrap_or_default());
    }
    ids.sort_unstable();
    ids
}

/// Runs `command` while a worker confirms the cancellation of `count` pushes, by answering the health check that follows each.
/// Returns the command's answer and those pushes, in ascending order.
fn confirmed(stream: &mut Stream, count: usize, command: impl FnOnce() -> Value) -> (Value, Vec<i64>) {
    thread::scope(|scope| {
        let worker = scope.spawn(|| {
            let began = Instant::now();
            let (mut ids, mut checks) = (Vec::new(), 0);
            while checks < count || ids.len() < count {
                assert!(began.elapsed() < PATIENCE, "only {ids:?} are cancelled, with {checks} health checks");
                let frame = stream.read().unwrap();
                ids.extend(frame.cancelled.unwrap_or_default());
                for check in frame.pushes.unwrap_or_default() {
                    assert!(pushed(&check).is_empty(), "a message came before the confirmation");
                    stream.answer(&check);
                    checks = ids.len().min(checks + 1);
                }
            }
            ids.sort_unstable();
            ids
        });
        (command(), worker.join().unwrap())
    })
}

#[test]
fn a_running_job_is_cancelled_and_its_key_goes_on() {
    for is_worker in [true, false] {
        let broker = start("--ordering key --batch-messages 1");
        let ids = put(&broker, "acme", &["hung", "next"]);
        let mut stream = attach(&broker, is_worker);
        let hung = stream.pushes().remove(0);
        let command = format!("skip q s --partition 0 --id {} --interrupt", ids[0]);
        let preview = format!("would dead-letter message {} (1 running)\n", ids[0]);
        assert_eq!(run(&broker, &format!("{command} --dry-run")).text(), preview);
        run(&broker, &command).refused(2, &["--yes"]);

        let command = || interrupt(&broker, ids[0]);
        let stopped = if is_worker { confirmed(&mut stream, 1, command) } else { (command(), cancelled(&mut stream, 1)) };
        assert_eq!(stopped, (result(1, 1), vec![hung.push_i_d.unwrap()]));
        let next = stream.pushes().remove(0);
        assert_eq!((pushed(&next), next.attempt), (vec!["next"], Some(1)));
        stream.answer(&next);
        broker.wait_for_no_lag("q", "s");
        assert_eq!(interrupt(&broker, ids[1]), result(0, 0));
        assert_eq!(values(&letters(&broker, "q", "s")), ["hung"]);
        assert!(attempts(&broker, &["--outcome", "failed"]).is_empty());
    }
}

#[test]
fn a_crash_right_after_the_cancel_does_not_run_the_job_again() {
    let mut broker = start("--ordering key --batch-messages 1");
    let ids = put(&broker, "acme", &["hung", "next"]);
    let mut stream = attach(&broker, true);
    stream.pushes();
    let line = format!("skip q s --partition 0 --id {} --interrupt --yes --connect hqueue://{}", ids[0], broker.address());
    let command = thread::spawn(move || hqueue_tests::run(line.split(' '), b""));
    cancelled(&mut stream, 1);
    broker.kill();
    command.join().unwrap();
    broker.restart();
    assert_eq!(pushed(&attach(&broker, true).pushes()[0]), ["next"]);
    wait("the letter is stored", PATIENCE, || values(&letters(&broker, "q", "s")) == ["hung"]);
}

#[test]
fn the_other_messages_of_a_batch_come_again_without_an_attempt() {
    let broker = start("--ordering partition");
    let mut stream = attach(&broker, true);
    // A new consumer begins with small batches.
    let batch = loop {
        put(&broker, "acme", &["a", "b", "c"]);
        let mut push = stream.pushes().remove(0);
        if pushed(&push).len() == 3 {
            break push;
        }
        while pushed(&push).last() != Some(&"c") {
            stream.answer(&push);
            push = stream.pushes().remove(0);
        }
        stream.answer(&push);
    };
    let id = batch.messages.unwrap()[1].id.as_ref().unwrap().into();
    assert_eq!(confirmed(&mut stream, 1, || interrupt(&broker, id)).0, result(1, 1));
    let mut again = String::new();
    while !again.ends_with('c') {
        let push = stream.pushes().remove(0);
        assert_eq!(push.attempt, Some(1));
        again.extend(pushed(&push));
        stream.answer(&push);
    }
    assert_eq!(again, "ac");
    assert_eq!(values(&letters(&broker, "q", "s")), ["b"]);
}

#[test]
fn all_jobs_of_a_parallel_key_are_cancelled_and_no_others() {
    let broker = start("--ordering key --batch-messages 1 --concurrency-per-key 2");
    let mut stream = attach(&broker, true);
    put(&broker, "globex", &["other"]);
    let other = stream.pushes().remove(0);
    put(&broker, "acme", &["a"; 5]);
    let mut running = Vec::new();
    while running.len() < 2 {
        running.extend(stream.pushes().iter().filter_map(|push| push.push_i_d));
    }
    let stopped = confirmed(&mut stream, 2, || Http::new(&broker).post(INTERRUPT, json!({"key": "acme"})));
    assert_eq!(stopped, (result(5, 2), running));
    stream.answer(&other);
    broker.wait_for_no_lag("q", "s");
    assert_eq!(values(&letters(&broker, "q", "s")), ["a"; 5]);
}

#[test]
fn a_redriven_job_stays_a_dead_letter() {
    let broker = start("--ordering key");
    let id = put(&broker, "acme", &["hung"])[0];
    let mut stream = attach(&broker, true);
    let rejection = TPushResult::new(stream.pushes()[0].push_i_d, 0, TPushFailure::REJECTED.0, None, None, None, None, None);
    stream.write(&TConsumerFrame::new(vec![rejection], None, None, None, None));
    broker.wait_for_no_lag("q", "s");
    for target in [json!({"partition": 0, "id": id.to_string()}), json!({"key": "acme"})] {
        let line = format!("dlq redrive q s --yes --connect hqueue://{}", broker.address());
        let redrive = thread::spawn(move || hqueue_tests::run(line.split(' '), b""));
        let push = stream.pushes().remove(0);
        let stopped = confirmed(&mut stream, 1, || Http::new(&broker).post(INTERRUPT, target));
        assert_eq!(stopped, (result(1, 1), vec![push.push_i_d.unwrap()]));
        assert!(redrive.join().unwrap().err.contains("skipped by an operator"));
        assert_eq!(values(&letters(&broker, "q", "s")), ["hung"]);
    }
}

#[test]
fn the_redriven_jobs_that_wait_behind_an_interrupted_one_stay_dead_letters_too() {
    let broker = start("--ordering key --batch-messages 1");
    put(&broker, "acme", &["a", "b", "c"]);
    run(&broker, "skip q s --key acme --yes").text();
    let mut stream = attach(&broker, true);
    let line = format!("dlq redrive q s --yes --connect hqueue://{}", broker.address());
    let redrive = thread::spawn(move || hqueue_tests::run(line.split(' '), b""));
    stream.pushes();
    assert_eq!(confirmed(&mut stream, 1, || Http::new(&broker).post(INTERRUPT, json!({"key": "acme"}))).0, result(3, 1));
    assert!(redrive.join().unwrap().err.contains("skipped by an operator"));
    assert_eq!(values(&letters(&broker, "q", "s")), ["a", "b", "c"]);
}

#[test]
fn a_job_that_finishes_first_is_not_counted() {
    let broker = start("--ordering key --batch-messages 1");
    put(&broker, "acme", &["quick", "next"]);
    let mut stream = attach(&broker, true);
    let quick = stream.pushes().remove(0);
    thread::scope(|scope| {
        let command = scope.spawn(|| Http::new(&broker).post(INTERRUPT, json!({"key": "acme"})));
        cancelled(&mut stream, 1);
        stream.answer(&quick);
        assert_eq!(command.join().unwrap(), result(1, 0));
    });
    assert_eq!(values(&letters(&broker, "q", "s")), ["next"]);
}

#[test]
fn a_job_is_interrupted_once_its_worker_has_returned_after_a_restart() {
    for is_by_key in [true, false] {
        let mut broker = start("--ordering key --batch-messages 1");
        let id = put(&broker, "acme", &["hung"])[0];
        let mut stream = attach(&broker, true);
        let wire_id = stream.pushes().remove(0).messages.unwrap().remove(0).id.unwrap();
        broker.stop();
        broker.restart();
        let target = if is_by_key { "--key acme".to_owned() } else { format!("--partition 0 --id {id}") };
        let line = format!("skip q s {target} --interrupt --yes --format json --connect hqueue://{}", broker.address());
        let command = thread::spawn(move || hqueue_tests::run(line.split(' '), b""));
        // The result is the same if the worker comes first.
        thread::sleep(Duration::from_millis(500));
        let running = Some(vec![TRunningJob::new(-1, 0, vec![wire_id], 1000, 1, None, None)]);
        let request = TRegistration { worker_i_d: Some("w".to_owned()), running, ..registration("s", "") };
        let mut stream = Stream::try_attach(&broker, "w", request).unwrap().0;
        assert_eq!(confirmed(&mut stream, 1, || command.join().unwrap().json()), (result(1, 1), vec![-1]));
        assert_eq!(values(&letters(&broker, "q", "s")), ["hung"]);
    }
}

#[test]
fn a_webhook_loses_an_unread_message_and_a_hanging_request() {
    for ordering in ["partition", "key", "none"] {
        let receiver = Receiver::start(|_, request| {
            if request.body == "hung" {
                thread::park_timeout(PATIENCE);
            }
            status("200")
        });
        let broker = start(&format!("--ordering {ordering} --address {}", receiver.url()));
        run(&broker, "pause q s").text();
        let ids = put(&broker, "acme", &["first", "hung", "unread", "last"]);
        assert_eq!(interrupt(&broker, ids[2]), result(1, 0));
        run(&broker, "unpause q s").text();
        wait("the request hangs", PATIENCE, || receiver.bodies().iter().any(|body| body == "hung"));
        assert_eq!(interrupt(&broker, ids[1]), result(1, 1));
        broker.wait_for_no_lag("q", "s");
        let mut bodies = receiver.bodies();
        bodies.sort();
        assert_eq!(bodies, ["first", "hung", "last"], "{ordering}");
        assert_eq!(letters(&broker, "q", "s").len(), 2);
    }
}

#[test]
fn waiting_jobs_are_stopped_or_run_one_by_one() {
    let mut broker = Broker::start();
    let deferred = Deferred::begin(&broker);
    broker.stop();
    broker.restart();
    deferred.check_single_jobs(&broker);
}

#[test]
fn a_command_without_a_job_is_refused() {
    let broker = start("--ordering partition");
    run(&broker, "skip q s --partition 0 --interrupt --yes").refused(2, &["--id"]);
    run(&broker, "skip q s --partition 0 --id 1:0 --dry-run").refused(2, &["--interrupt"]);
    run(&broker, "skip q s --partition 0 --id 1:0 --interrupt --yes").refused(1, &["no message 1:0"]);
    run(&broker, "skip q s --key a --interrupt --yes").refused(1, &["--ordering key"]);
    run(&broker, "resume q s --partition 0").refused(2, &["--id"]);
    run(&broker, "resume q s --partition 0 --id 1:0").refused(1, &["no message 1:0"]);
    for body in [json!({}), json!({"partition": 0}), json!({"partition": 0, "id": "1:0", "key": "a"})] {
        Http::new(&broker).send("POST", INTERRUPT, body).problem(400, "either");
    }
}
