//! Renewed certificates, and SIGHUP.

use std::fs;

use hqueue_tests::security::Security;
use hqueue_tests::{Broker, PATIENCE, run, wait};
use rustix::process::{Pid, Signal, kill_process};

#[test]
fn a_renewed_certificate_is_used_once_its_key_has_arrived() {
    let security = Security::init();
    let broker = security.broker(&[]);
    let (ca, token, by_name) = (security.path("ca.pem"), security.path("admin.token"), format!("localhost:{}", broker.port()));
    let list = || run(["list", "--tls-ca", &ca, "--token-file", &token, "--connect", &by_name], b"");
    list().refused(1, &["not valid for host localhost; it lists [127.0.0.1]"]);
    security.auth("cert", &["new", "--kind", "broker", "--host", "localhost,127.0.0.1"]).text();
    let install = |file: &str| fs::rename(security.path(&format!("certs/new/{file}")), security.path(file)).unwrap();

    install("broker.pem");
    wait("the mismatch is reported", PATIENCE, || broker.log().contains("does not match the certificate"));
    assert!(security.run(&broker, "admin", &["status"]).text().contains("security reload failed"));
    install("broker.key");
    wait("the broker reloads", PATIENCE, || broker.log().contains("security reloaded"));
    list().text();
    assert!(!security.run(&broker, "admin", &["status"]).text().contains("security reload failed"));
}

#[test]
fn a_certificate_that_clients_would_reject_is_reported_at_the_start() {
    let (security, other) = (Security::init(), Security::init());
    for file in ["broker.pem", "broker.key"] {
        fs::copy(other.path(file), security.path(file)).unwrap();
    }
    let mut broker = Broker::prepared(hqueue_tests::Setup { flags: security.flags(&[]), ..Default::default() });
    broker.launch();
    wait("the warning", PATIENCE, || broker.log().contains("broker.pem: the certificate is not signed by a trusted CA"));
}

#[test]
fn sighup_does_not_stop_a_broker_without_security() {
    let broker = Broker::start();
    kill_process(Pid::from_raw(broker.pid().cast_signed()).unwrap(), Signal::HUP).unwrap();
    wait("the signal is handled", PATIENCE, || broker.log().contains("SIGHUP ignored"));
    broker.create("q", 1);
}
