//! Partitions that move in order: brokers that come and are stopped, moves by hand, the balancer's switch. Nothing is pushed twice.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use hqueue_protocol::generated::{THQueueAdminServiceSyncClient, THQueueServiceSyncClient};
use hqueue_tests::cluster::SESSION;
use hqueue_tests::hbase::HBase;
use hqueue_tests::message::to_put;
use hqueue_tests::order::check_order;
use hqueue_tests::rising::Rising;
use hqueue_tests::{Answer, Cluster, Consumer, PATIENCE, scale, wait};

use crate::story::Story;
use crate::support::wait_until_online;

const PARTITIONS: i16 = 6;

fn begin(brokers: usize) -> Story {
    Story::begin(Cluster::in_hbase(brokers, SESSION, HBase::shared().gateway()), PARTITIONS)
}

/// A third broker comes, and gets its share while everything goes on.
#[test]
fn a_broker_that_comes_gets_its_share() {
    let mut story = begin(2);
    story.go_on();
    let before: Vec<_> = (0..PARTITIONS).map(|p| story.cluster.owner("q", p)).collect();
    let began = Instant::now();
    story.cluster.add();
    story.cluster.wait_until_even("q", PARTITIONS, &[0, 1, 2]);
    println!("even {:?} after the third was started", began.elapsed());
    let after: Vec<_> = (0..PARTITIONS).map(|p| story.cluster.owner("q", p)).collect();
    assert_eq!(before.iter().zip(&after).filter(|(a, b)| a != b).count(), 2, "no more move than have to: {before:?} {after:?}");
    story.go_on();
    assert_eq!(story.end("one comes").pushed_twice, 0, "an orderly hand-over pushes nothing twice");
}

/// Each of three brokers is stopped in order and started again, under load.
#[test]
fn brokers_are_stopped_in_order() {
    let rounds = scale();
    let mut story = begin(3);
    let checkpoints = Rising::watch(&story.cluster.hand, "q", PARTITIONS, "s");
    for _ in 0..rounds {
        for n in 0..3 {
            story.go_on();
            let others: Vec<usize> = (0..3).filter(|other| *other != n).collect();
            let began = Instant::now();
            let stop = story.cluster.brokers[n].stop();
            story.cluster.wait_until_even("q", PARTITIONS, &others);
            let moved = began.elapsed();
            story.go_on();
            story.cluster.brokers[n].restart();
            story.cluster.wait_until_even("q", PARTITIONS, &[0, 1, 2]);
            println!(
                "broker {n}: stopped in {stop:?}, all at the others after {moved:?}, even again {:?} after",
                began.elapsed()
            );
        }
    }
    story.go_on();
    println!("{} checkpoints, none below the one before", checkpoints.finish());
    assert_eq!(story.end("stopped in order").pushed_twice, 0, "an orderly stop writes how far it came");
}

/// A call that takes long holds up no hand-over, and its result reaches the next owner.
#[test]
fn a_slow_call_holds_up_no_partition() {
    // The call ends with `answer_all`.
    let slow = 2 * PATIENCE;
    let mut cluster = Cluster::in_hbase(2, SESSION, HBase::shared().gateway());
    cluster.brokers[0].create("q", 4);
    cluster.wait_until_even("q", 4, &[0, 1]);
    let consumer =
        Consumer::answering(move |messages| if messages[0].text() == "slow" { Answer::Slow(slow, 0) } else { Answer::Value(0) });
    // A connection for each partition, so that calls do not wait for each other.
    let address = serde_json::json!({"address": consumer.address(), "connections": 4}).to_string();
    cluster.register("q", 4, "s", &address);
    let had: Vec<i16> = (0..4).filter(|p| cluster.owner("q", *p) == Some(0)).collect();
    cluster.brokers[0].put("q", had[1], &["first"]);
    wait("it is served", PATIENCE, || consumer.has("first"));
    cluster.brokers[0].put("q", had[0], &["slow"]);
    wait("it is under way", PATIENCE, || consumer.calls().iter().any(|c| c.messages[0].text() == "slow"));
    let began = Instant::now();
    cluster.brokers[0].terminate();
    wait("the other partition goes on", PATIENCE, || cluster.owner("q", had[1]) == Some(1));
    println!("handed over after {:?}", began.elapsed());
    wait("so does the slow one", PATIENCE, || cluster.owner("q", had[0]) == Some(1));
    consumer.answer_all();
    cluster.brokers[1].put("q", had[1], &["second"]);
    wait("and is pushed", PATIENCE, || consumer.has("second"));
    assert_eq!(cluster.brokers[0].ended(PATIENCE).code(), Some(0));
    cluster.brokers[1].wait_for_no_lag("q", "s");
    assert_eq!(check_order(&consumer.accepted()), 0, "and is not called twice");
}

/// Moves by hand under load; with the balancer off nothing else moves, and it evens out when it is on.
#[test]
fn moved_by_hand() {
    let mut story = begin(2);
    story.go_on();
    let cluster = &story.cluster;
    let [from, to] = [cluster.owner("q", 0).unwrap(), 1 - cluster.owner("q", 0).unwrap()];
    let name = cluster.name(to);
    let began = Instant::now();
    cluster.brokers[from].run(&["move", "q", "0", &name]).text();
    assert_eq!(cluster.owner("q", 0), Some(to));
    println!("moved in {:?}", began.elapsed());
    let address = cluster.brokers[from].address();
    cluster.brokers[to].run(&["move", "q", "0", &address]).text();
    assert_eq!(cluster.owner("q", 0), Some(from), "by its address, and back");
    story.go_on();
    cluster.brokers[0].run(&["move", "q", "0", "nobody"]).refused(1, &["nobody", &name]);
    cluster.brokers[0].run(&["move", "q", "6", &name]).refused(1, &["no partition 6"]);
    assert_eq!(cluster.brokers[0].run(&["balancer", "status"]).text(), "on\n");
    cluster.brokers[0].run(&["balancer", "off"]).text();
    assert_eq!(cluster.brokers[1].run(&["balancer", "status"]).text(), "off\n");
    story.cluster.add();
    let cluster = &story.cluster;
    let third = cluster.name(2);
    cluster.brokers[1].run(&["move", "q", "1", &third]).text();
    assert_eq!((0..PARTITIONS).filter(|p| cluster.owner("q", *p) == Some(2)).count(), 1, "nothing moves by itself");
    story.go_on();
    cluster.brokers[2].run(&["balancer", "on"]).text();
    cluster.wait_until_even("q", PARTITIONS, &[0, 1, 2]);
    story.go_on();
    assert_eq!(story.end("moved by hand").pushed_twice, 0);
}

/// Many queues go to a broker that comes, all at once.
#[test]
fn many_queues_are_spread_at_once() {
    let queues = 12;
    let mut cluster = Cluster::in_hbase(1, SESSION, HBase::shared().gateway());
    for n in 0..queues {
        cluster.brokers[0].create(&format!("q{n}"), 2);
    }
    let began = Instant::now();
    cluster.add();
    wait("each has half of each queue", PATIENCE, || {
        (0..queues).all(|n| {
            (0..2).filter_map(|p| cluster.owner(&format!("q{n}"), p)).collect::<std::collections::BTreeSet<_>>().len() == 2
        })
    });
    println!("{queues} queues are spread {:?} after the second broker was started", began.elapsed());
    for n in 0..queues {
        for p in 0..2 {
            cluster.brokers[n % 2].put(&format!("q{n}"), p, &["x"]);
        }
    }
}

/// No put fails at any stage of a handover, through the old owner, the new one or a third broker.
#[test]
fn puts_wait_for_a_graceful_handover() {
    let cluster = Cluster::in_hbase(3, SESSION, HBase::shared().gateway());
    cluster.brokers[0].create("q", 3);
    cluster.wait_until_even("q", 3, &[0, 1, 2]);
    let partition = cluster.partition_of("q", 0);
    let slow = || Answer::Slow(Duration::from_secs(4), 0);
    let consumer = Consumer::answering(move |messages| if messages[0].text() == "slow" { slow() } else { Answer::Value(0) });
    cluster.brokers[0].subscribe("q", "s", &consumer.address(), &[]);
    cluster.brokers[0].put("q", partition, &["slow"]);
    wait("the call is in flight", PATIENCE, || consumer.call_count() > 0);
    let acknowledged: usize = std::thread::scope(|scope| {
        let producers = [0, 1, 2].map(|n| {
            let cluster = &cluster;
            scope.spawn(move || {
                let (mut gateway, mut puts) = (cluster.brokers[n].gateway(), 0);
                wait("the partition has moved", PATIENCE, || {
                    gateway.put_message_with_pid("q".into(), partition, to_put("t", "v")).unwrap();
                    puts += 1;
                    cluster.owner("q", partition) == Some(1)
                });
                puts
            })
        });
        cluster.brokers[2].run(&["move", "q", &partition.to_string(), &cluster.name(1)]).text();
        producers.into_iter().map(|producer| producer.join().unwrap()).sum()
    });
    wait_until_online(&cluster.brokers[1]);
    assert_eq!(cluster.brokers[1].scan("q", partition).len(), 1 + acknowledged);
}

/// The call outlasts the 8 s that a stopping broker would give it. A move that is taken back lets delivery go on.
#[test]
fn neither_a_move_nor_puts_wait_for_a_slow_call() {
    let cluster = Cluster::in_hbase(3, SESSION, HBase::shared().gateway());
    cluster.brokers[0].create("q", 3);
    cluster.wait_until_even("q", 3, &[0, 1, 2]);
    let partition = cluster.partition_of("q", 0);
    let ((started, has_started), (finish, may_finish)) = (mpsc::channel(), mpsc::channel());
    let consumer = Consumer::answering(move |messages| {
        if messages.iter().any(|message| message.text() == "slow") {
            started.send(()).unwrap();
            may_finish.recv_timeout(PATIENCE * 3).unwrap_or_default();
        }
        Answer::Value(0)
    });
    cluster.brokers[0].subscribe("q", "s", &consumer.address(), &[("call-timeout", "5m")]);
    let assign = |broker| {
        let (mut admin, name) = (cluster.brokers[2].admin(), cluster.name(broker));
        // It returns only when the move is complete.
        std::thread::spawn(move || admin.move_partition("q".into(), partition, name));
        wait("it is assigned", PATIENCE, || cluster.assigned("q")[usize::try_from(partition).unwrap()] == broker);
    };
    let mut values = Vec::new();
    let mut put = |broker: usize, value: &str| {
        cluster.brokers[broker].put("q", partition, &[value]);
        values.push(value.to_owned());
    };
    for (owner, duration) in [(0, Duration::from_secs(1)), (1, Duration::from_secs(9))] {
        put(0, "slow");
        has_started.recv_timeout(PATIENCE).unwrap();
        assign(1);
        let began = Instant::now();
        wait("the call has been slow", PATIENCE * 2, || {
            (0..3).for_each(|broker| put(broker, "meanwhile"));
            began.elapsed() > duration
        });
        wait("it has moved during the call", PATIENCE, || cluster.owner("q", partition) == Some(1));
        assign(owner);
        finish.send(()).unwrap();
        wait("the partition is where it belongs", PATIENCE, || cluster.owner("q", partition) == Some(owner));
    }
    wait("all are delivered", PATIENCE, || consumer.count() >= values.len());
    assert_eq!(consumer.values(), values);
}
