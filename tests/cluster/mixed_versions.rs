//! A cluster rejects a feature until every broker supports it.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use hqueue_protocol::generated::{
    TClusterStatus, THQueueServiceSyncClient, TQueueStatus, TQueueSummary, TRegistration, TSubscriptionStatus,
};
use hqueue_protocol::rpc::{self, Method};
use hqueue_protocol::wire::Protocol;
use hqueue_tests::gateway::registration;
use hqueue_tests::{Broker, Cluster, Done, PATIENCE, refusal, wait};
use serde_json::json;

/// What the second release of 0.1.0 added.
const SECOND_RELEASE: &[&str] = &[
    "put q --topic t --delay 1h v",
    "put q --topic t --idempotency-key k v",
    "add_subscriber q a --ordering key",
    "add_subscriber q b --connections 3",
    "add_subscriber q c --address http://127.0.0.1:1/hook",
    "add_subscriber q d --address tls://127.0.0.1:1",
    "set_subscriber q s --ordering key",
    "set_subscriber q s --webhook-format json",
];
/// The same, for commands that also call the other brokers.
const SECOND_RELEASE_BROADCASTS: &[&str] = &[
    "set_subscriber q s --topic t",
    "alter q --ttl 1d",
    "create other --partitions 1 --ttl 1d --dedup-window 1h",
    "create other --partitions 1 --ttl 1d --adopt",
];
const LONG_BACKOFF: &str = "set_subscriber q s --retry-max 24h";

fn run(broker: &Broker, line: &str) -> Done {
    broker.run(&line.split(' ').collect::<Vec<_>>())
}

/// A server that knows no method, which is how the first release answers the probe. Returns its address.
fn first_release() -> String {
    older_broker(|_| None)
}

/// An exception with its message and its kind.
const UNKNOWN_METHOD: &[u8] = b"\x0b\0\x01\0\0\0\x14there is no method m\x08\0\x02\0\0\0\x01\0";

/// Gives the encoded result of a method, if it is known.
type Results = fn(&[u8]) -> Option<Vec<u8>>;

fn older_broker(results: Results) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            std::thread::spawn(move || answer(stream, results));
        }
    });
    address
}

fn answer(mut stream: TcpStream, results: Results) -> std::io::Result<()> {
    loop {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut frame)?;
        let name_end = 8 + usize::from(frame[7]);
        let result = results(&frame[8..name_end]);
        // The call's header with the type REPLY, or with EXCEPTION.
        frame[3] = if result.is_some() { 2 } else { 3 };
        frame.truncate(name_end + 4);
        frame.extend(result.unwrap_or_else(|| UNKNOWN_METHOD.to_vec()));
        stream.write_all(&[&u32::try_from(frame.len()).unwrap().to_be_bytes()[..], &frame].concat())?;
    }
}

/// One real broker, with queue `q` and its subscriber `s`.
fn cluster() -> Cluster {
    let cluster = Cluster::start(1);
    cluster.brokers[0].create("q", 1);
    run(&cluster.brokers[0], "add_subscriber q s").text();
    cluster
}

/// Registers a broker named `old`, and waits until it has been identified.
fn join(cluster: &Cluster, address: &str) {
    cluster.hand.ephemeral("/brokers/old", json!({"address": address, "version": "0.1.0"}).to_string());
    wait("its version is stored", PATIENCE, || cluster.hand.get("/store/old").is_some());
}

fn leave(cluster: &Cluster) {
    cluster.hand.delete("/brokers/old");
    wait("it has left", PATIENCE, || cluster.brokers[0].log().contains("are offline until it is back"));
}

/// Gives the only partition of a new queue to the broker `old`.
fn assign_to_old(cluster: &Cluster) {
    cluster.hand.create("/queues/theirs", "");
    cluster.hand.create("/queues/theirs/assignment", json!({"brokers": {"old": "0"}}).to_string());
    let mut record = cluster.hand.json("/queues/q");
    record["uid"] = uuid::Uuid::new_v4().to_string().into();
    cluster.hand.set("/queues/theirs", record.to_string());
}

#[test]
fn the_first_release_blocks_newer_features_until_it_has_left() {
    let cluster = cluster();
    let broker = &cluster.brokers[0];
    run(broker, "add_subscriber q keyed --ordering key").text();
    join(&cluster, &first_release());
    let before = cluster.hand.tree("/queues/q/subscribers");
    for line in
        SECOND_RELEASE.iter().chain(SECOND_RELEASE_BROADCASTS).chain([&LONG_BACKOFF, &"set_subscriber q s --max-run-time 2h"])
    {
        run(broker, line).refused(1, &["not every broker supports", "upgrade broker old", "first release"]);
    }
    let request = TRegistration { connections: Some("auto".to_owned()), ..registration("r", "127.0.0.1:1") };
    assert!(refusal(broker.gateway().subscribe("q".into(), request)).message.contains("upgrade broker old"));
    assert_eq!(cluster.hand.tree("/queues/q/subscribers"), before);

    for line in ["put q --topic t --key k v", "add_subscriber q plain --ordering none", "set_subscriber q keyed --retry-max 1h"] {
        run(broker, line).text();
    }
    leave(&cluster);
    for line in SECOND_RELEASE.iter().chain([&LONG_BACKOFF]) {
        run(broker, line).text();
    }
}

#[test]
fn the_second_release_blocks_only_what_is_newer() {
    let (cluster, answers_like_it) = (cluster(), Broker::start());
    cluster.brokers[0].create("ops", 1);
    join(&cluster, &answers_like_it.address());
    for line in SECOND_RELEASE {
        run(&cluster.brokers[0], line).text();
    }
    run(&cluster.brokers[0], "subscribe q --name s --attach").refused(1, &["attached consumers", "upgrade broker old"]);
    for line in ["put q --topic t --name n --delay 1h v", "delayed cancel q --name n"] {
        run(&cluster.brokers[0], line).refused(1, &["named puts", "upgrade broker old"]);
    }
    run(&cluster.brokers[0], "set_subscriber q s --destinations public").refused(1, &["destinations", "upgrade broker old"]);
    run(&cluster.brokers[0], "set_subscriber q s --notify ops").refused(1, &["notify", "upgrade broker old"]);
    for line in
        ["set_subscriber q s --give-up-after 1h", "seek q s earliest --keep-waiting", "resume q s --key k", "pause q s --topic t"]
    {
        run(&cluster.brokers[0], line).refused(1, &["upgrade broker old"]);
    }
    for line in ["skip q s --task t --yes", "resume q s --task t", "jobs q s --key k", "delayed cancel q --task t --yes"] {
        run(&cluster.brokers[0], line).refused(1, &["by topic or key", "upgrade broker old"]);
    }
    for (option, value) in
        [("concurrency-per-key", "2"), ("keyless", "parallel"), ("notify-on", "errors"), ("signature-prefix", "svix-")]
    {
        run(&cluster.brokers[0], &format!("set_subscriber q s --{option} {value}")).refused(1, &[option, "upgrade broker old"]);
    }
    let options = Some([("ordering".to_owned(), "key".to_owned())].into());
    let worker = TRegistration { runs_tasks: Some(true), options, ..registration("tasks", "127.0.0.1:1") };
    cluster.brokers[0].gateway().subscribe("q".into(), worker).expect("its defaults need no upgrade");
    assert_eq!(run(&cluster.brokers[0], "definitions q").err, "");
    for line in [LONG_BACKOFF, "add_subscriber q late --retry-min 2h --retry-max 2h"] {
        run(&cluster.brokers[0], line).refused(1, &["a backoff of more than 1h", "upgrade broker old", "runs 0.1.0"]);
    }
}

#[test]
fn a_broker_that_is_down_counts_while_it_has_partitions() {
    let mut cluster = cluster();
    assign_to_old(&cluster);
    run(&cluster.brokers[0], LONG_BACKOFF).refused(1, &["broker old is down", "unknown version"]);
    run(&cluster.brokers[0], "add_subscriber q keyed --ordering key").text();

    join(&cluster, &first_release());
    leave(&cluster);
    cluster.brokers[0].stop();
    cluster.brokers[0].restart();
    let broker = &cluster.brokers[0];
    run(broker, "set_subscriber q s --ordering key").refused(1, &["broker old is down", "first release"]);
    run(broker, "decommission old --yes").text();
    run(broker, "set_subscriber q s --ordering key --retry-max 24h").text();
}

#[test]
fn a_current_broker_that_is_down_blocks_nothing() {
    let mut cluster = Cluster::start(2);
    cluster.brokers[0].create("q", 2);
    run(&cluster.brokers[0], "add_subscriber q s").text();
    wait("the versions are stored", PATIENCE, || cluster.hand.children("/store").len() == 2);
    cluster.brokers.iter_mut().for_each(|broker| _ = broker.stop());
    cluster.brokers[0].restart();
    run(&cluster.brokers[0], LONG_BACKOFF).text();
    assert_eq!(cluster.hand.json("/queues/q/subscribers/s")["options"]["retry-max"], 86_400_000);
}

/// Ten subscribers are paused, and the summary leaves out the eleventh, which is blocked.
fn cut_status(method: &[u8]) -> Option<Vec<u8>> {
    let subscriber = |n: usize| TSubscriptionStatus {
        name: Some(format!("s{n}").into()),
        state: Some(if n < 10 { "paused" } else { "blocked" }.to_owned()),
        lag_messages: Some(1),
        problems: None,
        ..Default::default()
    };
    let name = Some(b"q".to_vec());
    match method {
        b"owner:clusterStatus" => {
            let queue = TQueueSummary { name, unhealthy: Some((0..10).map(subscriber).collect()), ..Default::default() };
            let status = TClusterStatus { queues: Some(vec![queue]), problems: None, ..Default::default() };
            Some(rpc::ClusterStatus::encode_result(Protocol::Binary, &Ok(status)))
        }
        b"owner:queueStatus" => {
            let subscriptions = Some((0..11).map(subscriber).collect());
            let status = TQueueStatus { name, subscriptions, problems: None, ..Default::default() };
            Some(rpc::QueueStatus::encode_result(Protocol::Binary, &Ok(status)))
        }
        _ => None,
    }
}

#[test]
fn paused_subscribers_on_an_older_broker_do_not_hide_a_blocked_one() {
    let cluster = cluster();
    join(&cluster, &older_broker(cut_status));
    let status = hqueue_tests::http::Http::new(&cluster.brokers[0]).get("status");
    let worst = &status["problems"][0];
    assert!(worst["kind"] == "blocked" && worst["subscriber"] == "s10", "{status}");
}
