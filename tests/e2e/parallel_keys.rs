//! `--concurrency-per-key`, `--keyless`, and the keys that task layers invent.

use std::collections::BTreeSet;
use std::sync::{Arc, RwLock};
use std::time::{Duration, Instant};

use hqueue_protocol::generated::{TConsumerFrame, TMessageID, TPush, TPushFailure, TPushResult, TRegistration, TRunningJob};
use hqueue_protocol::key::partition_of_key;
use hqueue_tests::gateway::registration;
use hqueue_tests::http::Http;
use hqueue_tests::message::to_put;
use hqueue_tests::parallel_key::ParallelKey;
use hqueue_tests::stream::Stream;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, Done, PATIENCE, gateway, wait};
use serde_json::json;

/// How long a cancelled job holds its key, unless it returns.
const HUNG_AFTER: Duration = Duration::from_secs(1);

fn run(broker: &Broker, line: &str) -> Done {
    broker.run(&line.split_whitespace().collect::<Vec<_>>())
}

fn start(options: &str) -> Broker {
    let broker = Broker::start();
    broker.create("q", 1);
    run(&broker, &format!("add_subscriber q s --ordering key --batch-messages 1 --worker-timeout 5m {options}")).text();
    broker
}

/// Puts one message per key, whose value is the key. An empty key means none.
fn put(broker: &Broker, keys: &[&str]) {
    let message = |key: &&str| {
        let mut message = to_put("t", *key);
        message.headers = (!key.is_empty()).then(|| [("hq-key".to_owned(), Vec::from(*key))].into());
        message
    };
    gateway::put_for_ids(&mut broker.gateway(), "q", 0, keys.iter().map(message).collect()).unwrap();
}

/// It has 8 slots.
fn worker(subscriber: &str, id: &str) -> TRegistration {
    TRegistration { worker_i_d: Some(id.to_owned()), connections: Some("8".to_owned()), ..registration(subscriber, "") }
}

fn attach(broker: &Broker, id: &str) -> Stream {
    Stream::try_attach(broker, id, worker("s", id)).unwrap().0
}

fn take(stream: &mut Stream, count: usize) -> Vec<TPush> {
    let mut pushes = Vec::new();
    while pushes.len() < count {
        pushes.extend(stream.pushes());
    }
    assert_eq!(pushes.len(), count, "{pushes:?}");
    pushes
}

fn next_value(stream: &mut Stream) -> Vec<u8> {
    take(stream, 1).remove(0).messages.unwrap().remove(0).value.unwrap()
}

#[test]
fn a_worker_gets_as_many_jobs_of_a_key_as_the_limit_allows() {
    let broker = start("--concurrency-per-key 3");
    let mut stream = attach(&broker, "w");
    put(&broker, &["acme"; 20]);
    let running = take(&mut stream, 3);
    put(&broker, &["quiet"]);
    assert_eq!(next_value(&mut stream), b"quiet");
    stream.answer(&running[1]);
    assert_eq!(next_value(&mut stream), b"acme");
    run(&broker, "set_subscriber q s --concurrency-per-key 5").text();
    take(&mut stream, 2);
}

#[test]
fn one_lane_fills_the_slots_of_every_worker() {
    for (options, key) in [("--concurrency-per-key unlimited", "acme"), ("--keyless parallel", "")] {
        let broker = start(options);
        let mut streams = ["a", "b"].map(|id| attach(&broker, id));
        put(&broker, &[key; 40]);
        for stream in &mut streams {
            take(stream, 8);
        }
    }
}

#[test]
fn a_webhook_gets_as_many_requests_of_a_key_as_the_limit_allows() {
    let gate = Arc::new(RwLock::new(()));
    let closed = gate.write().unwrap();
    let entrance = Arc::clone(&gate);
    let receiver = Receiver::start(move |_, _| entrance.read().ok().and_then(|_open| status("200")));
    let broker = Broker::start();
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &[("ordering", "key"), ("concurrency-per-key", "3"), ("connections", "8")]);
    put(&broker, &["acme"; 20]);
    receiver.wait_for(3);
    put(&broker, &["quiet"]);
    receiver.wait_for(4);
    assert_eq!(receiver.bodies(), ["acme", "acme", "acme", "quiet"]);
    drop(closed);
    broker.wait_for_no_lag("q", "s");
    assert_eq!(receiver.requests().len(), 21);
}

#[test]
fn messages_wait_alone_across_a_restart_and_commands_mean_the_whole_key() {
    let mut broker = Broker::start();
    broker.create("q", 1);
    let key = ParallelKey::begin(&broker);
    broker.stop();
    broker.restart();
    key.finish(&broker);
}

#[test]
fn a_redrive_runs_the_letters_of_a_key_in_parallel() {
    let broker = start("--concurrency-per-key 3");
    put(&broker, &["acme"; 6]);
    run(&broker, "skip q s --key acme --yes").text();
    let mut stream = attach(&broker, "w");
    let worker = std::thread::spawn(move || {
        for _ in 0..2 {
            for push in take(&mut stream, 3) {
                stream.answer(&push);
            }
        }
        stream
    });
    run(&broker, "dlq redrive q s --yes").text();
    worker.join().unwrap();
}

#[test]
fn pushes_name_no_ordering_while_either_option_is_set() {
    let broker = start("");
    let mut stream = attach(&broker, "w");
    for (change, ordering) in [("--keyless parallel", "none"), ("--keyless ordered", "key"), ("--concurrency-per-key 2", "none")]
    {
        run(&broker, &format!("set_subscriber q s {change}")).text();
        put(&broker, &["acme"]);
        let push = take(&mut stream, 1).remove(0);
        assert_eq!(push.ordering.as_deref(), Some(ordering), "{change}");
        stream.answer(&push);
        broker.wait_for_no_lag("q", "s");
    }
}

#[test]
fn a_cancelled_push_holds_its_key_while_it_may_still_run() {
    for request in [worker("s", "w"), registration("s", "")] {
        let broker = start("--keyless parallel --max-run-time 1s --call-timeout 1s --max-attempts 1 --retry-min 10ms");
        let mut stream = Stream::try_attach(&broker, "w", request).unwrap().0;
        let began = Instant::now();
        put(&broker, &["acme"; 2]);
        take(&mut stream, 2);
        assert!(began.elapsed() >= Duration::from_secs(1) + HUNG_AFTER);
    }
}

#[test]
fn a_job_that_is_not_adopted_holds_its_worker_while_it_may_still_run() {
    let broker = start("--keyless parallel");
    put(&broker, &["acme"]);
    let running = Some(vec![TRunningJob::new(-1, 0, vec![TMessageID::new(1, 0)], 0, 1, None, None)]);
    let began = Instant::now();
    let mut stream = Stream::try_attach(&broker, "w", TRegistration { running, ..worker("s", "w") }).unwrap().0;
    take(&mut stream, 1);
    assert!(began.elapsed() >= HUNG_AFTER);
}

#[test]
fn only_a_new_subscriber_for_tasks_is_parallel_by_default() {
    let broker = start("");
    let keyless_after_attaching = |runs_tasks: Option<bool>, options: &[(&str, &str)]| {
        let options = Some(options.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect());
        let request = TRegistration { options, runs_tasks, ..worker("tasks", "w") };
        let (_, attached) = Stream::try_attach(&broker, "w", request).unwrap();
        assert!(attached.warnings.unwrap_or_default().is_empty());
        broker.subscription("q", "tasks").0.options.unwrap()["keyless"].clone()
    };
    let by_key = ("ordering", "key");
    assert_eq!(keyless_after_attaching(None, &[by_key]), "parallel");
    run(&broker, "delete_subscriber q tasks --yes").text();
    for options in [&[("ordering", "none")][..], &[by_key, ("Keyless", "ordered")]] {
        assert_eq!(keyless_after_attaching(Some(true), options), "ordered");
        run(&broker, "delete_subscriber q tasks --yes").text();
    }
    assert_eq!(keyless_after_attaching(Some(true), &[by_key]), "parallel");
    run(&broker, "set_subscriber q tasks --ordering none").text();
    run(&broker, "set_subscriber q tasks --keyless parallel").refused(1, &["--ordering key"]);
    run(&broker, "set_subscriber q tasks --ordering key").text();
    assert_eq!(keyless_after_attaching(Some(true), &[by_key]), "ordered");
}

#[test]
fn an_invented_key_is_not_listed() {
    let broker = start("--retry-min 1h --retry-max 1h");
    let mut stream = attach(&broker, "w");
    put(&broker, &["hq-any-1", "hq-any-2"]);
    let failure = TPushResult::new(take(&mut stream, 2)[0].push_i_d, 0, TPushFailure::FAILED.0, None, None, None, None, None);
    stream.write(&TConsumerFrame::new(vec![failure], None, None, None, None));
    wait("the job waits", PATIENCE, || run(&broker, "jobs q s").text().contains("retrying"));
    let http = Http::new(&broker);
    for report in ["queues/q/subscribers/s", "queues/q/subscribers/s/jobs"].map(|path| http.get(path)) {
        // Each message has its key as its value.
        assert!(!report.to_string().replace("\"arguments\":\"hq-any-", "").contains("hq-any-"), "{report}");
    }
}

#[test]
fn an_invented_key_selects_the_partition_only_of_a_put_that_may_be_repeated() {
    let broker = Broker::start();
    broker.create("q", 16);
    let http = Http::new(&broker);
    let partition = |idempotency_key: Option<String>| {
        let put = json!({"key": "hq-any-1", "idempotency_key": idempotency_key, "messages": [{"topic": "t", "value": "v"}]});
        http.post("queues/q/messages", put)["partition"].as_i64().unwrap()
    };
    assert!((0..12).map(|_| partition(None)).collect::<BTreeSet<_>>().len() > 1);
    assert!((0..4).all(|n| partition(Some(n.to_string())) == i64::from(partition_of_key(b"hq-any-1", 16))));
}

#[test]
fn alter_counts_only_keys_that_have_an_order() {
    let broker = start("");
    put(&broker, &["b", "hq-any-1", "hq-any-2"]);
    let preview = || {
        let done = run(&broker, "alter q --partitions 2 --dry-run");
        format!("{}{}", done.text(), done.err)
    };
    assert!(preview().contains("the order of 1 key "), "{}", preview());
    run(&broker, "set_subscriber q s --concurrency-per-key 2").text();
    assert!(!preview().contains("can break the order of"), "{}", preview());
}
