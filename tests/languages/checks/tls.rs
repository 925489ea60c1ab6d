//! The TLS examples in `clients`, against a secured broker.

use hqueue_tests::security::Security;
use hqueue_tests::{PATIENCE, free_port, run};

use super::examples::Printing;
use crate::harness::example;

fn produces_and_consumes(language: &str) {
    let (security, other) = (Security::init(), Security::init());
    let (ca, token) = (security.path("ca.pem"), security.add("app", &["produce:q"]));
    let [certificate, key] = security.certificate("printer", "subscriber");
    let [client_certificate, client_key] = security.certificate("app", "client");
    let broker = security.broker(&[]);
    let admin = security.client(&broker, "admin");
    admin.create("q", 1);

    let produce = |address: &str, ca: &str, token: &str, value: &str| {
        let mut command = example(language, &["tls_producer", address, "q", "t", value]);
        command.env("HQUEUE_TLS_CA", ca).env("HQUEUE_TOKEN", token).output().unwrap()
    };
    for (failed, cause) in [
        (produce(&broker.address(), &ca, "wrong", "bad"), "token"),
        (produce(&broker.address(), &other.path("ca.pem"), &token, "bad"), "certific"),
        (produce(&format!("localhost:{}", broker.port()), &ca, &token, "bad"), "localhost"),
    ] {
        assert!(!failed.status.success() && String::from_utf8_lossy(&failed.stderr).contains(cause), "{cause}: {failed:?}");
    }
    let produced = produce(&broker.address(), &ca, &token, "good");
    assert!(produced.status.success(), "{produced:?}");

    let port = free_port();
    let mut command = example(language, &["tls_consumer", &port.to_string(), &certificate, &key]);
    command.env("HQUEUE_TLS_CA", &ca);
    let mut consumer = Printing::begin(command);
    consumer.wait_until_it_listens(port, PATIENCE);
    let address = format!("tls://127.0.0.1:{port}");
    for identity in [&[][..], &["--tls-cert", &client_certificate, "--tls-key", &client_key]] {
        run([&["check", &address, "--batch", "1", "--tls-ca", &ca], identity].concat(), b"").refused(1, &["is not a subscriber"]);
    }
    security.run(&broker, "admin", &["add_subscriber", "q", "s", "--address", &address, "--from", "earliest"]).text();
    assert!(consumer.line().ends_with(b"\tgood"));
    let large = "x".repeat(900_000);
    admin.put("q", 0, &large).unwrap();
    assert!(consumer.line().ends_with(large.as_bytes()));
}

#[test]
fn python() {
    produces_and_consumes("python");
}

#[test]
fn java() {
    produces_and_consumes("java");
}

#[test]
fn go() {
    produces_and_consumes("go");
}
