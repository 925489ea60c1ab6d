//! A secured broker: what each role can do and see, revocation, and the audit log.

use std::fs;
use std::time::{Duration, Instant};

use hqueue_protocol::client::{ClientError, Credentials};
use hqueue_protocol::generated::{TErrorCode, TFetch};
use hqueue_protocol::rpc;
use hqueue_tests::security::{Client, Security, code, reload};
use hqueue_tests::{Answer, Broker, Consumer, Follower, Metrics, PATIENCE, wait};

const UNAUTHENTICATED: Option<TErrorCode> = Some(TErrorCode::UNAUTHENTICATED);
const FORBIDDEN: Option<TErrorCode> = Some(TErrorCode::FORBIDDEN);

fn start() -> (Security, Broker) {
    let security = Security::init();
    for (name, grant) in [("shop", "produce:orders"), ("mail", "consume:orders:mail*"), ("ops", "monitor:orders")] {
        security.add(name, &[grant]);
    }
    let broker = security.broker(&[]);
    ["orders", "payroll"].iter().for_each(|queue| security.client(&broker, "admin").create(queue, 1));
    (security, broker)
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn one_grant_is_enough_for_each_job() {
    let (security, broker) = start();
    let run = |who, line| security.run(&broker, who, &words(line));
    run("shop", "put orders --topic t --key k hello").text();
    assert!(run("mail", "scan orders").text().contains("hello"));
    assert!(run("mail", "poll orders --name mail-pull --from earliest").text().contains("hello"));
    let pushed = Follower::start(security.words(&broker, "mail", &words("subscribe orders --name mailer --from earliest")));
    assert!(pushed.line().contains("hello"));
    assert_eq!(pushed.terminate().0, Some(0));
    for (who, line) in [("shop", "list"), ("ops", "list"), ("ops", "status"), ("ops", "status --format json")] {
        let listed = run(who, line);
        assert!(listed.text().contains("orders") && !listed.text().contains("payroll"), "{listed}");
    }
    run("shop", "put payroll --topic t x").refused(1, &["permission denied: shop needs", "payroll"]);
    run("mail", "poll orders --name billing").refused(1, &["consume:orders:billing"]);
    let fixed = ["add_subscriber", "orders", "mail-fixed", "--address", &Consumer::start().address()];
    security.run(&broker, "mail", &fixed).refused(1, &["admin:orders"]);
}

#[test]
fn monitor_sees_neither_values_nor_keys() {
    let (security, broker) = start();
    let run = |who, line: &str| security.run(&broker, who, &words(line));
    let consumers = [-1, -3].map(|result| Consumer::answering(move |_| Answer::Value(result)));
    for (subscriber, consumer) in ["blocked --ordering key --on-poison block", "dead"].iter().zip(&consumers) {
        run("admin", &format!("add_subscriber orders {subscriber} --address {}", consumer.address())).text();
    }
    let put = run("shop", "put orders --topic t --key private-key private-value --format json").json();
    let shows = |who, line: &str| String::from_utf8_lossy(&run(who, line).out).contains("private");
    wait("the dead letter is stored", PATIENCE, || shows("mail", "dlq list orders dead"));
    let explain = format!("explain orders 0 {}", put["id"].as_str().unwrap());
    wait("the key is blocked", PATIENCE, || shows("mail", &explain) && shows("mail", "status orders"));
    for line in [&explain, "status", "status orders", "list_subscribers orders"] {
        for format in ["text", "json"] {
            let shown = run("ops", &format!("{line} --format {format}"));
            assert!(!shown.text().contains("private"), "{shown}");
        }
    }
    for line in ["scan orders", "scan orders.dlq", "dlq list orders dead"] {
        run("ops", line).refused(1, &["permission denied"]);
    }
}

#[test]
fn a_reload_reaches_open_connections() {
    let (security, broker) = start();
    let by_token = security.client(&broker, "shop");
    let by_certificate = Client::new(&broker, Credentials::tls(security.connector(Some(security.certificate("shop", "client")))));
    let puts = || [&by_token, &by_certificate].map(|client| code(client.put("orders", 0, "v")));
    assert_eq!(puts(), [None, UNAUTHENTICATED]);
    reload(&broker);
    assert_eq!(puts(), [None, None]);
    by_certificate.put("orders", 0, &"large".repeat(10_000)).unwrap();

    for file in ["principals.toml", "broker.key", "broker.pem", "ca.pem"].map(|name| security.path(name)) {
        let good = fs::read(&file).unwrap();
        fs::write(&file, "damaged").unwrap();
        reload(&broker);
        assert!(broker.log().lines().any(|line| line.contains("reload failed") && line.contains(&file)), "{file}");
        // The client reads ca.pem too, and restoring a certificate starts a reload.
        if !file.ends_with("ca.pem") {
            assert!(security.run(&broker, "admin", &["status"]).text().contains("security reload failed"));
        }
        fs::write(&file, good).unwrap();
        assert_eq!(puts(), [None, None]);
        security.client(&broker, "shop").put("orders", 0, "v").unwrap();
    }
    for (action, line, expected) in [
        ("set", "shop --grant produce:payroll", [FORBIDDEN, FORBIDDEN]),
        ("rotate", "shop", [UNAUTHENTICATED, FORBIDDEN]),
        ("remove", "shop", [UNAUTHENTICATED, UNAUTHENTICATED]),
    ] {
        security.auth(action, &words(line)).text();
        reload(&broker);
        assert_eq!(puts(), expected, "{action}");
    }
}

#[test]
fn a_reload_replaces_the_authority() {
    let ((old, broker), new) = (start(), Security::init());
    let peer = Client::new(&broker, Credentials::tls(old.connector(Some(old.certificate("peer", "broker")))));
    peer.put("orders", 0, "v").unwrap();
    for file in ["ca.pem", "broker.pem", "broker.key", "principals.toml"] {
        fs::copy(new.path(file), old.path(file)).unwrap();
    }
    reload(&broker);
    new.client(&broker, "admin").put("orders", 0, "v").unwrap();
    assert_eq!(code(peer.put("orders", 0, "v")), UNAUTHENTICATED);
}

#[test]
fn a_revoked_long_poll_returns_no_messages() {
    let (security, broker) = start();
    let consumer = security.client(&broker, "mail");
    let fetch = move |wait_ms| {
        let what = TFetch { position: Some("earliest".to_owned()), max_messages: Some(1), wait_ms, ..Default::default() };
        consumer.call::<rpc::Fetch>(rpc::FetchArgs { queue_name: "orders".into(), partition: 0, what })
    };
    fetch(Some(0)).unwrap();
    let waiting = std::thread::spawn(move || fetch(Some(20_000)));
    security.auth("remove", &["mail"]).text();
    reload(&broker);
    security.client(&broker, "shop").put("orders", 0, "v").unwrap();
    assert_eq!(code(waiting.join().unwrap()), UNAUTHENTICATED);
}

#[test]
fn wrong_tokens_are_slowed_down_without_locking_out_the_address() {
    let (security, broker) = start();
    let credentials = Credentials::tls(security.connector(None)).with_token("hq_mistyped");
    wait("a rejection is delayed", PATIENCE, || {
        let started = Instant::now();
        assert_eq!(code(Client::new(&broker, credentials.clone()).put("orders", 0, "v")), UNAUTHENTICATED);
        started.elapsed() >= Duration::from_secs(1)
    });
    security.client(&broker, "shop").put("orders", 0, "v").unwrap();
    assert!(broker.log().contains("invalid token") && !broker.log().contains("mistyped"));
}

#[test]
fn the_audit_log_survives_a_flood_and_has_no_secrets() {
    let (security, mut broker) = start();
    let (shop, admin) = (security.client(&broker, "shop"), security.client(&broker, "admin"));
    (0..200).for_each(|_| assert_eq!(code(shop.put(&"forged\n".repeat(1000), 0, "private")), FORBIDDEN));
    let disable =
        |client: &Client| code(client.call::<rpc::DisableQueue>(rpc::DisableQueueArgs { queue_name: "payroll".into() }));
    assert_eq!(disable(&shop), FORBIDDEN);
    (0..25).for_each(|_| assert_ne!(disable(&admin), FORBIDDEN));
    broker.stop();
    let log = broker.log();
    let count = |parts: &[&str]| log.lines().filter(|line| parts.iter().all(|part| line.contains(part))).count();
    let what = r#"method="disableQueue" resource="payroll""#;
    assert_eq!(count(&[r#"audit: allowed principal="admin" peer=127.0.0.1:"#, what]), 25);
    assert_eq!(count(&[r#"audit: denied principal="shop" peer=127.0.0.1:"#, what]), 1);
    assert!((10..=30).contains(&count(&["forged"])) && log.lines().all(|line| line.len() < 1000));
    assert!(!log.contains("hq_") && !log.contains("private"));
}

#[test]
fn mistakes_in_auth_commands_change_nothing() {
    let security = Security::init();
    let before = fs::read(security.path("principals.toml")).unwrap();
    for (action, line, exit, expected) in [
        ("init", "--host a", 1, "already exists"),
        ("init", "--host a:9190", 2, "without a scheme or port"),
        ("init", "--host 0.0.0.0", 2, "not the listen address"),
        ("add", "admin --grant monitor:*", 1, "exists"),
        ("add", "a --grant read:q", 2, "unknown action"),
        ("rotate", "nobody", 1, "no principal nobody"),
        ("cert", "nobody --kind client", 1, "no principal nobody"),
        ("cert", "../a --kind client", 2, "a name has"),
        ("cert", "a --kind Broker", 2, "--host"),
    ] {
        security.auth(action, &words(line)).refused(exit, &[expected]);
    }
    assert_eq!(fs::read(security.path("principals.toml")).unwrap(), before);
    assert_eq!(security.auth("list", &["--format", "json"]).json()["principals"][0]["grants"][0], "admin:*");
}

#[test]
fn a_malformed_password_is_not_echoed() {
    let rejected = Broker::prepared(Default::default()).run(&["list", "--zookeeper-auth", "private"]);
    rejected.refused(2, &["--zookeeper-auth", "USER:PASSWORD"]);
    let security = Security::init();
    let flags = security.flags(&["--zookeeper", "127.0.0.1:1", "--check"]);
    let check = ["broker"].into_iter().chain(flags.iter().map(String::as_str));
    hqueue_tests::run(check, b"").refused(1, &["requires --zookeeper-auth"]);
    assert!(!rejected.err.contains("private"), "{rejected}");
}

#[test]
fn metrics_show_expiry_denials_and_plaintext_clients() {
    let security = Security::init();
    security.add("ops", &["monitor:*"]);
    let broker = security.broker(&["--allow-plaintext"]);
    broker.create("q", 1);
    assert_eq!(code(security.client(&broker, "ops").put("q", 0, "v")), FORBIDDEN);
    assert_eq!(code(Client::new(&broker, Credentials::tls(security.connector(None))).put("q", 0, "v")), UNAUTHENTICATED);
    let Metrics { samples, .. } = broker.metrics();
    for counter in ["forbidden_requests", "unauthenticated_requests", "plaintext_connections"] {
        assert_eq!(samples[&format!("hqueue_{counter}_total")], 1.0, "{counter}");
    }
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
    let expiry = |file| samples[&format!(r#"hqueue_certificate_expiry_timestamp_seconds{{file="{file}"}}"#)];
    assert_eq!(["broker.pem", "ca.pem"].map(|file| ((expiry(file) - now) / 86_400.0).round()), [730.0, 3650.0]);
}

#[test]
#[ignore = "slow"]
fn a_revoked_consumer_loses_its_registration() {
    let (security, broker) = start();
    let admin = security.client(&broker, "admin");
    let has_endpoint = || {
        let subscribers = admin.call::<rpc::ListSubscribers>(rpc::ListSubscribersArgs { queue_name: "orders".into() }).unwrap();
        subscribers.iter().any(|subscriber| subscriber.endpoints.as_ref().is_some_and(|endpoints| !endpoints.is_empty()))
    };
    let _consumer = Follower::start(security.words(&broker, "mail", &words("subscribe orders --name mailer")));
    wait("it is registered", PATIENCE, has_endpoint);
    security.auth("remove", &["mail"]).text();
    reload(&broker);
    wait("the registration expires", PATIENCE, || !has_endpoint());
}

#[test]
fn a_revoked_connection_is_closed_even_if_its_calls_are_malformed() {
    let (security, broker) = start();
    let shop = security.client(&broker, "shop");
    shop.put("orders", 0, "v").unwrap();
    security.auth("remove", &["shop"]).text();
    reload(&broker);
    wait("the client has to authenticate again", PATIENCE, || {
        (0..1024).any(|_| shop.call_encoded("authenticate", vec![0]).unwrap_err().code() == UNAUTHENTICATED)
    });
}

#[test]
fn a_revoked_connection_answers_a_whole_pipeline_of_calls() {
    let (security, broker) = start();
    let shop = security.client(&broker, "shop");
    shop.put("orders", 0, "v").unwrap();
    security.auth("remove", &["shop"]).text();
    reload(&broker);
    // On a new connection the token would be refused before the call is read.
    for _ in 0..1024 {
        assert!(matches!(shop.call_encoded("authenticate", vec![0]), Err(ClientError::Exception { .. })));
    }
    assert_eq!(shop.put("orders", 0, "v").unwrap_err().code(), UNAUTHENTICATED);
}
