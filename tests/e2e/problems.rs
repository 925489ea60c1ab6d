//! Every kind of problem is provoked, and everything that presents problems agrees on it.

use std::collections::BTreeSet;
use std::future::pending;
use std::time::Duration;
use std::{fs, thread};

use hqueue::tasks::{Task, Tasks};
use hqueue::{ConsumeError, HQueue};
use hqueue_tests::cluster::SHORT;
use hqueue_tests::deferred::run;
use hqueue_tests::http::{Http, text};
use hqueue_tests::problems::{assert_agreement, kinds};
use hqueue_tests::silent::HangsUp;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, Cluster, PATIENCE, wait, wait_for};
use serde_json::Value;
use tokio::runtime::Runtime;

/// Each kind has a queue of its name, which `Q` stands for. The other capitals are endpoints.
const SCRIPTS: &[(&str, &str)] = &[
    ("blocked", "add_subscriber Q s --address BAD --max-attempts 1 --on-poison block; put Q --topic t v"),
    ("failing", "add_subscriber Q s --address BAD --max-attempts 1 --max-dead-in-a-row 1; put Q --topic t a b c d"),
    ("expired", "alter Q --ttl 1s --yes; add_subscriber Q s; put Q --topic t v"),
    ("settings", "add_subscriber Q s --topic a|b; put Q --topic t v"),
    ("no_subscriber", "put Q --topic t --key hq-any-1 {}"),
    ("past_ttl", "alter Q --ttl 1s --yes; add_subscriber Q tasks --give-up-after never; put Q --topic t v"),
    ("waiting", "add_subscriber Q s; put Q --topic t v"),
    ("retrying", "add_subscriber Q s --address DOWN; put Q --topic t v"),
    ("endpoint_down", "add_subscriber Q s --address GONE; put Q --topic t v"),
    (
        "endpoint_failing",
        "add_subscriber Q s --address GOOD,BAD; put Q --topic t --partition 0 v; put Q --topic t --partition 1 v",
    ),
    ("keys_failing", "add_subscriber Q s --address BAD --ordering key --max-attempts 9999; put Q --topic t --key secret v"),
    ("stuck", "alter Q --ttl 1h --yes; add_subscriber Q s --address BAD --retry-min 9h --retry-max 9h; put Q --topic t v"),
    ("dead_letters", "add_subscriber Q s --address BAD --max-attempts 1; put Q --topic t v"),
    ("letters_expiring", "alter Q --ttl 50m --yes; add_subscriber Q s --address BAD --max-attempts 1; put Q --topic t v"),
    ("endpoints_failing", "create events --partitions 1; add_subscriber Q s --address DOWN --notify events; put Q --topic t v"),
    ("disabled", "add_subscriber Q s; put Q --topic t v; disable Q"),
    ("paused", "add_subscriber Q s; pause Q s; put Q --topic t v"),
    ("task_paused", "add_subscriber Q s; pause Q s --topic t"),
    ("keys_waiting", "add_subscriber Q s --address GOOD --ordering key --rate-per-key 1/h; put Q --topic t --key k a b c"),
];
const OF_TASKS: [&str; 2] = ["task_failing", "task_unknown"];
/// These begin only after a minute, so `problems.rs` and `alerts` in `broker/src/simulation` provoke them.
/// `broker/src/problem/tests.rs` has the last.
const SIMULATED: [&str; 6] = ["lagging", "behind", "workers_full", "task_hung", "task_skipping", "tasks_slow"];
/// A kind and its queue.
const OF_STORE: [(&str, &str); 7] = [
    ("nearly_full", "full"),
    ("puts_rejected", "full"),
    ("delayed", "full"),
    ("messages_lost", "damaged"),
    ("offline", "missing"),
    ("unavailable", "missing"),
    ("storage", ""),
];
const OF_CLUSTER: [(&str, &str); 2] = [("broken", "q"), ("broker_down", "")];
/// `holdups.rs` and `tests/postgres` provoke the first three. The conformance suite's `test_task_policies.py` provokes the fourth.
/// `tests/released` has a member that is `upgrading`. The last two describe a reply, so only a status has them.
const ELSEWHERE: [&str; 7] = ["memory", "outbox", "no_relay", "task_expired", "upgrading", "incomplete", "other"];

const MAIL: Task<()> = Task::new("mail");
const EXPORT: Task<()> = Task::new("export");

#[test]
fn every_kind_is_documented_and_provoked() {
    let source = include_str!("../../broker/src/problem/kind.rs").split_once("\nkinds! {").unwrap().1;
    let defined: BTreeSet<_> = source.split_once('}').unwrap().0.split('"').skip(1).step_by(2).collect();
    assert_eq!(defined, kinds().into_iter().map(|(kind, _)| kind).collect());
    let provoked = SCRIPTS.iter().chain(&OF_STORE).chain(&OF_CLUSTER).map(|(kind, _)| *kind);
    assert_eq!(defined, provoked.chain(OF_TASKS).chain(["held"]).chain(SIMULATED).chain(ELSEWHERE).collect());
}

/// The scenes run together, because each mostly waits for its log lines.
#[test]
fn the_status_the_overview_the_metrics_and_the_log_agree() {
    thread::scope(|scope| {
        for scene in [of_subscribers, of_tasks, of_store] {
            scope.spawn(scene);
        }
        assert_agreement(&Broker::with_flags(&["--hold-delivery"]), "held", "");
    });
}

fn of_subscribers() {
    let broker = Broker::start();
    let [good, bad, gone] = ["200", "500", "410"].map(|code| Receiver::start(move |_, _| status(code)));
    let down = HangsUp::listen();
    for (kind, script) in SCRIPTS {
        broker.create(kind, if *kind == "endpoint_failing" { 2 } else { 1 });
        let mut script = script.replace('Q', kind);
        for (name, address) in [("GOOD", good.url()), ("BAD", bad.url()), ("GONE", gone.url()), ("DOWN", down.address())] {
            script = script.replace(name, &address);
        }
        for command in script.split("; ") {
            run(&broker, command).text();
        }
    }
    for (kind, _) in SCRIPTS {
        assert_agreement(&broker, kind, kind);
    }
    assert!(!broker.log().contains("secret"));
}

fn of_tasks() {
    let broker = Broker::start();
    let runtime = Runtime::new().unwrap();
    runtime.block_on(async {
        let client = HQueue::connect(&broker.url()).await.unwrap();
        let [failing, unknown] = OF_TASKS.map(|queue| Tasks::with_client(queue, &client));
        for tasks in [&failing, &unknown] {
            tasks.enqueue(&MAIL, &()).await.unwrap();
        }
        let workers = [
            failing.worker().handle(&MAIL, |()| async { Err("no route".into()) }),
            unknown.worker().handle(&EXPORT, |()| async { Ok(()) }),
        ];
        for worker in workers {
            tokio::spawn(worker.unwrap().run(pending::<()>()));
        }
    });
    for kind in OF_TASKS {
        assert_agreement(&broker, kind, kind);
    }
    assert!(broker.metrics().sum("hqueue_problem", &["kind=\"task_failing\"", "topic=\"mail\""]) > 0.0);
}

fn of_store() {
    let mut broker = Broker::start();
    for queue in ["damaged", "missing", "full"] {
        broker.create(queue, 1);
        for value in ["first", "corrupt", "third", "last"] {
            broker.put(queue, 0, &[value]);
        }
    }
    broker.stop();
    let queues = broker.data().join("queues");
    fs::rename(queues.join("missing"), queues.join("unknown")).unwrap();
    for path in fs::read_dir(queues.join("damaged")).unwrap().map(|entry| entry.unwrap().path()) {
        let mut bytes = fs::read(&path).unwrap_or_default();
        if let Some(at) = bytes.windows(7).position(|window| window == b"corrupt") {
            bytes[at] ^= 1;
            fs::write(path, bytes).unwrap();
        }
    }
    broker.restart();
    assert_eq!(broker.scan("damaged", 0).len(), 3);
    // This inspects the data directory, which the broker would otherwise do after some minutes.
    run(&broker, "status").text();
    run(&broker, "alter full --max-bytes 100000 --yes").text();
    let put = format!("put full --topic t {}", "x".repeat(85_000));
    run(&broker, &put).text();
    run(&broker, &format!("{put} --delay 1ms")).text();
    assert_ne!(run(&broker, &put).code, Some(0));
    for (kind, queue) in OF_STORE {
        assert_agreement(&broker, kind, queue);
    }
}

#[test]
#[ignore = "needs ZooKeeper"]
fn the_reports_of_a_cluster_agree() {
    let mut cluster = Cluster::with_session(2, SHORT);
    cluster.brokers[0].create("q", 2);
    run(&cluster.brokers[0], "add_subscriber q s").text();
    cluster.session().set(&format!("/queues/q/{}/s", cluster.partition_of("q", 0)), "not a checkpoint");
    cluster.brokers[1].stop();
    for (kind, queue) in OF_CLUSTER {
        assert_agreement(&cluster.brokers[0], kind, queue);
    }
}

fn problems(broker: &Broker) -> Vec<Value> {
    Http::new(broker).get("overview")["problems"].as_array().cloned().unwrap_or_default()
}

#[test]
fn paused_subscribers_do_not_hide_a_blocked_one() {
    let broker = Broker::start();
    let bad = Receiver::start(|_, _| status("500"));
    broker.create("q", 1);
    for n in 0..12 {
        run(&broker, &format!("add_subscriber q a{n}")).text();
        run(&broker, &format!("pause q a{n}")).text();
    }
    broker.put("q", 0, &["v"]);
    run(&broker, "status --check").text();
    broker.subscribe("q", "zebra", &bad.url(), &[("max-attempts", "1"), ("on-poison", "block")]);
    wait("it blocks", PATIENCE, || broker.subscription("q", "zebra").state() == "blocked");
    assert_eq!(problems(&broker)[0]["subscriber"], "zebra");
    assert_eq!(Http::new(&broker).get("overview")["queues"][0]["unhealthy"][0]["name"], "zebra");
}

#[test]
fn a_customer_fails_the_check_only_together_with_many_others() {
    let broker = Broker::start();
    let bad = Receiver::start(|_, _| status("500"));
    broker.create("q", 1);
    broker.create("events", 1);
    for n in 0..5 {
        run(&broker, &format!("add_subscriber q c{n} --topic t{n} --address {} --notify events --max-attempts 9999", bad.url()))
            .text();
    }
    run(&broker, "put q --topic t0 v").text();
    wait("it is a notice", PATIENCE, || problems(&broker).iter().any(|problem| problem["kind"] == "retrying"));
    run(&broker, "status --check").text();
    run(&broker, "put q --topic t1 v").text();
    wait("the check fails", PATIENCE, || run(&broker, "status q --check").err.contains("1 problem: over 20% of the subscribers"));
    run(&broker, "pause q c0").text();
    run(&broker, "pause q c1").text();
    wait("the check passes", PATIENCE, || run(&broker, "status --check").code == Some(0));
}

#[test]
fn a_deleted_subscriber_leaves_no_series() {
    let broker = Broker::start();
    let bad = Receiver::start(|_, _| status("500"));
    broker.create("q", 1);
    broker.subscribe("q", "gone", &bad.url(), &[("max-attempts", "1")]);
    broker.put("q", 0, &["v"]);
    wait("it has a dead letter", PATIENCE, || broker.metrics().sum("hqueue_dead_letters", &[]) > 0.0);
    run(&broker, "delete_subscriber q gone --yes").text();
    wait("its series end", PATIENCE, || !broker.metrics().samples.keys().any(|series| series.contains("\"gone\"")));
    assert!(run(&broker, "status --check").text().contains("has dead letters"));
}

#[test]
fn each_failing_endpoint_is_always_listed_with_its_own_error() {
    let broker = Broker::start();
    let hooks = ["200", "500", "502"].map(|code| Receiver::start(move |_, _| status(code)));
    broker.create("q", 3);
    run(&broker, &format!("add_subscriber q s --retry-max 1s --address {}", hooks.each_ref().map(Receiver::url).join(",")))
        .text();
    let error_of = |hook: &Receiver| {
        let problem = problems(&broker).into_iter().find(|problem| problem["endpoint"] == hook.url())?;
        Some(text(&problem["error"]).to_owned())
    };
    wait_for("both are listed", PATIENCE, || {
        for partition in 0..3 {
            broker.put("q", partition, &["v"]);
        }
        error_of(&hooks[1]).and(error_of(&hooks[2]))
    });
    broker.wait_for_no_lag("q", "s");
    // After its backoff, an endpoint waits for a probe.
    thread::sleep(Duration::from_millis(1500));
    assert!(error_of(&hooks[1]).unwrap().contains("answered 500"));
    assert!(error_of(&hooks[2]).unwrap().contains("answered 502"));
}

#[test]
fn a_deferred_job_and_a_queue_for_scanners_pass_the_check() {
    let broker = Broker::start();
    broker.create("events", 1);
    run(&broker, "put events --topic t --key k {}").text();
    let runtime = Runtime::new().unwrap();
    runtime.block_on(async {
        let tasks = Tasks::with_client("q", &HQueue::connect(&broker.url()).await.unwrap());
        tasks.enqueue(&MAIL, &()).await.unwrap();
        let defer = |()| async { Err(ConsumeError::retry_after("later", Duration::from_secs(3600)).into()) };
        tokio::spawn(tasks.worker().handle(&MAIL, defer).unwrap().run(pending::<()>()));
    });
    wait("it is deferred", PATIENCE, || {
        Http::new(&broker).get("queues/q/status")["subscriptions"][0]["workload"]["waiting"] == 1
    });
    run(&broker, "status --check").text();
}

#[test]
fn a_task_whose_job_waits_for_a_retry_is_named_after_a_restart() {
    let mut broker = Broker::start();
    let runtime = Runtime::new().unwrap();
    runtime.block_on(async {
        let tasks = Tasks::with_client("q", &HQueue::connect(&broker.url()).await.unwrap());
        tasks.enqueue(&MAIL, &()).await.unwrap();
        let worker = tasks.worker().option("retry-min", "1h").option("retry-max", "1h");
        tokio::spawn(worker.handle(&MAIL, |()| async { Err("no route".into()) }).unwrap().run(pending::<()>()));
    });
    let named = |broker: &Broker| problems(broker).into_iter().find(|problem| problem["kind"] == "task_failing");
    let before = wait_for("it is named", PATIENCE, || named(&broker));
    broker.stop();
    broker.restart();
    let after = wait_for("it is named again", PATIENCE, || named(&broker));
    for field in ["topic", "partition", "message_id", "error"] {
        assert_eq!(after[field], before[field]);
    }
}
