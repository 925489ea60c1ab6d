//! Commands keep waiting messages, or say how many they skip and how to get them back.

use hqueue_protocol::generated::THQueueAdminServiceSyncClient;
use hqueue_protocol::key::partition_of_key;
use hqueue_tests::deferred::{Deferred, run};
use hqueue_tests::http::Http;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, wait};
use serde_json::json;

const SUBSCRIBER: &str = "queues/q/subscribers/s";

#[test]
fn a_replay_and_a_pause_leave_waits_for_resume_to_end() {
    let broker = Broker::start();
    let deferred = Deferred::begin(&broker);
    deferred.check_replay(&broker);
    deferred.check_resume(&broker);
    run(&broker, "add_subscriber q plain").text();
    Http::new(&broker).send("POST", "queues/q/subscribers/plain/resume-key", json!({"key": "k"})).problem(409, "--ordering key");
    run(&broker, "unpause q nobody").refused(1, &["nobody"]);
}

#[test]
fn a_seek_to_a_message_keeps_the_earlier_ones_through_every_interface_unless_it_is_told_not_to() {
    let broker = Broker::start();
    broker.create("q", 1);
    run(&broker, "add_subscriber q s").text();
    let ids: Vec<_> =
        (0..3).map(|_| run(&broker, "put q --topic t v").text().split_whitespace().last().unwrap().to_owned()).collect();
    let lag = || broker.subscription("q", "s").0.lag_messages.unwrap();
    let (http, seek) = (Http::new(&broker), format!("{SUBSCRIBER}/seek"));
    run(&broker, &format!("seek q s {}", ids[2])).text();
    run(&broker, &format!("seek q s {} --keep-waiting", ids[2])).text();
    broker.admin().seek_subscriber("q".into(), "s".into(), ids[2].clone(), Vec::new()).unwrap();
    assert_eq!(http.get(&format!("{seek}?position={}", ids[2]))["skipped"], 0);
    http.post(&seek, json!({"position": ids[2]}));
    assert_eq!(lag(), 3);

    assert!(run(&broker, &format!("seek q s {} --discard-waiting", ids[1])).err.contains("skipped 1 unfinished message"));
    assert_eq!(lag(), 2);
    assert_eq!(http.get(&format!("{seek}?position={}&keep_waiting=false", ids[2]))["skipped"], 1);
    http.post(&seek, json!({"position": ids[2], "keep_waiting": false}));
    assert_eq!(lag(), 1);
    broker.admin().seek_subscriber("q".into(), "s".into(), "latest".to_owned(), Vec::new()).unwrap();
    assert_eq!(lag(), 0);
}

#[test]
fn a_seek_counts_what_it_skips_durably() {
    let mut broker = Broker::start();
    let deferred = Deferred::begin(&broker);
    let warning = run(&broker, "seek q s latest").err;
    wait("it is logged", PATIENCE, || broker.log().contains("the seek skipped 12 unfinished messages"));
    broker.kill();
    broker.restart();
    wait("the count is back", PATIENCE, || Http::new(&broker).get(SUBSCRIBER)["total_skipped"] == 12);
    deferred.recover(&broker, &warning);
    assert_eq!(run(&broker, "seek q s latest").err, "");
}

#[test]
fn a_mistyped_topic_can_be_previewed_and_undone() {
    let broker = Broker::start();
    let deferred = Deferred::begin(&broker);
    for (flags, skipped) in [("--topic tt", 12), ("--match hq-key=held3", 11), ("--topic-prefix t", 0), ("--linger 1ms", 0)] {
        let preview = run(&broker, &format!("set_subscriber q s {flags} --dry-run"));
        assert_eq!(preview.text(), format!("would skip {skipped} unfinished messages\n"));
    }
    run(&broker, "set_subscriber q s --retry-min 2h --dry-run").refused(1, &["retry-max"]);
    deferred.settle(&broker, 17, 12);
    let warning = run(&broker, "set_subscriber q s --topic tt").err;
    wait("they are counted", PATIENCE, || broker.subscription("q", "s").0.total_skipped == Some(12));
    assert_eq!(run(&broker, "set_subscriber q s --topic t").err, "");
    deferred.recover(&broker, &warning);
}

#[test]
fn apply_keeps_waits_and_plans_what_a_filter_skips() {
    let broker = Broker::start();
    let _deferred = Deferred::begin(&broker);
    let apply = |setting: &str, flag| {
        let file = format!("[queues.q.subscribers.s]\n{setting}\n");
        broker.run_with(&["apply", "-", flag], file.as_bytes()).text().to_owned()
    };
    let plan = apply("topics = ['tt']", "--dry-run");
    assert!(plan.contains("skips 12 unfinished messages"), "{plan}");
    apply("paused = true", "--yes");
    apply("paused = false", "--yes");
    assert_eq!(run(&broker, "resume q s").err, "ended 12 waits\n");
}

#[test]
fn alter_counts_the_waiting_keys_that_would_move() {
    let broker = Broker::start();
    let _deferred = Deferred::begin(&broker);
    let keys = (0..12).map(|n| format!("held{n}").into_bytes());
    let moved = keys.filter(|key| partition_of_key(key, 2) != partition_of_key(key, 3)).count();
    let plan = run(&broker, "alter q --partitions 3 --dry-run");
    assert!(plan.text().contains(&format!("the order of {moved} keys")), "{plan}");
}

#[test]
fn http_replies_have_the_counts() {
    let broker = Broker::start();
    let deferred = Deferred::begin(&broker);
    let http = Http::new(&broker);
    let seek = format!("{SUBSCRIBER}/seek");
    assert_eq!(http.send("PATCH", &format!("{SUBSCRIBER}?dry_run=true"), json!({"topics": ["tt"]})).ok()["skipped"], 12);
    assert_eq!(http.get(&format!("{seek}?position=latest&keep_waiting=true"))["skipped"], 0);
    http.send("POST", &seek, json!({"position": "latest", "keep_waiting": true, "backward_only": true})).problem(400, "exclude");
    http.post(&seek, json!({"position": "latest", "keep_waiting": true}));
    http.post(&format!("{SUBSCRIBER}/unpause"), "");
    assert_eq!(http.post(&format!("{SUBSCRIBER}/resume-key"), json!({"key": "held0"})), json!({"waits": 1}));
    deferred.settle(&broker, 18, 11);
    let reply = http.send("POST", &seek, json!({"position": "latest"}));
    assert_eq!(reply.status, 204);
    assert!(reply.head.contains("hq-skipped: 11") && reply.head.contains("--keep-waiting"), "{reply:?}");
    assert!(http.send("POST", &format!("{SUBSCRIBER}/resume"), "").head.contains("hq-waits-ended: 0"));
}

#[test]
fn unpause_ends_each_pause_by_a_webhook() {
    let broker = Broker::start();
    let receiver = Receiver::start(|number, _| status(if number < 2 { "410" } else { "200" }));
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &[]);
    broker.put("q", 0, &["a"]);
    for requests in 1..=2 {
        receiver.wait_for(requests);
        wait("the pause is stored", PATIENCE, || run(&broker, "definitions q").text().contains("paused = true"));
        run(&broker, "unpause q s").text();
    }
    broker.wait_for_no_lag("q", "s");
}
