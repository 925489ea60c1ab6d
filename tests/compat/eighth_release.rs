//! The data of commit 79ac601a opens with nothing missing. `tests/postgres` includes this file too.

use std::fs;
use std::path::Path;

use hqueue_protocol::generated::TRegistration;
use hqueue_tests::gateway::registration;
use hqueue_tests::stream::Stream;
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{PATIENCE, Setup, wait, wait_for};
use serde_json::Value;

use super::fifth_release::consume;
use super::fourth_release::{values, wait_for_lag};
use super::opened::{Opened, unpack_timed};
use super::sixth_release::LATER_SECONDS;

/// The jobs in the queue `jobs` that wait only for the end of the pause. A job's name is also its value.
const READY: [&str; 4] = ["dead, retried", "earlier", "later", "scheduled, retried"];
/// A dead job that was retried and failed again. Its next attempt is due in about an hour.
const BACKING_OFF: &str = "dead, failed again";
/// The cancelled jobs, with their queues.
const CANCELLED: [(&str, &str); 7] = [
    ("jobs", "dead, cancelled"),
    ("jobs", "queued, cancelled"),
    ("jobs", "queued, selected"),
    ("jobs", "retrying, cancelled"),
    ("jobs", "scheduled, cancelled"),
    ("q", "running, cancelled"),
    ("q", "running, selected"),
];

/// `restore` gets the unpacked archive, and returns the setup of a broker that serves it.
pub(crate) fn assert_opens(archive: &str, restore: impl FnOnce(&Path) -> Setup) {
    let (dir, expected, offset) = unpack_timed(archive);
    let setup = restore(dir.path());
    let receiver = Receiver::start(|_, _| status("200"));
    let open = |offset: i64| {
        let opened = Opened::start(dir.path(), offset, setup.clone(), &[]);
        opened.wait_until_online(["orders", "jobs", "jobs.dlq", "q"]);
        opened
    };

    let mut early = open(offset);
    assert_eq!(fs::read_to_string(early.broker.data().join("format")).unwrap(), "9\n");
    wait_for_lag(&early, "orders", 1);
    for job in READY {
        wait_for_state(&early, &expected, "jobs", job, "queued");
    }
    wait_for_state(&early, &expected, "jobs", BACKING_OFF, "retrying");
    early.assert_answers_as_released(&expected);
    assert_last_run_is_shown(&early, 1);

    early.admin(&["set_subscriber", "jobs", "tasks", "--address", &receiver.url()]);
    early.admin(&["unpause", "jobs", "tasks"]);
    for job in READY {
        wait_for_state(&early, &expected, "jobs", job, "succeeded");
    }
    // Only the job that is backing off is left.
    wait_for_lag(&early, "jobs", 1);
    assert_eq!(sorted_runs(&receiver), READY);
    assert_only_the_uncancelled_job_runs_again(&early);
    early.broker.stop();

    let due = open(offset + LATER_SECONDS);
    wait_for_state(&due, &expected, "jobs", BACKING_OFF, "succeeded");
    for (queue, job) in CANCELLED {
        assert_eq!(wait_for_state(&due, &expected, queue, job, "skipped")["reason"], "cancelled", "{job}");
    }
    assert_eq!(sorted_runs(&receiver), [&[BACKING_OFF][..], &READY].concat());
    assert_eq!(values(&due.admin(&["dlq", "list", "jobs", "tasks"])), ["dead"]);
    assert_last_run_is_shown(&due, 2);
}

/// Returns the job's status.
fn wait_for_state(opened: &Opened<'_>, expected: &Value, queue: &str, job: &str, state: &str) -> Value {
    let id = expected["jobs"][job].as_str().unwrap();
    wait_for(&format!("the job {job:?} is {state}"), PATIENCE, || {
        opened.run(&[], &["job", queue, id, "--subscriber=tasks"]).ok()?.pop().filter(|status| status["state"] == state)
    })
}

fn sorted_runs(receiver: &Receiver) -> Vec<String> {
    let mut runs = receiver.bodies();
    runs.sort();
    runs
}

/// The schedule has released `runs` messages, and names the last one.
fn assert_last_run_is_shown(opened: &Opened<'_>, runs: usize) {
    wait(&format!("the schedule shows its run number {runs}"), PATIENCE, || {
        let messages = opened.admin(&["scan", "orders"]);
        let schedule = opened.admin(&["delayed", "list", "orders"]).remove(0);
        let handle = messages.last().and_then(|message| message["headers"]["hq-delayed"].as_str()?.strip_suffix(".0"));
        messages.len() == runs && schedule["last_run_at"].is_string() && schedule["last_job_id"].as_str() == handle
    });
}

/// The fixture's worker returns without its three jobs, two of which were cancelled while they ran.
fn assert_only_the_uncancelled_job_runs_again(opened: &Opened<'_>) {
    let request = TRegistration { worker_i_d: Some("first".to_owned()), ..registration("tasks", "") };
    let (mut worker, _) = Stream::try_attach(&opened.broker, "host-1", request).unwrap();
    assert_eq!(consume(&mut worker), ["running"]);
    // The worker answers nothing else, so a cancelled job that was pushed would stay in the lag.
    wait_for_lag(opened, "q", 0);
}
