//! What commit 39afb96 added to the stored data opens with nothing missing.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use hqueue_tests::cluster::{SESSION, fresh_root, shared_zookeeper};
use hqueue_tests::delayed::now_ms;
use hqueue_tests::webhook::{Receiver, Request, status};
use hqueue_tests::{Broker, Hand, Meeting, PATIENCE, Setup, hqueue, wait};
use serde_json::Value;
use tempfile::TempDir;

use crate::stored_data::assert_contains;

/// From Debian's package faketime. Certificates, receipts and delays expire, so the programs run at the fixture's time.
const FAKETIME: &str = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1";
const CA: &str = "--tls-ca=security/ca.pem";

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/fixtures/39afb96").join(name)
}

/// The directory, its `expected.json`, and the clock offset in seconds that leads to just after it was written.
fn unpack(archive: &str) -> (TempDir, Value, i64) {
    let dir = tempfile::tempdir().unwrap();
    assert!(Command::new("tar").arg("-xzf").arg(fixture(archive)).arg("-C").arg(dir.path()).status().unwrap().success());
    let expected: Value = serde_json::from_slice(&fs::read(dir.path().join("expected.json")).unwrap()).unwrap();
    let offset = expected["written"].as_i64().unwrap() + 30 - now_ms() / 1000;
    (dir, expected, offset)
}

/// The signature of a request under the secret of 32 bytes `fill`.
fn signature(request: &Request, fill: u8) -> String {
    let script = "import base64, hmac, sys; \
        print(base64.b64encode(hmac.digest(bytes([int(sys.argv[1])] * 32), sys.argv[2].encode(), 'sha256')).decode(), end='')";
    let signed = format!("{}.{}.{}", request.headers["webhook-id"], request.headers["webhook-timestamp"], request.body);
    let done = Command::new("python3").args(["-c", script, &fill.to_string(), &signed]).output().unwrap();
    format!("v1,{}", String::from_utf8(done.stdout).unwrap())
}

/// A broker on an unpacked fixture.
struct Opened<'a> {
    broker: Broker,
    dir: &'a Path,
    clock: [(&'static str, String); 3],
    admin_credentials: &'static [&'static str],
}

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

    fn start(dir: &'a Path, clock_offset_seconds: i64, setup: Setup, admin_credentials: &'static [&'static str]) -> Self {
        assert!(Path::new(FAKETIME).exists(), "Debian's package faketime is not installed");
        let offset = format!("{clock_offset_seconds:+}");
        let clock = [("LD_PRELOAD", FAKETIME.into()), ("FAKETIME", offset), ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into())];
        let before = format!("export {}", clock.clone().map(|(name, value)| format!("{name}={value}")).join(" "));
        let mut broker = Broker::prepared(Setup { data: Some(dir.join("data")), before: Some(before), ..setup });
        broker.launch();
        let opened = Self { broker, dir, clock, admin_credentials };
        wait("the broker serves", PATIENCE, || opened.run(admin_credentials, &["delayed", "list", "orders"]).is_ok());
        opened
    }

    /// The JSON documents that a command prints, or its error.
    fn run(&self, credentials: &[&str], args: &[&str]) -> Result<Vec<Value>, String> {
        let mut command = Command::new(hqueue());
        command.args(args).args(credentials).args(["--format=json", "--connect", &self.broker.url()]);
        let done = command.current_dir(self.dir).envs(self.clock.clone()).output().unwrap();
        if !done.status.success() {
            return Err(String::from_utf8_lossy(&done.stderr).into_owned());
        }
        Ok(serde_json::Deserializer::from_slice(&done.stdout).into_iter().map(Result::unwrap).collect())
    }

    #[track_caller]
    fn admin(&self, args: &[&str]) -> Vec<Value> {
        self.run(self.admin_credentials, args).unwrap()
    }

    fn assert_answers_as_released(&self, expected: &Value) {
        for command in expected["commands"].as_array().unwrap() {
            let args: Vec<&str> = command["args"].as_array().unwrap().iter().map(|arg| arg.as_str().unwrap()).collect();
            assert_contains(&self.admin(&args).into(), &command["output"], &args.join(" "));
        }
        assert_contains(&self.admin(&["status", "orders"])[0]["subscriptions"], &expected["subscriptions"], "subscriptions");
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
    let (dir, expected, offset) = unpack("secured.tar.gz");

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
    let znodes: BTreeMap<String, String> = serde_json::from_slice(&fs::read(fixture("znodes.json")).unwrap()).unwrap();
    for (path, payload) in znodes.iter().filter(|(path, _)| *path != "/.sessions") {
        client.create(path, payload);
    }
    client.close();
    let (dir, expected, offset) = unpack("cluster.tar.gz");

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
