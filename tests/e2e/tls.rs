//! TLS in the client commands and to subscribers, and the push allow-list.

use hqueue_tests::security::Security;
use hqueue_tests::{Broker, Consumer, Follower, PATIENCE, free_port, run, wait};

fn secured() -> (Security, Broker) {
    let security = Security::init();
    let broker = security.broker(&[]);
    let admin = security.client(&broker, "admin");
    admin.create("q", 1);
    admin.put("q", 0, "first").unwrap();
    (security, broker)
}

#[test]
fn connection_errors_name_the_cause() {
    let (security, broker) = secured();
    let (ca, token, other) = (security.path("ca.pem"), security.path("admin.token"), Security::init());
    broker.run(&["list"]).refused(1, &["requires TLS", "--tls-ca"]);
    broker.run(&["list", "--token-file", &token]).refused(2, &["never sent in plaintext"]);
    broker.run(&["list", "--tls-ca", &ca]).refused(1, &["HQUEUE_TOKEN"]);
    broker.run(&["list", "--tls-ca", &token]).refused(1, &["--tls-ca", "PEM"]);
    broker.run(&["list", "--tls-cert", &ca]).refused(2, &["--tls-key"]);
    broker.run(&["list", "--tls"]).refused(1, &["not signed by a trusted CA"]);
    other.run(&broker, "admin", &["list"]).refused(1, &["not signed by a trusted CA"]);
    let by_name = format!("localhost:{}", broker.port());
    run(["list", "--tls-ca", &ca, "--connect", &by_name], b"").refused(1, &["not valid for host localhost"]);
    security.run(&Broker::start(), "admin", &["list"]).refused(1, &["may expect plaintext"]);
}

#[test]
fn the_lines_of_a_shell_inherit_its_credentials() {
    let (security, broker) = secured();
    let script = format!("put q --topic t second\nscan q --connect {}\n", broker.address());
    let done = run(security.words(&broker, "admin", &["shell", "--tls"]), script.as_bytes());
    assert!(done.text().contains("first") && done.text().contains("second"), "{done:?}");
}

#[test]
fn a_client_with_tls_attaches_unless_it_is_given_a_port() {
    let (security, broker) = secured();
    for (name, flags, is_attached) in [("port", &["--listen", "127.0.0.1:0"][..], false), ("default", &[], true)] {
        let subscribe = [&["subscribe", "q", "--name", name, "--from", "earliest"], flags].concat();
        let subscriber = Follower::start(security.words(&broker, "admin", &subscribe));
        assert!(subscriber.line().ends_with("first"));
        let status = security.run(&broker, "admin", &["status", "q", "--format", "json"]);
        assert_eq!(status.text().contains("attached://"), is_attached, "{name}");
    }
}

#[test]
fn a_tls_subscriber_accepts_brokers_only() {
    let (security, mut broker) = secured();
    let ([certificate, key], listen) = (security.certificate("printer", "subscriber"), format!("127.0.0.1:{}", free_port()));
    let tls = ["--listen", &listen, "--listen-cert", &certificate, "--listen-key", &key];
    let subscribe = [&["subscribe", "q", "--name", "s", "--from", "earliest"][..], &tls].concat();
    let wrong_host = listen.replace("127.0.0.1", "localhost");
    security.run(&broker, "admin", &[&subscribe[..], &["--advertise", &wrong_host]].concat()).refused(1, &["not valid for"]);
    let subscriber = Follower::start(security.words(&broker, "admin", &subscribe));
    assert!(subscriber.line().ends_with("first"));

    let (ca, address) = (security.path("ca.pem"), format!("tls://{listen}"));
    let check = |extra: &[&str]| run([&["check", &address, "--tls-ca", &ca], extra].concat(), b"");
    check(&[]).refused(1, &["requires a client certificate"]);
    check(&["--tls-cert", &certificate, "--tls-key", &key]).refused(1, &["our certificate"]);
    let as_broker = check(&["--tls-cert", &security.path("broker.pem"), "--tls-key", &security.path("broker.key")]);
    assert!(as_broker.text().contains("is a subscriber"));
    run(["check", &listen], b"").refused(1, &["tls://"]);

    // The subscriber has to authenticate and register again.
    broker.stop();
    security.start(&mut broker);
    let large = "x".repeat(900_000);
    security.client(&broker, "admin").put("q", 0, &large).unwrap();
    assert!(subscriber.line().ends_with(&large));
}

#[test]
fn a_failed_handshake_shows_in_the_status_and_is_no_delivery_attempt() {
    let (security, broker) = secured();
    let other = Security::init();
    let ([foreign, foreign_key], [own, own_key]) =
        (other.certificate("s", "subscriber"), security.certificate("s", "subscriber"));
    let flags = ["--from", "earliest", "--max-attempts", "1", "--retry-min", "10ms", "--retry-max", "50ms"];
    security.run(&broker, "admin", &[&["add_subscriber", "q", "s"][..], &flags].concat()).text();
    let subscribe = |certificate: &str, key: &str, extra: &[&str]| {
        let words = ["subscribe", "q", "--name", "s", "--listen-cert", certificate, "--listen-key", key];
        Follower::start(security.words(&broker, "admin", &[&words, extra].concat()))
    };
    let fails = |subscriber: Follower, cause: &str| {
        wait(cause, PATIENCE, || security.run(&broker, "admin", &["status", "q"]).text().contains(cause));
        assert_eq!(subscriber.terminate(), (Some(0), Vec::new()));
    };
    fails(subscribe(&foreign, &foreign_key, &[]), "not signed by a trusted CA");
    fails(subscribe(&own, &own_key, &["--broker-name", "another"]), "brokers only");
    assert!(subscribe(&own, &own_key, &[]).line().ends_with("first"));
}

#[test]
fn the_allow_list_covers_fixed_and_registered_endpoints() {
    let (broker, consumer) = (Broker::with_flags(&["--push-allow", "127.0.0.2/32,*.test"]), Consumer::start());
    broker.create("q", 1);
    broker.run(&["add_subscriber", "q", "s", "--address", &consumer.address()]).refused(1, &["--push-allow"]);
    broker.run(&["subscribe", "q", "--name", "s", "--listen", "127.0.0.1:0"]).refused(1, &["--push-allow"]);

    broker.subscribe("q", "by-name", &consumer.address().replace("127.0.0.1", "localhost"), &[]);
    broker.put("q", 0, &["first"]);
    wait("the resolved address is denied", PATIENCE, || broker.run(&["status", "q"]).text().contains("--push-allow"));
    assert_eq!(consumer.connections_ever(), 0);

    let listed =
        Follower::start(broker.words(&["subscribe", "q", "--name", "s", "--from", "earliest", "--listen", "127.0.0.2:0"]));
    assert!(listed.line().ends_with("first"));
}

#[test]
fn a_broker_never_pushes_to_its_own_ports() {
    let broker = Broker::start();
    broker.create("q", 1);
    for address in [broker.address(), format!("tls://[::ffff:127.0.0.1]:{}", broker.http_port())] {
        broker.run(&["add_subscriber", "q", "s", "--address", &address]).refused(1, &["own ports"]);
    }
}
