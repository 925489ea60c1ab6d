//! A failing webhook, or the proxy in front of it, does not cost healthy messages.

use std::collections::BTreeSet;
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use hqueue_tests::letters::{QUICK, letters, values};
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, free_port, wait};

fn pushing_to(address: &str, options: &[(&str, &str)]) -> Broker {
    let broker = Broker::start();
    broker.create("q", 2);
    broker.subscribe("q", "s", address, options);
    broker
}

#[test]
fn what_a_proxy_answers_is_no_attempt() {
    let answers = [Some("502"), Some("504"), Some("401"), Some("403"), Some("404"), Some("302"), None];
    let receiver = Receiver::start(move |n, _| if n < 35 { answers[n / 5].and_then(status) } else { status("204") });
    let broker = pushing_to(&receiver.url(), &[QUICK.as_slice(), &[("max-attempts", "1")]].concat());
    broker.put("q", 0, &["a", "b"]);
    broker.wait_for_no_lag("q", "s");
    assert!(broker.log().contains("502 Bad Gateway"));
    assert_eq!((&receiver.bodies()[35..], letters(&broker, "q", "s").len()), (&["a".to_owned(), "b".to_owned()][..], 0));
    assert!(receiver.requests().iter().all(|request| request.headers["hq-attempt"] == "1"));
}

#[test]
fn a_message_that_breaks_the_backend_waits_for_evidence_or_a_skip() {
    let receiver = Receiver::start(|_, request| status(if request.body.starts_with("bad") { "502" } else { "200" }));
    let broker = pushing_to(&receiver.url(), &QUICK);
    broker.put("q", 0, &["bad-1", "bad-2", "after"]);
    wait("status names the remedy", PATIENCE, || broker.run(&["status", "q"]).text().contains("`skip q s --partition 0`"));
    assert_eq!(broker.subscription("q", "s").attempts(), 0);
    broker.run(&["skip", "q", "s", "--partition", "0", "--yes"]).text();
    wait("other messages are the evidence", PATIENCE, || {
        broker.put("q", 1, &["other"]);
        receiver.bodies().contains(&"after".to_owned())
    });
    broker.wait_for_no_lag("q", "s");
    assert_eq!(values(&letters(&broker, "q", "s")), ["bad-1", "bad-2"]);
    assert!(receiver.requests().iter().any(|request| request.body == "bad-2" && request.headers["hq-attempt"] == "2"));
}

#[test]
fn a_receiver_can_reject_one_message() {
    for format in ["raw", "json"] {
        let abort = "422\r\nwebhook-delivery: abort-message";
        let receiver = Receiver::start(move |_, request| status(if request.body.contains("poison") { abort } else { "200" }));
        let broker = Broker::start();
        broker.create("q", 1);
        broker.put("q", 0, &["a", "b", "poison", "c"]);
        broker.subscribe(
            "q",
            "s",
            &receiver.url(),
            &[("webhook-format", format), ("retry-min", "10ms"), ("max-attempts", "1000")],
        );
        broker.wait_for_no_lag("q", "s");
        assert_eq!(values(&letters(&broker, "q", "s")), ["poison"], "{format}");
    }
}

#[test]
fn a_sloppy_acknowledgement_counts() {
    let many = "\r\nx-header: 1".repeat(200);
    let heads = [
        "200\r\nx-folded: a\r\n b".to_owned(),
        "200\r\nx-spaced : a".to_owned(),
        "200\r\nno colon".to_owned(),
        format!("200{many}"),
    ];
    let receiver = Receiver::start(move |n, _| status(&heads[n % 4]));
    let broker = pushing_to(&receiver.url(), &QUICK);
    broker.put("q", 0, &["a", "b", "c", "d"]);
    broker.wait_for_no_lag("q", "s");
    assert_eq!((receiver.bodies().concat(), broker.subscription("q", "s").last_error()), ("abcd".to_owned(), ""));
}

#[test]
fn the_body_limit_is_learned_at_no_attempt() {
    let receiver = Receiver::start(|_, request| status(if request.body.len() > 20_000 { "413" } else { "200" }));
    let broker = Broker::start();
    broker.create("q", 1);
    broker.put("q", 0, &vec!["x".repeat(500); 2000]);
    broker.put("q", 0, &["y".repeat(30_000)]);
    broker.subscribe(
        "q",
        "s",
        &receiver.url(),
        &[("webhook-format", "json"), ("retry-min", "1h"), ("retry-max", "1h"), ("max-attempts", "1")],
    );
    broker.wait_for_no_lag("q", "s");
    assert!(receiver.bodies().iter().filter(|body| body.len() > 20_000).count() < 10);
    assert_eq!(values(&letters(&broker, "q", "s")), ["y".repeat(30_000)]);
}

struct Nginx(Child);

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// nginx has one location for each receiver, and one that balances over both.
#[test]
#[ignore = "slow, and needs nginx"]
fn deployments_behind_nginx_cause_no_dead_letters() {
    const ANSWERS: [Option<&str>; 4] = [Some("200"), None, Some("500"), Some("503")];
    let modes = [0, 1].map(|_| Arc::new(AtomicUsize::new(0)));
    let accepted = Arc::new(std::sync::Mutex::new(BTreeSet::new()));
    let receivers = modes.clone().map(|mode| {
        let accepted = Arc::clone(&accepted);
        Receiver::start(move |_, request| {
            let mode = mode.load(SeqCst);
            let found = request.body.split('<').skip(1).map(|rest| rest.split('>').next().unwrap().to_owned());
            accepted
                .lock()
                .unwrap()
                .extend(found.filter(|_| mode == 0).map(|value| (request.headers["hq-subscriber"].clone(), value)));
            ANSWERS[mode].and_then(status)
        })
    });
    let [a, b] = receivers.each_ref().map(|receiver| receiver.url().replace("http://", "").replace("/hook", ""));
    let (directory, port) = (tempfile::tempdir().unwrap(), free_port());
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|name| format!("{name}_temp_path {name};")).concat();
    let config = format!(
        "daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {paths}
         upstream both {{ server {a} fail_timeout=1s; server {b} fail_timeout=1s; }}
         server {{ listen 127.0.0.1:{port}; location /a {{ proxy_pass http://{a}; }} location /b {{ proxy_pass http://{b}; }}
         location /both {{ proxy_pass http://both; }} }} }}"
    );
    std::fs::write(directory.path().join("nginx.conf"), config).unwrap();
    let start = || {
        Nginx(
            Command::new("/usr/sbin/nginx")
                .args(["-e", "error.log", "-c", "nginx.conf", "-p"])
                .arg(directory.path())
                .spawn()
                .unwrap(),
        )
    };
    let mut nginx = start();

    let broker = Broker::start();
    broker.create("q", 4);
    let (pair, both) = (format!("http://127.0.0.1:{port}/a,http://127.0.0.1:{port}/b"), format!("http://127.0.0.1:{port}/both"));
    let subscribers = [
        ("p1", &pair, "partition", "raw"),
        ("p2", &pair, "key", "json"),
        ("b1", &both, "none", "raw"),
        ("b2", &both, "partition", "json"),
    ];
    for (name, address, ordering, format) in subscribers {
        let options = [
            "--ordering",
            ordering,
            "--webhook-format",
            format,
            "--retry-min",
            "50ms",
            "--retry-max",
            "1s",
            "--max-attempts",
            "30",
        ];
        broker.run(&[&["add_subscriber", "q", name, "--address", address], options.as_slice()].concat()).text();
    }
    let mut sent = 0;
    for phase in [[1, 0], [0, 1], [2, 0], [0, 2], [3, 0], [1, 1], [0, 0]] {
        modes.iter().zip(phase).for_each(|(mode, next)| mode.store(next, SeqCst));
        let requests = || receivers.iter().map(|receiver| receiver.requests().len()).sum::<usize>();
        let before = requests();
        for partition in 0..4 {
            broker.put("q", partition, &(sent..sent + 10).map(|n| format!("<{n}>")).collect::<Vec<_>>());
            sent += 10;
        }
        if phase == [1, 1] {
            wait("both are tried in vain", PATIENCE, || requests() > before + 60);
            drop(nginx);
            nginx = start();
        } else {
            subscribers.iter().for_each(|(name, ..)| broker.wait_for_no_lag("q", name));
        }
    }
    assert!(subscribers.iter().all(|(name, ..)| letters(&broker, "q", name).is_empty()));
    assert_eq!(accepted.lock().unwrap().len(), sent * subscribers.len());
}
