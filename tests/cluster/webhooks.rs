//! Webhooks and their secrets in a cluster.

use hqueue_tests::cluster::{SESSION, fresh_root, shared_zookeeper};
use hqueue_tests::http::Http;
use hqueue_tests::webhook::{Receiver, secret, status};
use hqueue_tests::{Broker, Cluster, Meeting, PATIENCE, Setup, wait};

#[test]
fn an_open_zookeeper_gets_no_secrets() {
    let (cluster, receiver) = (Cluster::start(1), Receiver::start(|_, _| status("200")));
    let broker = &cluster.brokers[0];
    broker.create("q", 1);
    broker
        .run(&["add_subscriber", "q", "s", "--address", &format!("{}?token=x", receiver.url())])
        .refused(1, &["--zookeeper-auth"]);
    broker.subscribe("q", "s", &receiver.url(), &[]);
    broker.run_with(&["set_subscriber", "q", "s", "--secret-file", "-"], secret(1).as_bytes()).refused(1, &["--zookeeper-auth"]);
    broker.run_with(&["set_subscriber", "q", "s", "--header-file", "-"], b"X-Key: k").refused(1, &["--zookeeper-auth"]);
    assert!(cluster.session().get("/queues/q/secrets").is_none());
}

#[test]
fn rotation_and_a_410_reach_every_broker() {
    let meeting =
        Meeting { zookeeper: format!("{}{}", shared_zookeeper().host(), fresh_root()), session_timeout: SESSION.into() };
    let setup = Setup { flags: vec!["--zookeeper-auth=test:test".into()], meeting: Some(meeting), ..Setup::default() };
    let brokers = [Broker::with(setup.clone()), Broker::with(setup)];
    let receiver = Receiver::start(|_, request| status(if request.body == "gone" { "410" } else { "200" }));
    brokers[0].create("q", 2);
    brokers[0].subscribe("q", "s", &receiver.url(), &[]);
    for file in [secret(1), format!("{}\n{}", secret(2), secret(1)), secret(2)] {
        brokers[0].run_with(&["set_subscriber", "q", "s", "--secret-file", "-"], file.as_bytes()).text();
        (0..2).for_each(|partition| _ = brokers[1].put("q", partition, &["a"]));
        brokers[1].wait_for_no_lag("q", "s");
    }
    let signatures: Vec<_> =
        receiver.requests().iter().map(|request| request.headers["webhook-signature"].split(' ').count()).collect();
    assert_eq!(signatures, [1, 1, 2, 2, 1, 1]);
    assert_eq!(brokers[1].subscription("q", "s").last_error(), "");
    brokers[0].put("q", 0, &["gone"]);
    wait("it is paused", PATIENCE, || brokers.iter().all(|broker| broker.subscription("q", "s").state() == "paused"));
}

#[test]
fn any_broker_lists_attempts_and_resends() {
    let mut cluster = Cluster::start(2);
    cluster.brokers[0].create("q", 2);
    hqueue_tests::attempts::list_and_repair_through_any_broker(&mut cluster.brokers);
}

#[test]
fn a_broker_without_partitions_sends_a_test_event() {
    let cluster = Cluster::start(2);
    let receiver = Receiver::start(|_, _| status("204"));
    cluster.brokers[0].create("q", 1);
    cluster.brokers[0].subscribe("q", "s", &receiver.url(), &[]);
    for broker in &cluster.brokers {
        let result = Http::new(broker).post("queues/q/subscribers/s/test", r#"{"topic": "ping", "value": "hello"}"#);
        assert_eq!(result["status"], 204);
    }
    assert_eq!(receiver.bodies(), ["hello", "hello"]);
}
