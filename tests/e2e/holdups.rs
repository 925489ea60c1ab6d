//! Every part that can hold messages back has a state in `status`, a metric, an alert rule and an event.
//!
//! `tests/src/holdups.md` lists the parts. Those that need a database are provoked in `tests/postgres/holdups.rs`.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use std::{fs, thread};

use hqueue_tests::delayed::{now_ms, put_at};
use hqueue_tests::gateway::put_for_ids;
use hqueue_tests::holdups::{Baseline, parts};
use hqueue_tests::message::to_put;
use hqueue_tests::problems::{assert_agreement, rows};
use hqueue_tests::silent::{HangsUp, NeverReads};
use hqueue_tests::{Answer, Broker, Consumer, PATIENCE, Setup, wait};
use rustix::process::{Pid, Resource, Rlimit, prlimit};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// The modules of the broker in which messages can wait, each with one of its parts.
const HOLDING: [(&str, &str); 11] = [
    ("api", "A queue or its disk is full"),
    ("catalog", "A queue is disabled"),
    ("cluster", "A broker has no metadata session"),
    ("dead_letters", "Dead letters wait for a redrive"),
    ("delayed", "Delayed messages cannot be released, or are over a minute late"),
    ("memory", "Work waits for memory"),
    ("outbox", "Rows wait in an outbox"),
    ("partition", "A subscriber is too slow, or limited by its rate"),
    ("peer", "A queue or partition is offline"),
    ("reconcile", "A subscriber's settings or checkpoint cannot be read"),
    ("subscription", "A subscriber has no consumer"),
];
/// The modules that keep no message beyond a call, whose failure they report to the caller.
const PASSING: &str = "descriptors explain gateway http lib lookups migrate no_postgres options origin placement problem refusal simulation startup \
                       tasks tests time trace webhook wire";

fn read(path: &str) -> String {
    fs::read_to_string(format!("{ROOT}/{path}")).unwrap()
}

#[test]
fn every_module_of_the_broker_is_classified() {
    let stem = |entry: fs::DirEntry| entry.path().file_stem().unwrap().to_str().unwrap().to_owned();
    let modules: BTreeSet<String> = fs::read_dir(format!("{ROOT}/broker/src")).unwrap().flatten().map(stem).collect();
    let classified = HOLDING.iter().map(|(module, _)| *module).chain(PASSING.split(' ')).map(str::to_owned).collect();
    assert_eq!(
        modules, classified,
        "if messages can wait in a new module, give it a kind of problem and a row in tests/src/holdups.md"
    );
    for (module, name) in HOLDING {
        assert!(parts().iter().any(|part| part.name == name), "{module}: {name:?} is not in tests/src/holdups.md");
    }
}

#[test]
fn every_cause_is_a_documented_part() {
    let source = read("broker/src/problem/derived.rs");
    let causes: BTreeSet<&str> = source.split("=> \"").skip(1).filter_map(|rest| rest.split('"').next()).collect();
    let documented =
        parts().into_iter().filter_map(|part| part.metric.strip_prefix("hqueue_held_back{cause=\"")?.strip_suffix("\"}"));
    assert_eq!(causes, documented.collect());

    let page = read("docs/alerts.md");
    let (_, section) = page.split_once("\n## Messages that are held back\n").unwrap();
    let (section, _) = section.split_once("\n## ").unwrap();
    let mut listed: BTreeSet<&str> = section.split('`').skip(1).step_by(2).collect();
    listed.retain(|word| !matches!(*word, "cause" | "hqueue_held_back" | "messages_held_back"));
    assert_eq!(causes, listed, "docs/alerts.md lists the causes");
}

#[test]
fn the_manual_has_the_status_of_every_part_beside_its_alert() {
    for part in parts() {
        let has_alert = |row: &str| part.alert == "none" || row.contains(&format!("`{}`", part.alert));
        let is_documented = rows().any(|row| row.contains(&format!("`{}`", part.status)) && has_alert(row));
        assert!(is_documented, "not in docs/status.md: {part:?}");
    }
}

#[test]
fn every_part_is_provoked_and_has_its_metric_rule_and_event() {
    let elsewhere = read("tests/postgres/holdups.rs");
    let [metrics, rules, events] = ["docs/metrics.md", "packaging/prometheus/alerts.yml", "docs/alerts.md"].map(read);
    for part in parts() {
        let is_provoked = SCENES.iter().any(|(name, _)| *name == part.name) || elsewhere.contains(&format!("\"{}\"", part.name));
        assert!(is_provoked, "no test provokes {part:?}");
        assert!(metrics.contains(&format!("| `{}` |", part.metric.split('{').next().unwrap())), "{part:?}");
        assert!(part.alert == "none" || rules.contains(&format!("- alert: {}\n", part.alert)), "{part:?}");
        assert!(["WARN", "ERROR"].iter().any(|level| events.contains(&format!("| {level} | `{}` |", part.event))), "{part:?}");
    }
}

/// The scenes run together, because each mostly waits for its log line.
#[test]
#[ignore = "needs promtool"]
fn every_part_shows_all_four_signals() {
    thread::scope(|scope| {
        for (name, scene) in SCENES {
            scope.spawn(move || {
                // A write beyond the limit on file size then fails, and does not end the process.
                let mut broker = Broker::with(Setup { before: Some("trap '' XFSZ".to_owned()), ..Setup::default() });
                let baseline = Baseline::observe(&broker);
                broker.create("q", 1);
                scene(&mut broker, &|broker| baseline.assert_signals(broker, name));
            });
        }
    });
}

/// Holds back messages of queue `q`, and calls the check while that lasts.
type Scene = fn(&mut Broker, &dyn Fn(&Broker));

const SCENES: &[(&str, Scene)] = &[
    ("A subscriber has no consumer", |broker, check| check(with_backlog(broker))),
    ("An endpoint is down, a call has failed, or a partition cannot be read", |broker, check| {
        broker.subscribe("q", "s", &HangsUp::listen().address(), &[]);
        broker.put("q", 0, &["waits"]);
        check(broker);
    }),
    ("A consumer fails on every message", |broker, check| {
        let _consumer = failing(broker, &[("max-attempts", "1"), ("max-dead-in-a-row", "1")]);
        broker.put("q", 0, &["second", "third", "fourth"]);
        check(broker);
    }),
    ("A message blocks its partition", |broker, check| {
        let _consumer = failing(broker, &[("max-attempts", "1"), ("on-poison", "block")]);
        check(broker);
    }),
    ("A subscriber is paused", |broker, check| {
        with_backlog(broker).run(&["pause", "q", "s"]).text();
        check(broker);
    }),
    ("A subscriber is too slow, or limited by its rate", too_slow),
    ("A key's oldest message fails", |broker, check| {
        let _consumer = failing(broker, &[("max-attempts", "1000000"), ("ordering", "key")]);
        check(broker);
    }),
    ("A key is deferred, or limited by its rate", |broker, check| {
        let consumer = Consumer::start();
        broker.subscribe("q", "s", &consumer.address(), &[("ordering", "key"), ("rate-per-key", "1/h")]);
        broker.run(&["put", "q", "--topic", "t", "--key", "k", "first", "second", "third"]).text();
        check(broker);
    }),
    ("A dead letter cannot be stored", |broker, check| {
        let _consumer = failing(broker, &[("max-attempts", "1")]);
        broker.wait_for_no_lag("q", "s");
        restart_without(broker, "q.dlq");
        broker.put("q", 0, &["has nowhere to go"]);
        check(broker);
    }),
    ("Dead letters wait for a redrive", |broker, check| {
        let _consumer = failing(broker, &[("max-attempts", "1")]);
        check(broker);
    }),
    ("Delayed messages cannot be released, or are over a minute late", |broker, check| {
        let value = fill(broker);
        put_at(&mut broker.gateway(), 0, now_ms(), &value).unwrap();
        check(broker);
    }),
    ("A queue is disabled", |broker, check| {
        with_backlog(broker).run(&["disable", "q"]).text();
        check(broker);
    }),
    ("A queue or its disk is full", |broker, check| {
        let value = fill(broker);
        meanwhile(|| drop(put_for_ids(&mut broker.gateway(), "q", 0, vec![to_put("t", value.as_str())])), || check(broker));
    }),
    ("A queue's log cannot be written", |broker, check| {
        let no_files = Rlimit { current: Some(broker.log().len() as u64 + (64 << 10)), maximum: None };
        prlimit(Pid::from_raw(broker.pid().cast_signed()), Resource::Fsize, no_files).unwrap();
        let put = || drop(put_for_ids(&mut broker.gateway(), "q", 0, vec![to_put("t", vec![1; 1 << 20])]));
        meanwhile(put, || check(broker));
    }),
    ("A queue or partition is offline", |broker, check| {
        broker.put("q", 0, &["stored"]);
        restart_without(broker, "q");
        check(broker);
    }),
    ("Work waits for memory", out_of_memory),
    ("A broker holds delivery", |broker, check| {
        restart_with(broker, &["--hold-delivery"]);
        check(broker);
    }),
];

fn with_backlog(broker: &Broker) -> &Broker {
    broker.run(&["add_subscriber", "q", "s"]).text();
    broker.put("q", 0, &["waits"]);
    broker
}

/// Subscribes a consumer that fails on everything, and gives it a message.
fn failing(broker: &Broker, options: &[(&str, &str)]) -> Consumer {
    let consumer = Consumer::answering(|_| Answer::Value(-1));
    broker.subscribe("q", "s", &consumer.address(), options);
    broker.run(&["put", "q", "--topic", "t", "--key", "k", "poison"]).text();
    consumer
}

/// Returns a value for which the queue has no room.
fn fill(broker: &Broker) -> String {
    broker.run(&["alter", "q", "--max-bytes", "100000", "--yes"]).text();
    let value = "x".repeat(60_000);
    broker.put("q", 0, &[&value]);
    value
}

fn restart_with(broker: &mut Broker, flags: &[&str]) {
    broker.stop();
    broker.set_flags(flags.iter().map(ToString::to_string).collect());
    broker.restart();
}

fn restart_without(broker: &mut Broker, queue: &str) {
    broker.stop();
    fs::remove_dir_all(broker.data().join("queues").join(queue)).unwrap();
    broker.restart();
}

/// Repeats what a producer does until `check` has ended.
fn meanwhile(produce: impl Fn() + Sync, check: impl FnOnce()) {
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Relaxed);
        }
    }
    let has_ended = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = Stop(&has_ended);
        scope.spawn(|| {
            while !has_ended.load(Relaxed) {
                produce();
                thread::sleep(Duration::from_millis(250));
            }
        });
        check();
    });
}

/// With steady puts, the oldest unread message is always about to expire.
fn too_slow(broker: &mut Broker, check: &dyn Fn(&Broker)) {
    let consumer = Consumer::start();
    broker.run(&["alter", "q", "--ttl", "20s", "--yes"]).text();
    broker.subscribe("q", "s", &consumer.address(), &[("rate-messages", "1/h")]);
    broker.put("q", 0, &["first", "second"]);
    wait("the rate is used up", PATIENCE, || consumer.count() > 0);
    meanwhile(|| drop(broker.put("q", 0, &["waits"])), || check(broker));
}

/// There is room for one batch, and each endpoint that does not read keeps it for half a second. The last ones wait for 40 s.
fn out_of_memory(broker: &mut Broker, check: &dyn Fn(&Broker)) {
    restart_with(broker, &["--memory-limit", "64MiB"]);
    let value = "x".repeat(3 << 20);
    (0..4).for_each(|_| drop(broker.put("q", 0, &[&value])));
    let endpoints = [(); 80].map(|()| NeverReads::listen());
    for (n, endpoint) in endpoints.iter().enumerate() {
        broker.subscribe("q", &format!("s{n}"), &endpoint.address(), &[("batch-bytes", "15MB"), ("call-timeout", "10m")]);
    }
    assert_agreement(broker, "memory", "");
    check(broker);
}
