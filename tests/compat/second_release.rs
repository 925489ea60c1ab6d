//! What commit 39afb96 added to the stored data opens with nothing missing.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use hqueue_tests::cluster::{SESSION, fresh_root, shared_zookeeper};
use hqueue_tests::webhook::{Receiver, Request, status};
use hqueue_tests::{Hand, Meeting, PATIENCE, Setup, wait};

use crate::opened::{Opened, fixture, signature, unpack_timed};

const CA: &str = "--tls-ca=security/ca.pem";

impl<'a> Opened<'a> {
    fn secured(dir: &'a Path, clock_offset_seconds: i64) -> Self {
        let flags = vec!["--security".to_owned(), dir.join("security").display().to_string()];
        Self::start(dir, clock_offset_seconds, Setup { flags, ..Setup::default() }, &[CA, "--token-file=admin.token"])
    }

    fn clustered(dir: &'a Path, clock_offset_seconds: i64, zookeeper: &str) -> Self {
        let meeting = Some(Meeting { zookeeper: zookeeper.to_owned(), session_timeout: SESSION.to_owned() });
        let flags = vec!["--zookeeper-auth=hqueue:fixture".to_owned()];
        let opened = Self::start(dir, clock_offset_seconds, Setup { flags, meeting, ..Setup::default() }, &[]);
        wait("the partitions are online", PATIENCE, || opened.run(&[], &["scan", "orders"]).is_ok());
        opened
    }

    fn assert_grants_apply(&self) {
        let certificate = [CA, "--tls-cert=security/certs/producer.pem", "--tls-key=security/certs/producer.key"];
        for producer in [[CA, "--token-file", "producer.token"], certificate] {
            self.run(&producer, &["put", "orders", "--topic", "other", "new"]).unwrap();
            assert!(self.run(&producer, &["disable", "orders"]).unwrap_err().contains("producer"));
        }
    }

    fn assert_webhook_has_its_secrets(&self) -> Vec<Request> {
        // The redacted form is accepted only if the full URL is stored.
        self.admin(&["set_subscriber", "orders", "hook", "--address", "http://***@127.0.0.1:1/hook?***"]);
        let receiver = Receiver::start(|_, _| status("200"));
        self.admin(&["set_subscriber", "orders", "hook", "--address", &receiver.url()]);
        self.admin(&["resume", "orders", "hook"]);
        let mut requests = receiver.wait_for(6);
        assert!(requests.iter().all(|request| request.headers["webhook-signature"].starts_with("v1,")));
        requests.sort_by(|a, b| a.headers["hq-key"].cmp(&b.headers["hq-key"]));
        assert_eq!(requests.iter().map(|request| &request.body).collect::<Vec<_>>(), ["v0", "v3", "v1", "v4", "v2", "v5"]);
        requests
    }

    fn assert_a_failing_key_blocks_no_other(&self) {
        let receiver = Receiver::start(|_, request| status(if request.body == "failing" { "500" } else { "200" }));
        self.admin(&["set_subscriber", "orders", "hook", "--address", &receiver.url()]);
        for key in ["failing", "other"] {
            self.admin(&["put", "orders", "--topic=keyed", "--partition=0", "--header", &format!("hq-key={key}"), key]);
        }
        wait("the other key is delivered", PATIENCE, || receiver.bodies().iter().any(|body| body == "other"));
    }
}

#[test]
fn a_secured_data_directory_opens() {
    let (dir, expected, offset) = unpack_timed("39afb96/secured.tar.gz");

    let mut first = Opened::secured(dir.path(), offset);
    first.assert_answers_as_released(&expected);
    first.broker.stop();

    // The second start reads whatever the first one wrote.
    let mut second = Opened::secured(dir.path(), offset);
    second.assert_answers_as_released(&expected);
    second.assert_grants_apply();
    second.assert_webhook_has_its_secrets();
    second.broker.stop();

    let due = Opened::secured(dir.path(), offset + 3 * 86_400);
    wait("the delayed puts are released", PATIENCE, || due.admin(&["delayed", "list", "orders"]).is_empty());
    let released = due.admin(&["scan", "orders", "--topic", "later"]);
    let mut values: Vec<_> = released.iter().map(|message| message["value"].as_str().unwrap()).collect();
    values.sort_unstable();
    let put = ["0", "1", "2", "3"].map(|digit| digit.repeat(800_000)).into_iter().chain(["small".to_owned()]);
    assert!(put.eq(values), "{} messages were released", released.len());
}

#[test]
fn a_clustered_data_directory_opens_with_its_znodes() {
    let zookeeper = format!("{}{}", shared_zookeeper().host(), fresh_root());
    let client = Hand::at(&zookeeper);
    let znodes: BTreeMap<String, String> = serde_json::from_slice(&fs::read(fixture("39afb96/znodes.json")).unwrap()).unwrap();
    for (path, payload) in znodes.iter().filter(|(path, _)| *path != "/.sessions") {
        client.create(path, payload);
    }
    client.close();
    let (dir, expected, offset) = unpack_timed("39afb96/cluster.tar.gz");

    // The commands repeat a plain and a delayed put with their idempotency keys, and expect duplicates.
    let mut first = Opened::clustered(dir.path(), offset, &zookeeper);
    first.assert_answers_as_released(&expected);
    first.broker.stop();

    // The second start reads whatever the first one wrote.
    let mut second = Opened::clustered(dir.path(), offset, &zookeeper);
    second.assert_answers_as_released(&expected);
    let request = &second.assert_webhook_has_its_secrets()[0];
    assert_eq!(request.headers["webhook-signature"], [1, 2].map(|fill| signature(request, fill)).join(" "));
    second.assert_a_failing_key_blocks_no_other();
    second.broker.stop();

    let due = Opened::clustered(dir.path(), offset + 3 * 86_400, &zookeeper);
    wait("the delayed put is released", PATIENCE, || due.admin(&["delayed", "list", "orders"]).is_empty());
    let released = due.admin(&["scan", "orders", "--topic", "later"]);
    assert_eq!(released.iter().map(|message| &message["value"]).collect::<Vec<_>>(), ["later"]);
}
