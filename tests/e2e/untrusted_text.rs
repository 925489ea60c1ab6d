//! What users send stays text in errors and logs, and is shown only to those who may see it.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use hqueue_protocol::generated::{THQueueAdminServiceSyncClient, THQueueServiceSyncClient};
use hqueue_tests::gateway::registration;
use hqueue_tests::http::Http;
use hqueue_tests::letters::letters;
use hqueue_tests::security::Security;
use hqueue_tests::webhook::{Receiver, secret};
use hqueue_tests::{Answer, Broker, Consumer, PATIENCE, Setup, refusal, wait, wait_for};
use serde_json::json;

#[test]
fn an_exception_adds_no_line_to_the_log_or_a_terminal() {
    let (broker, consumer) = (Broker::start(), Consumer::answering(|_| Answer::Exception("a\r\nforged\x1b[31m".to_owned())));
    broker.create("q", 1);
    broker.subscribe("q", "s", &consumer.address(), &[("max-attempts", "1")]);
    broker.put("q", 0, &["poison"]);
    wait("it is logged", PATIENCE, || broker.log().contains("dead-lettered: "));
    assert_eq!(letters(&broker, "q", "s").len(), 1);
    let status = broker.run(&["status", "q"]).text().to_owned();
    for shown in [broker.log(), broker.run(&["dlq", "redrive", "q", "s", "--yes"]).err, status] {
        assert!(shown.contains(r"a\r\nforged\x1b[31m") && !shown.contains(['\r', '\x1b']), "{shown}");
    }
}

#[test]
fn errors_repeat_neither_secrets_nor_megabytes() {
    let broker = Broker::start();
    broker.create("q", 1);
    let mut errors = vec![
        refusal(broker.admin().describe_queue(vec![b'x'; 1 << 20])).message,
        refusal(broker.gateway().subscribe("q".into(), registration("s", &"x".repeat(1 << 20)))).message,
        refusal(broker.gateway().subscribe("q".into(), registration("s", "me:hunter2@host/hook"))).message,
    ];
    for body in [json!({"name": "s", "secrets": secret(7)}), json!({"name": "s", "addresses": "http://me:hunter2@host/?hunter2"})]
    {
        errors.push(Http::new(&broker).send("POST", "queues/q/subscribers", body).body);
    }
    for error in errors {
        assert!(error.len() < 3000 && !error.contains("hunter2") && !error.contains(&secret(7)[6..]), "{error:.500}");
    }
}

#[test]
fn only_consumers_see_the_response_of_a_webhook() {
    let security = Security::init();
    security.add("watcher", &["monitor:q"]);
    let broker = security.broker(&[]);
    let receiver = Receiver::start(|_, _| Some("HTTP/1.1 422 No\r\ncontent-length: 14\r\n\r\nno zip hunter2".to_owned()));
    let admin = security.client(&broker, "admin");
    let run = |principal, words: &[&str]| security.run(&broker, principal, words).text().to_owned();
    admin.create("q", 1);
    run("admin", &["add_subscriber", "q", "s", "--address", &format!("{}?key=hunter2", receiver.url()), "--max-attempts", "1"]);
    admin.put("q", 0, "order").unwrap();
    let letter =
        wait_for("a dead letter", PATIENCE, || Some(run("admin", &["dlq", "list", "q", "s"])).filter(|out| !out.is_empty()));
    assert!(letter.contains("answered 422 Unprocessable Entity; response body: no zip ***"), "{letter}");
    let id = letter.split_whitespace().nth(1).unwrap();
    for words in [&["status", "q"][..], &["list_subscribers", "q"], &["explain", "q", "0", id, "--format", "json"]] {
        let (full, filtered) = (run("admin", words), run("watcher", words));
        assert!(full.contains("no zip") && filtered.contains("answered 422") && !filtered.contains("zip"), "{full}{filtered}");
    }
    wait("a monitor sees the letter", PATIENCE, || {
        run("watcher", &["status", "q"]).contains("see dlq list q s; the oldest since 20")
    });
    assert!(!broker.log().contains("no zip") && !broker.log().contains("audit: denied"), "{}", broker.log());
}

#[test]
fn other_local_users_cannot_read_a_broker_s_data() {
    let parent = tempfile::tempdir().unwrap();
    let is_private = |path: &Path| path.metadata().unwrap().permissions().mode().trailing_zeros() >= 3;
    let start = |name| {
        Broker::with(Setup { data: Some(parent.path().join(name)), before: Some("umask 022".to_owned()), ..Setup::default() })
    };
    assert!(is_private(&start("new").data()));

    let volume = parent.path().join("volume");
    std::fs::create_dir(&volume).unwrap();
    let open = |name| std::fs::set_permissions(volume.join(name), PermissionsExt::from_mode(0o755)).unwrap();
    open("");
    for _ in 0..2 {
        let mut broker = start("volume");
        assert_eq!(["", "queues", "coordination"].map(|name| is_private(&volume.join(name))), [false, true, true]);
        broker.stop();
        open("queues");
    }
}
