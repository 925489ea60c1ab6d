//! Starts a broker on a fixture, and compares its answers with the released ones. `tests/postgres` includes this file too.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use hqueue_tests::delayed::now_ms;
use hqueue_tests::webhook::Request;
use hqueue_tests::{Broker, PATIENCE, Setup, hqueue, wait};
use serde_json::Value;
use tempfile::TempDir;

/// From Debian's package faketime. Certificates, receipts and delays expire, so the programs run at the fixture's time.
const FAKETIME: &str = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1";

pub(crate) fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/fixtures").join(name)
}

pub(crate) fn unpack(archive: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    assert!(Command::new("tar").arg("-xzf").arg(fixture(archive)).arg("-C").arg(dir.path()).status().unwrap().success());
    dir
}

/// Equality, except that objects may have gained fields.
pub(crate) fn assert_contains(actual: &Value, released: &Value, path: &str) {
    match released {
        Value::Object(fields) => {
            fields.iter().for_each(|(name, value)| assert_contains(&actual[name], value, &format!("{path}.{name}")));
        }
        Value::Array(items) => {
            assert_eq!(actual.as_array().map(Vec::len), Some(items.len()), "length of {path}");
            items.iter().enumerate().for_each(|(n, item)| assert_contains(&actual[n], item, &format!("{path}[{n}]")));
        }
        _ => assert_eq!(actual, released, "{path}"),
    }
}

/// The directory, its `expected.json`, and the clock offset in seconds that leads to just after it was written.
pub(crate) fn unpack_timed(archive: &str) -> (TempDir, Value, i64) {
    let dir = unpack(archive);
    let (expected, offset) = read_expected(dir.path());
    (dir, expected, offset)
}

/// The same for a fixture that is already unpacked.
pub(crate) fn read_expected(dir: &Path) -> (Value, i64) {
    let expected: Value = serde_json::from_slice(&fs::read(dir.join("expected.json")).unwrap()).unwrap();
    let offset = expected["written"].as_i64().unwrap() + 30 - now_ms() / 1000;
    (expected, offset)
}

/// The environment that shifts a program's clock.
pub(crate) fn clock_at(offset_seconds: i64) -> [(&'static str, String); 3] {
    assert!(Path::new(FAKETIME).exists(), "Debian's package faketime is not installed");
    [("LD_PRELOAD", FAKETIME.into()), ("FAKETIME", format!("{offset_seconds:+}")), ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into())]
}

/// The same as a shell command.
pub(crate) fn export_clock(offset_seconds: i64) -> String {
    format!("export {}", clock_at(offset_seconds).map(|(name, value)| format!("{name}={value}")).join(" "))
}

/// The signature of a request under the secret of 32 bytes `fill`.
pub(crate) fn signature(request: &Request, fill: u8) -> String {
    let script = "import base64, hmac, sys; \
        print(base64.b64encode(hmac.digest(bytes([int(sys.argv[1])] * 32), sys.argv[2].encode(), 'sha256')).decode(), end='')";
    let signed = format!("{}.{}.{}", request.headers["webhook-id"], request.headers["webhook-timestamp"], request.body);
    let done = Command::new("python3").args(["-c", script, &fill.to_string(), &signed]).output().unwrap();
    format!("v1,{}", String::from_utf8(done.stdout).unwrap())
}

/// A broker on an unpacked fixture.
pub(crate) struct Opened<'a> {
    pub(crate) broker: Broker,
    dir: &'a Path,
    clock: [(&'static str, String); 3],
    admin_credentials: &'static [&'static str],
}

impl<'a> Opened<'a> {
    pub(crate) fn start(
        dir: &'a Path,
        clock_offset_seconds: i64,
        setup: Setup,
        admin_credentials: &'static [&'static str],
    ) -> Self {
        let clock = clock_at(clock_offset_seconds);
        let before = export_clock(clock_offset_seconds);
        let mut broker = Broker::prepared(Setup { data: Some(dir.join("data")), before: Some(before), ..setup });
        broker.launch();
        let opened = Self { broker, dir, clock, admin_credentials };
        wait("the broker serves", PATIENCE, || opened.run(admin_credentials, &["delayed", "list", "orders"]).is_ok());
        opened
    }

    pub(crate) fn wait_until_online<'q>(&self, queues: impl IntoIterator<Item = &'q str>) {
        for queue in queues {
            let scan = ["scan", queue, "--start", "latest"];
            wait(&format!("{queue} is online"), PATIENCE, || self.run(self.admin_credentials, &scan).is_ok());
        }
    }

    /// The JSON documents that a command prints, or its error.
    pub(crate) fn run(&self, credentials: &[&str], args: &[&str]) -> Result<Vec<Value>, String> {
        let mut command = Command::new(hqueue());
        command.args(args).args(credentials).args(["--format=json", "--connect", &self.broker.url()]);
        let done = command.current_dir(self.dir).envs(self.clock.clone()).output().unwrap();
        if !done.status.success() {
            return Err(String::from_utf8_lossy(&done.stderr).into_owned());
        }
        Ok(serde_json::Deserializer::from_slice(&done.stdout).into_iter().map(Result::unwrap).collect())
    }

    #[track_caller]
    pub(crate) fn admin(&self, args: &[&str]) -> Vec<Value> {
        self.run(self.admin_credentials, args).unwrap()
    }

    pub(crate) fn assert_answers_as_released(&self, expected: &Value) {
        for command in expected["commands"].as_array().unwrap() {
            let args: Vec<&str> = command["args"].as_array().unwrap().iter().map(|arg| arg.as_str().unwrap()).collect();
            assert_contains(&self.admin(&args).into(), &command["output"], &args.join(" "));
        }
        assert_contains(&self.admin(&["status", "orders"])[0]["subscriptions"], &expected["subscriptions"], "subscriptions");
    }
}
