//! The data of commit c9cccdb opens with nothing missing. `tests/postgres` includes this file too.

use std::collections::BTreeMap;
use std::path::Path;

use hqueue_protocol::generated::{THQueueAdminServiceSyncClient, TRegistration};
use hqueue_tests::gateway::registration;
use hqueue_tests::stream::Stream;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{PATIENCE, Setup, wait, wait_for};
use serde_json::Value;

use super::fourth_release::{assert_each_once, assert_key_order, values, wait_for_lag};
use super::opened::{Opened, assert_contains, unpack_timed};

/// Longer than the longest stored wait, which is two days.
const LATER_SECONDS: i64 = 3 * 86_400;
/// Due times are converted between two clocks, which a busy machine reads at different moments. The waits are hours long.
const DUE_TOLERANCE_MS: u64 = 5000;

/// The webhook of one queue. It accepts everything, and keeps its requests across the broker's restarts.
struct Hook {
    queue: String,
    unfinished: Vec<String>,
    receiver: Receiver,
}

/// `restore` gets the unpacked archive, and returns the setup of a broker that serves it.
pub(crate) fn assert_opens(archive: &str, restore: impl FnOnce(&Path) -> Setup) {
    let (dir, expected, offset) = unpack_timed(archive);
    let setup = restore(dir.path());
    let unfinished: BTreeMap<String, Vec<String>> = serde_json::from_value(expected["unfinished"].clone()).unwrap();
    let hooks: Vec<_> = unfinished.into_iter().map(|(queue, values)| Hook::start(queue, values)).collect();
    let open = |offset: i64, setup: Setup| {
        let opened = Opened::start(dir.path(), offset, setup, &[]);
        opened.wait_until_online(hooks.iter().map(|hook| hook.queue.as_str()));
        opened.wait_until_online(["orders", "events", "q", "lettered", "lettered.dlq"]);
        opened
    };

    let mut held = open(offset, holding_delivery(setup.clone()));
    held.assert_answers_as_released(&expected);
    assert_waits_are_kept(&held, &expected);
    wait("status advises a seek after the wider filter", PATIENCE, || {
        held.admin(&["status", "orders"])[0].to_string().contains("hqueue seek orders widened")
    });
    for hook in &hooks {
        held.admin(&["set_subscriber", &hook.queue, "hook", "--address", &hook.receiver.url()]);
    }
    held.admin(&["enable", "closed"]);
    held.broker.stop();

    let mut early = open(offset, setup.clone());
    assert_job_is_kept_for_its_worker(&early);
    for hook in &hooks {
        hook.assert_only_ready_messages_arrive(&early);
    }
    assert_outages_end(&early, &expected);
    assert_eq!(values(&early.admin(&["dlq", "list", "skipped", "hook"])), ["hung 0", "hung 1"]);
    early.broker.stop();

    let due = open(offset + LATER_SECONDS, setup);
    for hook in &hooks {
        hook.assert_the_rest_arrives(&due);
    }
    assert_delayed_puts_are_released(&due);
    assert_eq!(values(&due.admin(&["dlq", "list", "lettered", "hook"])), ["rejected kept"]);
}

/// Keeps the broker from calling the stored addresses. The webhooks are not paused, because `resume` would end their waits.
pub(crate) fn holding_delivery(mut setup: Setup) -> Setup {
    setup.flags.push("--hold-delivery".to_owned());
    setup
}

impl Hook {
    fn start(queue: String, unfinished: Vec<String>) -> Self {
        Self { queue, unfinished, receiver: Receiver::start(|_, _| status("200")) }
    }

    /// Whether an unfinished message waits only for a working endpoint.
    fn is_ready(&self, value: &str) -> bool {
        match self.queue.as_str() {
            "ready" | "suspected" | "announced" | "unsent" => true,
            "waking" | "reordered" => value != "deferred 0",
            _ => false,
        }
    }

    /// Whether a failure has counted against this message.
    fn has_used_an_attempt(&self, value: &str) -> bool {
        match self.queue.as_str() {
            "keyed" | "ordered" | "ready" => value == "failed 0",
            "unordered" => value.starts_with("failed"),
            _ => false,
        }
    }

    fn assert_only_ready_messages_arrive(&self, opened: &Opened<'_>) {
        let ready: Vec<_> = self.unfinished.iter().filter(|value| self.is_ready(value)).cloned().collect();
        wait_for_lag(opened, &self.queue, self.unfinished.len() - ready.len());
        assert_each_once(&self.receiver.requests(), &self.queue, &ready);
    }

    fn assert_the_rest_arrives(&self, opened: &Opened<'_>) {
        let queue = self.queue.as_str();
        if queue == "blocked" {
            assert!(self.receiver.requests().is_empty(), "a blocked message was sent before `resume`");
            opened.admin(&["resume", queue, "hook"]);
        }
        wait_for_lag(opened, queue, 0);
        let requests = self.receiver.requests();
        match queue {
            "expiring" => assert!(requests.is_empty(), "an expired message was sent"),
            "ordered" => assert_eq!(self.receiver.bodies(), self.unfinished),
            "unordered" | "reordered" => assert_each_once(&requests, queue, &self.unfinished),
            _ => {
                assert_each_once(&requests, queue, &self.unfinished);
                assert_key_order(&requests, queue, &self.unfinished);
            }
        }
        for request in &requests {
            let attempt = if self.has_used_an_attempt(&request.body) { "2" } else { "1" };
            assert_eq!(request.headers["hq-attempt"], attempt, "the attempt of {:?} in {queue}", request.body);
        }
    }
}

/// The waiting messages have their reasons, errors, attempts and due times.
fn assert_waits_are_kept(opened: &Opened<'_>, expected: &Value) {
    for (queue, released) in expected["jobs"].as_object().unwrap() {
        let jobs = wait_for(&format!("the record of {queue} is loaded"), PATIENCE, || {
            let jobs = opened.broker.admin().list_jobs(queue.as_str().into(), "hook".into(), 100).ok()?;
            jobs.waiting.filter(|waiting| !waiting.is_empty())
        });
        assert_contains(&opened.admin(&["jobs", queue, "hook"])[0]["waiting"], released, queue);
        for (job, due_ms) in jobs.iter().zip(expected["due_ms"][queue].as_array().unwrap()) {
            let shift_ms = job.due_ms.unwrap().abs_diff(due_ms.as_i64().unwrap());
            assert!(shift_ms <= DUE_TOLERANCE_MS, "a due time in {queue} has moved by {shift_ms} ms");
        }
    }
}

/// The worker `first` was running a job. It is pushed again only after that worker has returned without it.
fn assert_job_is_kept_for_its_worker(opened: &Opened<'_>) {
    let attach = |worker: &str| {
        let request = TRegistration { worker_i_d: Some(worker.to_owned()), ..registration("s", "") };
        Stream::try_attach(&opened.broker, worker, request).unwrap().0
    };
    opened.admin(&["put", "q", "--topic=t", "--key=new", "new"]);
    let mut second = attach("second");
    assert_eq!(consume(&mut second), ["new"]);
    wait_for_lag(opened, "q", 2);
    drop(second);

    let mut first = attach("first");
    assert_eq!(consume(&mut first), ["running 0"]);
    wait_for_lag(opened, "q", 1);
}

/// Accepts the next pushes, and returns their values.
pub(crate) fn consume(worker: &mut Stream) -> Vec<String> {
    let mut values = Vec::new();
    for push in worker.pushes() {
        worker.answer(&push);
        for message in push.messages.unwrap() {
            values.push(String::from_utf8(message.value.unwrap()).unwrap());
        }
    }
    values
}

/// Each stored outage is announced once and ends once. The first event for `closed` was still unsent.
fn assert_outages_end(opened: &Opened<'_>, expected: &Value) {
    for target in ["events", "closed"] {
        let messages = wait_for(&format!("{target} has both events"), PATIENCE, || {
            opened.run(&[], &["scan", target]).ok().filter(|messages| messages.len() >= 2)
        });
        let topics: Vec<_> = messages.iter().map(|message| message["topic"].as_str().unwrap()).collect();
        assert_eq!(topics, ["subscriber.failing", "subscriber.recovered"], "{target}");
        let events: Vec<Value> = values(&messages).into_iter().map(|value| serde_json::from_str(value).unwrap()).collect();
        assert_eq!(events[1]["since"], events[0]["since"], "{target}");
        assert_eq!(events[1]["error"], events[0]["error"], "{target}");
        if target == "closed" {
            assert_eq!(events[0]["id"], expected["unsent_event"]);
        }
    }
}

/// A schedule releases one message for all the occurrences that it has missed, and stays pending.
fn assert_delayed_puts_are_released(opened: &Opened<'_>) {
    let expected = ["daily", "nightly", "trial", "unnamed"];
    let scan = || opened.admin(&["scan", "orders", "--topic=later"]);
    wait("the delayed puts are released", PATIENCE, || scan().len() >= expected.len());
    wait("only the schedules are pending", PATIENCE, || {
        let pending = opened.admin(&["delayed", "list", "orders"]);
        pending.iter().map(|put| put["name"].as_str()).eq([Some("nightly"), Some("daily")])
    });
    let messages = scan();
    let mut released = values(&messages);
    released.sort_unstable();
    assert_eq!(released, expected);
}
