//! The cost of an operation follows what it is about, and not what else is stored.

use std::collections::HashSet;

use futures_util::{StreamExt, stream};
use hqueue_protocol::client::{ClientOptions, RpcClient};
use hqueue_protocol::generated::TPublishRequest;
use hqueue_protocol::rpc::{Publish, PublishArgs};
use hqueue_tests::delayed::{HOUR_MS, now_ms};
use hqueue_tests::letters::{letters, place};
use hqueue_tests::message::to_put;
use hqueue_tests::{Answer, Broker, Consumer, Message, PATIENCE, wait};

const MB: u64 = 1_000_000;
const REJECT_ALL: [(&str, &str); 3] = [("ordering", "none"), ("batch-messages", "1"), ("max-dead-in-a-row", "10000")];

fn bytes_read(broker: &Broker, action: impl FnOnce()) -> u64 {
    let before = broker.figures().read_bytes;
    action();
    broker.figures().read_bytes - before
}

/// Empties the caches.
fn restart(broker: &mut Broker) {
    broker.stop();
    broker.restart();
}

/// A thread that waits for work is asleep, and unlike one that waits for a lock, it stays so.
fn is_merging(broker: &Broker) -> bool {
    let activity = || {
        let threads = std::fs::read_dir(format!("/proc/{}/task", broker.pid())).unwrap().flatten();
        let statuses = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("status")).ok());
        let text: String = statuses.filter(|status| status.contains("hqueue-merge")).collect();
        text.lines().filter(|line| line.starts_with("State:") || line.contains("ctxt")).map(str::to_owned).collect::<Vec<_>>()
    };
    let before = activity();
    std::thread::sleep(std::time::Duration::from_millis(100));
    before != activity() || before.iter().any(|line| line.starts_with("State:") && !line.contains("(sleeping)"))
}

fn stored_letters(broker: &Broker) -> i64 {
    broker.status("q").dead_letters.unwrap_or_default().values().sum()
}

/// Stores delayed puts, each given as its partition and due time.
fn put_delayed(broker: &Broker, queue: &str, size: usize, puts: impl Iterator<Item = (i16, i64)>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let client = &RpcClient::new(ClientOptions::new(vec![broker.address()]));
        let put = |(partition, due_ms)| async move {
            let request = TPublishRequest {
                messages: Some(vec![to_put("t", vec![7; size])]),
                partition_i_d: Some(partition),
                deliver_at_ms: Some(due_ms),
                ..TPublishRequest::default()
            };
            client.call::<Publish>(&PublishArgs { queue_name: queue.into(), request }).await.unwrap();
        };
        stream::iter(puts).for_each_concurrent((4_000_000 / size).min(200), put).await;
    });
}

#[test]
fn failing_messages_do_not_read_their_put_again_and_again() {
    for (failure, delivered) in [(-3, 1900), (-1, 2000)] {
        let mut broker = Broker::with_flags(&["--durability", "async"]);
        broker.create("q", 1);
        for put in 0..2 {
            broker.put("q", 0, &(0..1000).map(|n| format!("{:01000}", put * 1000 + n)).collect::<Vec<_>>());
        }
        restart(&mut broker);
        let mut failed = HashSet::new();
        let consumer = Consumer::answering(move |messages: &[Message]| {
            match messages.iter().position(|m| m.text().parse::<u32>().unwrap() % 20 == 0 && !failed.contains(&m.id)) {
                Some(0) => {
                    failed.insert(messages[0].id);
                    Answer::Value(failure)
                }
                first => Answer::Value(first.unwrap_or(0).try_into().unwrap()),
            }
        });
        let read = bytes_read(&broker, || {
            broker.subscribe("q", "s", &consumer.address(), &[("retry-min", "10ms"), ("batch-messages", "100")]);
            wait("the backlog is delivered", PATIENCE, || consumer.count() >= delivered);
        });
        assert!(read < 5 * 2 * MB, "{read} bytes with result {failure}");
    }
}

#[test]
fn dead_letters_share_syncs() {
    let broker = Broker::start();
    broker.create("q", 16);
    (0..16).for_each(|partition| drop(broker.put("q", partition, &["bad"; 40])));
    let consumer = Consumer::answering(|_| Answer::Value(-3));
    let syncs = || broker.metrics().sum("hqueue_syncs_total", &[]);
    let before = syncs();
    broker.subscribe("q", "s", &consumer.address(), &REJECT_ALL);
    wait("all are dead-lettered", PATIENCE, || stored_letters(&broker) == 640);
    let made = syncs() - before;
    assert!(made < 640.0, "{made} syncs");
    assert_eq!(letters(&broker, "q", "s").iter().map(place).collect::<HashSet<_>>().len(), 640);
}

#[test]
fn named_dead_letters_are_found_without_reading_the_others() {
    let mut broker = Broker::with_flags(&["--durability", "async"]);
    broker.create("q", 1);
    let ids = [0; 2].map(|_| broker.put("q", 0, &vec!["x".repeat(100_000); 50])).concat();
    let consumer = Consumer::answering(|_| Answer::Value(-3));
    broker.subscribe("q", "s", &consumer.address(), &REJECT_ALL);
    wait("all are dead-lettered", PATIENCE, || stored_letters(&broker) == 100);
    broker.wait_for_no_lag("q", "s");
    consumer.answer_all();
    // The read cache holds less than half of the letters.
    broker.set_flags(["--memory-limit", "64MiB"].map(String::from).to_vec());
    restart(&mut broker);
    wait("the subscriber is active", PATIENCE, || {
        stored_letters(&broker) == 100 && broker.subscription("q", "s").state() == "active"
    });
    for (action, named) in [("redrive", [ids[0], ids[60]]), ("drop", [ids[1], ids[99]])] {
        let [first, second] = named.map(|id| id.to_string());
        let read = bytes_read(&broker, || _ = broker.run(&["dlq", action, "q", "s", &first, &second, "--yes"]).text());
        assert!(read < 5 * MB, "{action} read {read} of 10 MB");
    }
    assert_eq!(consumer.accepted().iter().map(|m| m.id).collect::<HashSet<_>>(), HashSet::from([ids[0], ids[60]]));
    assert_eq!(stored_letters(&broker), 96);
}

#[test]
fn a_list_of_delayed_puts_reads_less_than_their_size() {
    const PUTS: i32 = 12_000;
    let broker = Broker::with_flags(&["--durability", "async"]);
    broker.create("q", 64);
    // Half of them are due at the same time, and so are listed partition by partition.
    let due_ms = now_ms() + HOUR_MS;
    put_delayed(&broker, "q", 500, (0..PUTS).map(|n| ((n % 64) as i16, due_ms + i64::from(n.min(PUTS / 2)))));
    wait("merges have stopped reading", PATIENCE, || !is_merging(&broker));
    let mut lines = Vec::new();
    let read = bytes_read(&broker, || lines.extend(broker.run(&["delayed", "list", "q"]).text().lines().map(str::to_owned)));
    assert_eq!(lines.len(), PUTS as usize);
    assert!(lines.is_sorted_by(|a, b| a < b));
    assert!(read < 6 * MB, "{read} bytes");
}

#[test]
fn delayed_puts_stay_within_the_memory_limit() {
    let mut broker = Broker::with_flags(&["--memory-limit", "128MiB", "--durability", "async"]);
    for queue in (0..60).map(|n| format!("pending{n}")) {
        broker.create(&queue, 1);
        put_delayed(&broker, &queue, 1_800_000, [(0, now_ms() + HOUR_MS)].into_iter());
    }
    let due_ms = now_ms() + 5000;
    broker.create("q", 24);
    put_delayed(&broker, "q", 4_000_000, (0..24).map(|partition| (partition, due_ms)));
    let peak_mib = |broker: &Broker| (broker.figures().peak_rss_bytes >> 20) - crate::memory_limit::debug_code_mib(broker);
    let mut peak = peak_mib(&broker);
    restart(&mut broker);
    hqueue_tests::delayed::wait_for_pending(&broker, 0);
    peak = peak.max(peak_mib(&broker));
    assert!(peak < 128, "{peak} MiB");
    assert_eq!(broker.status("pending59").delayed_messages, Some(1));
}
