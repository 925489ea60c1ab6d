//! `definitions` and `apply`.

use std::fs;
use std::process::Command;

use hqueue_protocol::generated::TSubscriberSpec;
use hqueue_protocol::rpc;
use hqueue_tests::Broker;
use hqueue_tests::Done;
use hqueue_tests::http::Http;
use hqueue_tests::security::{Client, Security};
use hqueue_tests::webhook::{Receiver, secret, status};
use serde_json::json;

const FILE: &str = r#"[queues."eu.orders"]
partitions = 2
ttl = "2 days"
max-bytes = "1GiB"
when-full = "drop-oldest"
configuration.hbase.note = "a\u001b\n\"b"

[queues."eu.orders".subscribers.s]
topics = ["payé", [255]]
partitions = [1]
max-attempts = 7
from = "earliest"
paused = true

[queues.off]
disabled = true
subscribers.s = {}
"#;

fn apply(broker: &Broker, file: impl AsRef<[u8]>, flags: &[&str]) -> Done {
    broker.run_with(&[&["apply", "-"], flags].concat(), file.as_ref())
}

fn definitions(broker: &Broker) -> String {
    broker.run(&["definitions"]).text().to_owned()
}

#[test]
fn definitions_move_to_another_broker_however_the_file_is_saved() {
    let (first, second) = (Broker::start(), Broker::start());
    let planned = apply(&first, FILE, &["--dry-run"]);
    assert_eq!(definitions(&first), "[queues]\n");
    assert_eq!(apply(&first, FILE, &[]).text(), planned.text());
    let printed = definitions(&first);
    for line in ["ttl = \"2d\"", "topics = [\"payé\", [255]]", "max-attempts = 7", "paused = true", "disabled = true"] {
        assert!(printed.contains(line), "{line} is not in {printed}");
    }
    apply(&second, &printed, &[]).text();
    assert_eq!(definitions(&second), printed);

    let marked = format!("\u{feff}{}", FILE.replace('\n', " \r\n\r\n"));
    let upper = FILE.replace("max-", "MAX_").replacen("queues", "Queues", 1).replace("drop-oldest", "Drop_Oldest");
    let (utf16, latin1) = (marked.encode_utf16().flat_map(u16::to_be_bytes).collect(), [b"# Zo\xeb\n", FILE.as_bytes()].concat());
    for saved in [latin1, utf16, marked.into(), upper.into(), FILE.replace('\n', "\r").into()] {
        assert_eq!(apply(&second, saved, &[]).text(), "no changes\n");
    }
}

#[test]
fn a_dry_run_lists_what_the_broker_has_beyond_the_file_and_apply_keeps_it() {
    let broker = Broker::start();
    let receiver = Receiver::start(|_, _| status("200 OK"));
    let url = receiver.url();
    let kept = |file: &str| apply(&broker, file, &["--dry-run", "--format", "json"]).json()["kept"].take();
    let hook = format!("[queues.hooks]\nmax-bytes = '1GiB'\nsubscribers.hook.addresses = '{url}'\n");
    let file = format!("{FILE}{hook}");
    apply(&broker, &file, &[]).text();
    assert_eq!(kept(&file), json!([]));
    assert_eq!(kept(&definitions(&broker)), json!([]));

    let http = Http::new(&broker);
    broker.create("by-hand", 1);
    broker.subscribe("hooks", "by-hand", &url, &[]);
    broker.run(&["alter", "hooks", "--compression", "zstd"]).text();
    let secrets = json!({"subscribers": {"hook": {"secrets": [secret(1)], "headers": ["X-Key: hunter2"]}}});
    assert_eq!(http.post("queues/hooks/definition", secrets)["kept"][2], json!({"queue": "hooks", "subscriber": "by-hand"}));
    broker.run(&["set_subscriber", "off", "s", "--max-attempts", "3"]).text();
    let expected = json!([
        {"queue": "hooks", "settings": {"compression": "zstd"}},
        {"queue": "hooks", "subscriber": "hook", "settings": {"headers": "***", "secrets": "***"}},
        {"queue": "hooks", "subscriber": "by-hand"},
        {"queue": "off", "subscriber": "s", "settings": {"max-attempts": 3}},
        {"queue": "by-hand"},
    ]);
    assert_eq!(kept(&file), expected);
    let printed = apply(&broker, &file, &["--dry-run"]);
    for lines in [
        "no changes\nkeep settings of queue hooks",
        "\n  max-attempts = 3\n",
        "keep subscriber hooks/by-hand",
        "keep queue by-hand",
    ] {
        assert!(printed.text().contains(lines), "{lines} is not in {printed}");
    }
    let before = definitions(&broker);
    assert_eq!(apply(&broker, &file, &[]).text(), "no changes\n");
    assert_eq!(definitions(&broker), before);
    let attributes = &kept("[queues.'eu.orders']")[0]["settings"]["configuration"];
    assert!(attributes["hbase.note"].is_string(), "{attributes}");
}

#[test]
fn a_dry_run_in_several_parts_lists_each_subscriber_once_and_notes_those_of_the_dead_letters() {
    let broker = Broker::start();
    let consumer = hqueue_tests::Consumer::answering(|_| hqueue_tests::Answer::Value(-3));
    broker.create("q", 1);
    broker.subscribe("q", "by-hand", &consumer.address(), &[]);
    broker.subscribe("q", "z", &consumer.address(), &[]);
    broker.put("q", 0, &["rejected"]);
    broker.wait_for_no_lag("q", "z");
    broker.run(&["add_subscriber", "q.dlq", "archive"]).text();
    let file: String =
        (0..250).map(|n| format!("[queues.q.subscribers.s{n}]\n")).chain(["[queues.q.subscribers.z]".into()]).collect();
    let kept = apply(&broker, file, &["--dry-run", "--format", "json"]).json()["kept"].take();
    let named = kept.as_array().unwrap().iter().filter_map(|kept| Some([kept["queue"].as_str()?, kept["subscriber"].as_str()?]));
    assert_eq!(named.collect::<Vec<_>>(), [["q", "by-hand"], ["q", "z"]]);
    let exported = apply(&broker, definitions(&broker), &["--dry-run", "--format", "json"]);
    assert_eq!(exported.json(), json!({"changes": [], "dry_run": true, "kept": []}));
    assert!(exported.err.contains("q.dlq has the subscriber archive"), "{exported}");
}

#[test]
fn a_bad_file_changes_nothing_and_names_the_line() {
    let broker = Broker::start();
    apply(&broker, "[queues.q.subscribers.s]", &[]).text();
    let before = definitions(&broker);
    for (table, line, cause) in [
        ("", "partitions = 2", "can only grow"),
        ("", "tll = 5", "the nearest is ttl"),
        ("", "ttl = 7d", "invalid TOML"),
        ("", "dedup-window = 60", "a unit"),
        ("", "configuration.hbase.a = 1", "cannot be changed"),
        ("", "[queues.q.subscriber.t]", "subscribers.NAME"),
        (".subscribers.s", "partitions = [1]", "cannot be changed"),
        (".subscribers.t", "partitions = [4]", "0 to 3"),
        (".subscribers.t", "ordering = 'keys'", "partition, key or none"),
        (".subscribers.t", "addresses = 'nowhere'", "nowhere"),
        (".subscribers.t", "addresses = 'http://me:hunter2@localhost/'", "{ file ="),
        (".subscribers.t", "headers = ['X-Key: hunter2']", "{ file ="),
        (".subscribers.t", "secrets = { env = 'NO_SUCH_SECRET' }", "not set"),
    ] {
        let done = apply(&broker, format!("[queues.a]\n[queues.q{table}]\n{line}\n"), &["--yes"]);
        done.refused(2, &["line 3", cause]);
        assert!(!done.err.contains("hunter2"), "{done}");
    }
    for file in ["[queues.Q]", "[queues.q.subscribers.S]"] {
        assert!(apply(&broker, file, &["--dry-run"]).err.contains("case-sensitive"), "{file}");
    }
    apply(&broker, "# nothing\n", &[]).refused(2, &["is empty"]);
    apply(&broker, b"[queues.q.subscribers.s]\ntopics = '#pay\xe9'", &[]).refused(1, &["line 2", "UTF-8"]);
    assert_eq!(definitions(&broker), before);
}

#[test]
fn losing_messages_needs_confirmation_and_what_is_left_out_stays() {
    let broker = Broker::start();
    apply(&broker, "[queues.other]\n[queues.q]\nttl = '7d'\n[queues.q.subscribers.s]\non-poison = 'block'", &[]).text();
    broker.put("q", 0, &["waits"]);
    let exported = definitions(&broker);
    broker.run(&["pause", "q", "s"]).text();
    let before = definitions(&broker);
    for line in ["ttl = '1h'", "max-bytes = '1GB'", "subscribers.s.topics = 'x'", "subscribers.s.on-poison = 'dead-letter'"] {
        let done = apply(&broker, format!("[queues.a]\n[queues.q]\n{line}"), &[]);
        assert!(done.code == Some(2) && done.err.contains("--yes"), "{done}");
    }
    assert_eq!(apply(&broker, exported, &[]).text(), "no changes\n");
    let result = apply(&broker, "[queues.q]\nttl = 3600\nsubscribers.s.from = 'latest'", &["--yes", "--format", "json"]).json();
    assert_eq!(result["changes"][0]["settings"], json!({"ttl": {"old": "7d", "new": "1h"}}));
    apply(&broker, "queues.q.ttl = '7d'", &[]).text();
    assert_eq!(definitions(&broker), before);
    apply(&broker, "queues.q.subscribers.s.paused = false", &[]).text();
    assert!(broker.run(&["poll", "q", "--name", "s"]).text().contains("waits"));
}

#[test]
fn topics_that_a_consumer_chose_stay_its_choice() {
    let (first, second) = (Broker::start(), Broker::start());
    first.create("q", 1);
    let spec = TSubscriberSpec {
        name: Some("s".into()),
        topics: Some(vec!["a".into()]),
        from_consumer: Some(true),
        start_position: None,
        ..Default::default()
    };
    Client::new(&first, Default::default())
        .call::<rpc::AddSubscriber>(rpc::AddSubscriberArgs { queue_name: "q".into(), spec })
        .unwrap();
    let printed = definitions(&first);
    assert!(printed.contains("from-consumer = true"), "{printed}");
    apply(&second, &printed, &[]).text();
    assert!(apply(&second, "queues.q.subscribers.s.topics = []", &[]).err.contains("consumers have chosen"));
    assert_eq!(definitions(&second), printed);
}

#[test]
fn secrets_come_from_files_and_are_never_printed() {
    let (broker, receiver) = (Broker::start(), Receiver::start(|_, _| status("200 OK")));
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| fs::write(directory.path().join(name), text).unwrap();
    let run = || broker.run(&["apply", directory.path().join("q.toml").to_str().unwrap()]).text().to_owned();
    write("q.toml", "[queues.q.subscribers.s]\naddresses.file = 'url'\nsecrets.file = 'secret'\nheaders.file = 'headers'");
    write("url", &format!("{}?key=hunter2\r\n", receiver.url()));
    write("secret", &secret(1));
    write("headers", "X-Key: hunter2");
    let shown = run() + &definitions(&broker) + &broker.log();
    assert!(!shown.contains("hunter2") && !shown.contains("whsec_"), "{shown}");
    assert_eq!(run(), "no changes\n");
    write("headers", "X-Key: rotated");
    assert_eq!(run(), "change subscriber q/s\n  headers: the secret changes\n");

    assert_eq!(apply(&broker, definitions(&broker), &[]).text(), "no changes\n");
    apply(&broker, definitions(&broker).replace("queues.q", "queues.copy"), &[]).refused(2, &["line", "hidden part"]);
    broker.put("q", 0, &["v"]);
    let request = receiver.wait_for(1).remove(0);
    assert!(
        request.line.contains("hunter2")
            && request.headers["x-key"] == "rotated"
            && request.headers.contains_key("webhook-signature")
    );
}

#[test]
fn grants_are_checked_first_and_changes_are_audited() {
    let security = Security::init();
    security.add("owner", &["admin:q"]);
    let (broker, path) = (security.broker(&[]), security.path("queues.toml"));
    let run = |text: &str| {
        fs::write(&path, text).unwrap();
        security.run(&broker, "owner", &["apply", &path, "--yes"])
    };
    run("[queues.q]\n[queues.z]").refused(1, &["admin:z"]);
    assert!(run("[queues.q.subscribers.s]").text().starts_with("create queue q"));
    run("[queues.q.subscribers.s]\ntopics = 'paid'\nmax-attempts = 3").text();
    hqueue_tests::wait("the audit line", hqueue_tests::PATIENCE, || broker.log().contains("\"topics=[paid],max-attempts=3\""));
}

#[test]
fn definitions_work_over_http() {
    let broker = Broker::start();
    let (http, path) = (Http::new(&broker), "queues/q/definition");
    http.send("POST", path, json!({"subscribers": {"s": {"linger": 5}}})).problem(400, "subscriber s: linger");
    assert_eq!(http.post(path, json!({"subscribers": {"s": {}}}))["changes"][0]["new"], true);
    assert_eq!(http.post(path, http.get(path))["changes"], json!([]));
    http.send("POST", path, json!({"settings": {"ttl": "1h"}})).problem(409, "confirmed");
    http.post(&format!("{path}?confirmed=true"), json!({"settings": {"ttl": "1h"}}));
    assert_eq!(http.get("queues/q")["ttl_seconds"], 3600);
}

#[test]
#[ignore = "slow"]
fn a_thousand_queues_are_applied() {
    let broker = Broker::start();
    let queues = (0..1000).map(|n| format!("[queues.q{n}]\npartitions = 1\n"));
    let file: String = queues.chain((0..120).map(|n| format!("[queues.q0.subscribers.s{n}]\n"))).collect();
    let saved = tempfile::NamedTempFile::new().unwrap();
    fs::write(&saved, file).unwrap();
    // On a loaded machine, this can take longer than `Broker::run` waits.
    let output = Command::new(hqueue_tests::hqueue()).args(broker.words(&["apply"])).arg(saved.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(String::from_utf8_lossy(&output.stdout).matches("create ").count(), 1120);
    let printed = definitions(&broker);
    assert_eq!(printed.matches("[queues.").count(), 1120);
    assert_eq!(apply(&broker, printed, &[]).text(), "no changes\n");
}

#[test]
fn only_a_narrower_filter_needs_confirmation() {
    let broker = Broker::start();
    apply(&broker, "[queues.q]\ncompression = 'zstd'\nsubscribers.s = { topics = 'order.paid', match.region = 'eu' }", &[])
        .text();
    for (line, is_narrower) in [
        ("topic-prefixes = 'order.'", false),
        ("topics = 'refund'", false),
        ("topic-prefixes = 'order.p'", true),
        ("topics = []", true),
        ("match.region = 'us'", true),
        ("match = {}", false),
    ] {
        let done = apply(&broker, format!("[queues.q.subscribers.s]\n{line}"), &[]);
        assert_eq!(done.err.contains("--yes"), is_narrower, "{line}: {done}");
    }
    let printed = definitions(&broker);
    for line in ["compression = \"zstd\"", "topics = [\"refund\"]", "topic-prefixes = [\"order.\"]", "match = {}"] {
        assert!(printed.contains(line), "{line} is not in {printed}");
    }
}

#[test]
fn a_duration_without_a_unit_says_so() {
    let broker = Broker::start();
    let in_file = apply(&broker, "[queues.q.subscribers.s]\ncall-timeout = 30\n", &[]);
    let as_flag = broker.run(&["add_subscriber", "q", "s", "--call-timeout", "30"]);
    for done in [in_file, as_flag] {
        assert!(done.err.contains("a duration with a unit"), "{}", done.err);
    }
}

#[test]
fn the_brief_form_has_only_what_differs_and_makes_the_same_queues() {
    let [broker, copy] = [Broker::start(), Broker::start()];
    apply(&broker, FILE, &[]).text();
    let brief = broker.run(&["definitions", "--brief"]).text().to_owned();
    assert!(brief.contains("max-attempts = 7") && brief.contains("ttl = ") && !brief.contains("call-timeout"), "{brief}");
    apply(&copy, brief, &[]).text();
    assert_eq!(definitions(&copy), definitions(&broker));
    let api = Http::new(&broker);
    assert_eq!(api.get("queues/off/definition?brief=true")["subscribers"], json!({"s": {}}));
    assert_eq!(api.get("queues/eu.orders/subscribers/s")["partitions"], json!([1]));
}

#[test]
fn http_takes_a_definition_that_is_larger_than_other_commands() {
    let broker = Broker::start();
    apply(&broker, FILE, &[]).text();
    let api = Http::new(&broker);
    let mut definition = api.get("queues/off/definition");
    for number in 0..1000 {
        definition["subscribers"][format!("s{number}")] = definition["subscribers"]["s"].clone();
    }
    assert!(definition.to_string().len() > 256 << 10);
    assert_eq!(api.post("queues/off/definition?dry_run=true", definition)["changes"].as_array().unwrap().len(), 1000);
}
