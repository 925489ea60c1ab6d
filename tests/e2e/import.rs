//! `hqueue import`

use std::io::Write;
use std::process::{Command, Stdio};

use hqueue_tests::{Broker, Message, PATIENCE, hqueue, wait};
use serde_json::json;

fn line(partition: i16, value: &str) -> String {
    format!("{}\n", json!({"partition": partition, "topic": "t", "value": value}))
}

#[test]
fn a_scan_is_imported_unchanged_except_for_its_ids() {
    let broker = Broker::start();
    broker.create("q", 2);
    broker.create("copy", 2);
    broker
        .run_with(&["put", "q", "--topic", "b", "--key", "k", "--header", "a=1", "--whole", "-"], &Vec::from_iter(0..=255))
        .text();
    broker.put("q", 0, &["Zoë\r\n", ""]);
    broker.put("q", 1, &(0..3000).map(|n| format!("{n:01000}")).collect::<Vec<_>>());
    let scan = |queue| broker.run(&["scan", queue, "--format", "json"]);
    let imported = broker.run_with(&["import", "copy", "-", "--format", "json"], scan("q").text().as_bytes());
    assert_eq!(imported.json(), json!({"stored": 3003}));
    let [mut original, mut copy] = ["q", "copy"].map(|queue| scan(queue).json_lines());
    for message in original.iter_mut().chain(&mut copy) {
        assert!(message["id"].take().is_string() && message["job_id"].take().is_string());
    }
    assert!(original == copy);
}

#[test]
fn an_import_stops_exactly_at_a_bad_line_and_resumes() {
    let broker = Broker::with_flags(&["--max-message-bytes", "10"]);
    let cases = [
        ("{\"topic\":\"t\",\"val\n".to_owned(), "column"),
        ("0\t5:6\tt\ttext\n".to_owned(), "scan --format json"),
        (line(1, "v"), "no partition 1"),
        (line(0, "more than ten bytes"), "max_message_bytes"),
    ];
    for (n, (bad, reason)) in cases.into_iter().enumerate() {
        let queue = &format!("q{n}");
        broker.create(queue, 1);
        let input = [line(0, "a"), "\n".to_owned(), line(0, "b"), line(0, "c"), bad, line(0, "d")].concat();
        broker.run_with(&["import", queue, "-"], input.as_bytes()).refused(1, &["line 5:", reason, "3 messages stored"]);
        broker.run_with(&["import", queue, "-", "--from-line", "6"], input.as_bytes()).text();
        assert_eq!(broker.scan(queue, 0).iter().map(Message::text).collect::<Vec<_>>(), ["a", "b", "c", "d"]);
    }
}

#[test]
fn a_file_saved_by_powershell_is_read_and_keys_choose_missing_partitions() {
    let broker = Broker::start();
    broker.create("q", 32);
    let text = format!("\u{feff}{}\r\n\r\n", json!({"topic": "t", "value": "Zoë", "headers": {"hq-key": "customer-42"}}));
    broker.run_with(&["import", "q", "-"], &text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).text();
    assert_eq!(broker.scan("q", 30)[0].text(), "Zoë");
}

#[test]
fn positions_need_paused_subscribers_and_the_former_ids() {
    let broker = Broker::start();
    broker.create("q", 1);
    let positions = tempfile::NamedTempFile::new().unwrap();
    let import =
        |input: &str| broker.run_with(&["import", "q", "-", "--positions", positions.path().to_str().unwrap()], input.as_bytes());
    import("").refused(1, &["expected the output of list_subscribers"]);
    let listing = json!({"subscribers": [{"name": "s", "checkpoints": [{"partition": 0, "id": "5:1"}]}]});
    std::fs::write(positions.path(), listing.to_string()).unwrap();
    let scanned =
        ["5:0", "5:1", "6:0"].map(|id| format!("{}\n", json!({"partition": 0, "id": id, "topic": "t", "value": id}))).concat();
    import(&scanned).refused(1, &["and pause them: s"]);
    broker.run(&["add_subscriber", "q", "s"]).text();
    import(&scanned).refused(1, &["and pause them: s"]);
    broker.run(&["pause", "q", "s"]).text();
    import(&(scanned.clone() + &line(0, "no id")))
        .refused(1, &["line 4: --positions needs", "3 messages stored", "truncate_queue"]);
    broker.run(&["truncate_queue", "q", "--yes"]).text();
    let imported = import(&scanned);
    imported.text();
    assert!(imported.err.contains("delivered again") && imported.err.contains("hqueue migrate"), "{imported}");
    broker.run(&["resume", "q", "s"]).text();
    let polled = broker.run(&["poll", "q", "--name", "s", "--format", "json"]).json_lines();
    assert_eq!(polled.iter().map(|message| &message["value"]).collect::<Vec<_>>(), ["6:0"]);
}

#[test]
fn positions_skip_no_message_that_was_put_before_or_during_the_import() {
    let broker = Broker::start();
    broker.create("q", 1);
    broker.run(&["put", "q", "--topic", "other", "before"]).text();
    let subscribers: [(&str, &[&str], &[&str]); 3] = [
        ("all", &["--from", "earliest"], &["before", "5:0", "during", "5:1", "6:0"]),
        ("late", &["--from", "latest"], &["during", "5:1", "6:0"]),
        ("filtered", &["--from", "earliest", "--topic", "t"], &["6:0"]),
    ];
    let listing = subscribers.map(|(name, flags, _)| {
        broker.run(&[&["add_subscriber", "q", name], flags].concat()).text();
        broker.run(&["pause", "q", name]).text();
        json!({"name": name, "checkpoints": [{"partition": 0, "id": "5:1"}]})
    });
    let positions = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(positions.path(), json!({"subscribers": listing}).to_string()).unwrap();
    let words = broker.words(&["import", "q", "-", "--positions", positions.path().to_str().unwrap()]);
    let mut import = Command::new(hqueue()).args(words).stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut feed =
        |id| writeln!(import.stdin.as_mut().unwrap(), "{}", json!({"partition": 0, "id": id, "topic": "t", "value": id}));
    feed("5:0").unwrap();
    wait("the first line is stored", PATIENCE, || broker.scan("q", 0).len() == 2);
    broker.run(&["put", "q", "--topic", "other", "during"]).text();
    feed("5:1").and_then(|()| feed("6:0")).unwrap();
    let done = import.wait_with_output().unwrap();
    let warnings = String::from_utf8(done.stderr).unwrap();
    assert!(done.status.success(), "{warnings}");
    for (name, _, expected) in subscribers {
        assert_eq!(warnings.contains(&format!("subscriber {name} continues")), name != "filtered", "{warnings}");
        broker.run(&["resume", "q", name]).text();
        let polled = broker.run(&["poll", "q", "--name", name, "--format", "json"]).json_lines();
        assert_eq!(polled.iter().map(|message| message["value"].as_str().unwrap()).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn lines_that_each_fit_the_size_limit_are_not_rejected_together() {
    let broker = Broker::start();
    broker.run(&["create", "q", "--partitions", "1", "--max-bytes", "100KB", "--when-full", "drop_oldest"]).text();
    let input = line(0, &"x".repeat(1000)).repeat(500) + &line(0, "last");
    broker.run_with(&["import", "q", "-"], input.as_bytes()).text();
    assert_eq!(broker.scan("q", 0).last().unwrap().text(), "last");
}
