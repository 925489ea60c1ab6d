//! The console's polls of a large queue compute only the statuses that they show, and agree with the full status.

use hqueue_protocol::generated::{THQueueAdminServiceSyncClient, TSubscriberSpec};
use hqueue_tests::http::{Http, text};
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Cluster, PATIENCE, wait};
use serde_json::{Value, json};

const CUSTOMERS: usize = 210;

/// The name, state and lag of each row.
fn rows(list: &Value) -> Vec<String> {
    let row = |row: &Value| format!("{} {} {}", text(&row["name"]), text(&row["state"]), row["lag_messages"]);
    list.as_array().unwrap().iter().map(row).collect()
}

fn add(http: &Http, name: &str, addresses: &[String], topic: &str) {
    http.post(
        "queues/q/subscribers",
        json!({"name": name, "addresses": addresses, "topics": [topic], "options": {"destinations": "any"}}),
    );
}

/// Adds the subscribers `c0` and so on for the topic `all`, several at a time.
fn add_customers(cluster: &Cluster, addresses: &[String]) {
    const THREADS: usize = 10;
    let broker = &cluster.brokers[0];
    std::thread::scope(|scope| {
        for first in 0..THREADS {
            scope.spawn(move || {
                let mut admin = broker.admin();
                for customer in (first..CUSTOMERS).step_by(THREADS) {
                    let name = format!("c{customer}").into_bytes();
                    let topics = vec![b"all".to_vec()];
                    let spec = TSubscriberSpec::new(name, addresses.to_vec(), topics, Vec::new(), None, None, None, None, None);
                    admin.add_subscriber("q".into(), spec).unwrap();
                }
            });
        }
    });
}

fn put(http: &Http, topic: &str, partition: i16) {
    http.post("queues/q/messages", json!({"partition": partition, "messages": [{"topic": topic, "value": "v"}]}));
}

/// Asserts that a request makes each broker compute this many statuses. It is repeated, because a survey may add to the count.
fn assert_cost(cluster: &Cluster, path: &str, statuses: usize) {
    let computed = || [0, 1].map(|n| cluster.brokers[n].metrics().sum("hqueue_statuses_computed_total", &[]) as usize);
    wait(&format!("{path} computes {statuses} statuses"), PATIENCE, || {
        let expected = computed().map(|before| before + statuses);
        Http::new(&cluster.brokers[0]).get(path);
        computed() == expected
    });
}

#[test]
fn a_poll_costs_what_it_shows_and_commands_show_at_once() {
    let cluster = Cluster::start(2);
    let hook = Receiver::start(|_, _| status("200"));
    let http = Http::new(&cluster.brokers[0]);
    cluster.brokers[0].create("q", 2);
    add_customers(&cluster, &[hook.url()]);
    assert_cost(&cluster, "overview", 0);
    assert_cost(&cluster, "queues/q/lag", 0);
    assert_cost(&cluster, "queues/q/status?limit=5", 5);
    assert_cost(&cluster, "subscribers?limit=5&filter=c77", 1);
    assert_cost(&cluster, "status", CUSTOMERS);

    let assert_first = |row: &str, count: usize| {
        let list = http.get("subscribers?limit=1");
        assert_eq!(rows(&list["subscribers"]), [row]);
        assert_eq!(list["totals"]["subscribers"], count);
    };
    cluster.brokers[0].run(&["pause", "q", "c77"]).text();
    assert_first("c77 paused 0", CUSTOMERS);
    add(&http, "added", &[], "t");
    assert_first("added waiting 0", CUSTOMERS + 1);
    cluster.brokers[0].run(&["delete_subscriber", "q", "added", "--yes"]).text();
    cluster.brokers[0].run(&["resume", "q", "c77"]).text();
    assert_first("c0 active 0", CUSTOMERS);
}

#[test]
#[ignore = "slow"]
fn the_survey_finds_an_idle_subscriber_that_fails_on_another_broker() {
    let cluster = Cluster::start(2);
    let hook = Receiver::start(|_, _| status("503"));
    let http = Http::new(&cluster.brokers[0]);
    cluster.brokers[0].create("q", 2);
    // More subscribers lack an endpoint than a status has room for.
    add_customers(&cluster, &[]);
    add(&http, "down", &[hook.url()], "own");
    assert_eq!(http.get("overview")["problems"], json!([]));
    let remote = cluster.partition_of("q", 1);
    for partition in 0..2 {
        put(&http, "all", partition);
    }
    for _ in 0..3 {
        put(&http, "own", remote);
    }
    let lag = 2 * CUSTOMERS + 3;
    wait("the surveys find the lag and the failure", PATIENCE, || {
        let status = http.get("queues/q/status?limit=2");
        status["totals"]["lag_messages"] == lag && rows(&status["subscriptions"]) == ["down retrying 3", "c0 waiting 2"]
    });
    assert_eq!(http.get("subscribers?limit=2&filter=active")["totals"]["subscribers"], 0);
    assert_eq!(http.get("subscribers?limit=2&filter=Q+waiting")["totals"]["subscribers"], CUSTOMERS);
    assert_eq!(http.get("queues/q/lag")["partitions"][remote as usize]["lag_messages"], CUSTOMERS + 3);
    let overview = http.get("overview");
    assert_eq!(overview["queues"][0]["lag_messages"], lag);
    let short = http.get("queues/q/status?limit=2");
    let full = http.get("queues/q/status");
    for poll in [overview, short] {
        assert_eq!(poll["problems"], full["problems"]);
        assert_eq!(poll["omitted_problems"], CUSTOMERS + 1 - 100);
    }
    assert_cost(&cluster, "overview", 100);
}
