//! Checks of the commands that select jobs by topic and key, for one broker or a cluster. Each creates the queue `q`.

#![expect(clippy::missing_panics_doc, reason = "these are assertions")]

use serde_json::{Value, json};

use crate::deferred::run;
use crate::http::{Http, text};
use crate::letters::letters;
use crate::{Broker, PATIENCE, wait};

const PARTITIONS: usize = 2;

fn message(topic: &str, key: &str) -> Value {
    json!({"topic": topic, "value": format!("{topic}/{key}"), "headers": {"hq-key": key}})
}

/// Counts, lists and skips the jobs of the subscriber `s`, which has no consumer. Only the four `reset/ann` are left.
pub fn check_backlog(broker: &Broker, ordering: &str) {
    let http = Http::new(broker);
    run(broker, &format!("create q --ttl 1d --partitions {PARTITIONS}")).text();
    run(broker, &format!("add_subscriber q s --ordering {ordering}")).text();
    for n in 0..4 {
        let messages = [message("news", "ann"), message("news", "bob"), message("reset", "ann"), message("reset", "eve")];
        http.post("queues/q/messages", json!({"partition": n % PARTITIONS, "messages": messages}));
    }
    let list = |query: &str| http.get(&format!("queues/q/subscribers/s/jobs?{query}"));
    wait("every partition is counted", PATIENCE, || list("topic=news")["matching_exact"] == true);
    for (query, count) in [("topic=news", 8), ("key=ann", 8), ("task=news&key=bob", 4), ("topic=news&key=eve", 0)] {
        let jobs = list(&format!("{query}&limit=4"));
        assert_eq!(jobs["matching"], count, "{query}");
        assert_eq!(jobs["queued"].as_array().unwrap().len(), count.min(4), "{query}");
        assert_eq!(jobs["more_queued"], count > 4, "{query}");
    }
    let table = run(broker, "jobs q s --task news --key bob");
    assert_eq!(table.text().lines().filter(|line| line.starts_with("queued") && line.contains("news/bob")).count(), 4);
    assert_eq!(table.err, "4 unfinished messages of topic news and key bob\n");

    run(broker, "skip q s --task news").refused(2, &["8 messages of topic news", "--yes"]);
    let skip = |query: &str, selector: Value| http.post(&format!("queues/q/subscribers/s/skip-jobs{query}"), selector);
    assert_eq!(skip("?dry_run=true", json!({"task": "news"}))["messages"], 8);
    assert!(letters(broker, "q", "s").is_empty());

    assert_eq!(skip("", json!({"topic": "news", "key": "ann"}))["messages"], 4);
    wait("only the other key is left", PATIENCE, || list("topic=news")["matching"] == 4);
    for flags in ["--topic news", "--key eve"] {
        assert_eq!(run(broker, &format!("skip q s {flags} --yes --format json")).json()["messages"], 4, "{flags}");
    }
    wait("the letters are stored", PATIENCE, || letters(broker, "q", "s").len() == 12);
    assert_eq!(run(broker, "dlq list q s --task news --key ann").text().lines().count(), 4);
    assert_eq!(list("topic=reset&key=ann")["matching"], 4);
}

/// Lists and cancels delayed jobs. There are enough for several rounds of the search in each partition.
pub fn check_delayed(broker: &Broker) {
    let http = Http::new(broker);
    run(broker, &format!("create q --ttl 1d --partitions {PARTITIONS}")).text();
    let put = |n: usize| {
        let job = message(if n.is_multiple_of(3) { "news" } else { "reset" }, &format!("k{}", n % 5));
        json!({"partition": n % PARTITIONS, "delay": format!("{}s", 3600 + n), "messages": [job]})
    };
    assert_eq!(http.post("queues/q/batch", json!({"requests": (0..2400).map(put).collect::<Vec<_>>()}))["failed"], 0);
    http.post("queues/q/messages", json!({"delay": "1h", "messages": [message("reset", "other"), message("news", "other")]}));
    run(broker, "put q --task news --name weekly --every 7d --delay 1d {}").text();

    let listed = |flags: &str| run(broker, &format!("delayed list q {flags} --format json")).json_lines();
    for (flags, count) in [("--task news", 802), ("--key k0", 480), ("--task news --schedules", 1), ("--key k0 --limit 3", 3)] {
        assert_eq!(listed(flags).len(), count, "{flags}");
    }
    let mut paged = Vec::new();
    let mut page = json!({"more": true, "cursor": ""});
    while page["more"] == true {
        page = http.get(&format!("queues/q/delayed?topic=news&key=k0&limit=70&cursor={}", text(&page["cursor"])));
        paged.extend_from_slice(page["delayed"].as_array().unwrap());
    }
    assert_eq!(paged.len(), 160);
    assert!(paged.is_sorted_by(|a, b| text(&a["handle"]) < text(&b["handle"])));

    assert_eq!(run(broker, "delayed cancel q --key k0 --dry-run").text(), "would cancel 480 delayed messages of key k0\n");
    run(broker, "delayed cancel q --task news").refused(2, &["800 delayed messages of topic news", "--yes"]);
    let cancelled = run(broker, "delayed cancel q --task news --yes --format json").json();
    assert_eq!(cancelled, json!({"messages": 800, "schedules": 1, "mixed": 1}));
    assert_eq!(listed("--task news").len(), 2);
    assert_eq!(broker.status("q").delayed_messages, Some(1603));
}
