//! Queues, partitions and subscribers count toward the memory limit.

use hqueue_tests::gateway::put_for_ids;
use hqueue_tests::message::to_put;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, Consumer, PATIENCE, free_port, wait};

fn flags(limit: &str) -> [&str; 4] {
    ["--memory-limit", limit, "--durability", "async"]
}

fn used(broker: &Broker) -> f64 {
    broker.metrics().sum("hqueue_memory_used_bytes", &["pool=\"footprint\""])
}

fn assert_refused(broker: &Broker, command: &[&str]) {
    broker.run(command).refused(1, &["no memory for", "--memory-limit"]);
}

#[test]
fn what_would_not_fit_is_refused_and_leaves_nothing_behind() {
    let (broker, consumer) = (Broker::with_flags(&flags("64MiB")), Consumer::start());
    assert_refused(&broker, &["create", "q", "--partitions", "32767", "--ttl", "1h"]);
    broker.create("q", 2);
    let of_queue = used(&broker);
    broker.subscribe("q", "s", &consumer.address(), &[]);
    wait("the subscriber is counted", PATIENCE, || used(&broker) > of_queue);
    // The partitions alone would fit.
    assert_refused(&broker, &["alter", "q", "--partitions", "4000", "--yes"]);
    assert_eq!(broker.status("q").partitions.unwrap().len(), 2);
    assert_eq!(broker.metrics().sum("hqueue_limit_rejections_total", &["limit=\"footprint\""]), 2.0);

    broker.run(&["delete_subscriber", "q", "s", "--yes"]).text();
    wait("the subscriber's memory is returned", PATIENCE, || used(&broker) == of_queue);
    broker.run(&["disable", "q"]).text();
    broker.run(&["drop", "q", "--yes"]).text();
    wait("the queue's memory is returned", PATIENCE, || used(&broker) == 0.0);
}

#[test]
#[ignore = "slow"]
fn what_is_stored_is_served_beyond_a_lowered_limit() {
    let (mut broker, consumer) = (Broker::with_flags(&flags("1GiB")), Consumer::start());
    broker.create("wide", 8000);
    broker.create("q", 1);
    broker.subscribe("q", "s", &consumer.address(), &[]);
    broker.stop();
    broker.set_flags(flags("64MiB").map(str::to_owned).to_vec());
    broker.restart();
    wait("everything is open", 4 * PATIENCE, || used(&broker) > f64::from(23 << 20));
    broker.put("wide", 7999, &["stored"]);
    broker.put("q", 0, &["delivered"]);
    wait("the subscriber is served", PATIENCE, || consumer.has("delivered"));
    assert_refused(&broker, &["create", "other", "--partitions", "1", "--ttl", "1h"]);
    assert_refused(&broker, &["add_subscriber", "q", "other"]);
    assert_refused(&broker, &["subscribe", "q", "--name", "other"]);
    broker.run(&["alter", "q", "--ttl", "2d", "--yes"]).text();
    broker.run(&["set_subscriber", "q", "s", "--batch-messages", "5"]).text();
}

#[test]
fn the_cache_gives_its_memory_to_queues_and_gets_it_back() {
    let broker = Broker::with_flags(&flags("64MiB"));
    let cached = || broker.metrics().sum("hqueue_tail_cache_bytes", &[]) / f64::from(1 << 20);
    let fill =
        || (0..4).for_each(|_| _ = put_for_ids(&mut broker.gateway(), "q", 0, vec![to_put("t", vec![7; 1_500_000])]).unwrap());
    broker.create("q", 1);
    fill();
    assert!(cached() > 5.0);
    broker.create("wide", 5000);
    wait("the cache shrinks without a put", PATIENCE, || cached() < 3.0);
    broker.run(&["disable", "wide"]).text();
    broker.run(&["drop", "wide", "--yes"]).text();
    wait("the cache grows again", PATIENCE, || {
        fill();
        cached() > 5.0
    });
}

#[test]
fn endpoints_that_are_down_leave_a_healthy_one_its_connection() {
    let (broker, hook) = (Broker::with_flags(&flags("64MiB")), Receiver::start(|_, _| status("200")));
    let nobody = format!("http://127.0.0.1:{}/", free_port());
    broker.create("down", 1);
    broker.create("q", 1);
    (0..140).for_each(|n| broker.subscribe("down", &format!("s{n}"), &nobody, &[]));
    broker.subscribe("q", "s", &hook.url(), &[]);
    broker.put("down", 0, &["v"]);
    let subscriptions = |queue| broker.status(queue).subscriptions.unwrap();
    wait("they are down", PATIENCE, || subscriptions("down").iter().all(|s| s.last_error.is_some()));
    wait("the connection stays open between puts", PATIENCE, || {
        broker.put("q", 0, &["v"]);
        broker.wait_for_no_lag("q", "s");
        subscriptions("q")[0].connections == Some(1)
    });
}

#[test]
#[ignore = "slow"]
fn idle_connections_stay_within_their_share() {
    let (broker, hook) = (Broker::with_flags(&flags("64MiB")), Receiver::start(|_, _| status("200")));
    broker.create("q", 1);
    (0..140).for_each(|n| broker.subscribe("q", &format!("s{n}"), &hook.url(), &[("connections", "1")]));
    for round in 1..=2 {
        broker.put("q", 0, &["v"]);
        wait("every webhook has it", PATIENCE, || hook.requests().len() >= round * 140);
    }
    // 4 MiB at 32 KiB each.
    let open = || broker.status("q").subscriptions.unwrap().iter().filter_map(|s| s.connections).map(i64::from).sum::<i64>();
    wait("the others are closed", PATIENCE, || open() <= 128);
    wait("unused ones leave half to others", 4 * PATIENCE, || open() <= 64);
}
