//! The data of commit e6430ea opens with nothing missing. `tests/postgres` includes this file too.

use std::path::Path;

use hqueue_protocol::JobId;
use hqueue_protocol::generated::{TFinishedJobs, TPush, TRegistration};
use hqueue_tests::gateway::registration;
use hqueue_tests::stream::Stream;
use hqueue_tests::{PATIENCE, Setup, wait};
use serde_json::Value;

use super::fourth_release::wait_for_lag;
use super::opened::{Opened, unpack_timed};
use super::sixth_release::LATER_SECONDS;

/// `restore` gets the unpacked archive, and returns the setup of a broker that serves it.
pub(crate) fn assert_opens(archive: &str, restore: impl FnOnce(&Path) -> Setup) {
    let (dir, expected, offset) = unpack_timed(archive);
    let setup = restore(dir.path());
    let open = |offset: i64| {
        let opened = Opened::start(dir.path(), offset, setup.clone(), &[]);
        opened.wait_until_online(["orders", "jobs", "jobs.dlq", "q"]);
        opened
    };

    let mut early = open(offset);
    // This repeat differs only in a tracing header, so it stores nothing.
    early.admin(&["put", "orders", "--topic=t", "--idempotency-key=once", "--header=traceparent=second", "once"]);
    wait_for_lag(&early, "orders", 1);
    wait_for_lag(&early, "jobs", 0);
    wait("the stack traces are loaded", PATIENCE, || {
        early.admin(&["attempts", "jobs", "tasks", "--outcome=failed"]).iter().all(|attempt| attempt["trace"].is_string())
    });
    early.assert_answers_as_released(&expected);
    assert_listed_jobs_wait_for_their_worker(&early);
    assert_only_the_lost_job_runs_again(&early, &expected);
    early.broker.stop();

    // Once its due time has passed, only the history tells a cancelled job from a released one.
    let due = open(offset + LATER_SECONDS);
    for (queue, job, state) in [
        ("jobs", "scheduled", "queued"),
        ("jobs", "released", "succeeded"),
        ("jobs", "cancelled", "skipped"),
        ("jobs", "replaced", "skipped"),
        ("q", "reported", "succeeded"),
        ("q", "lost", "succeeded"),
        ("q", "by topic", "dead"),
        ("q", "by key", "dead"),
    ] {
        wait(&format!("the job {job:?} is {state}"), PATIENCE, || {
            due.run(&[], &["job", queue, job_id(&expected, job)]).is_ok_and(|status| status[0]["state"] == state)
        });
    }
}

fn job_id<'a>(expected: &'a Value, job: &str) -> &'a str {
    expected["jobs"][job].as_str().unwrap()
}

/// Another worker gets only a new job. The stored skip of its task ends before it.
fn assert_listed_jobs_wait_for_their_worker(opened: &Opened<'_>) {
    opened.admin(&["put", "q", "--topic=bad", "--key=new", r#"{"name":"new"}"#]);
    let mut other = Stream::worker(&opened.broker, "tasks", 1, &[]);
    finish_job(&mut other, "new");
    wait("the new job is finished", PATIENCE, || !opened.admin(&["attempts", "q", "tasks", "--outcome=delivered"]).is_empty());
}

/// The fixture's worker returns, and reports one of its four jobs with the stored epoch. Stored skips select two others.
fn assert_only_the_lost_job_runs_again(opened: &Opened<'_>, expected: &Value) {
    let Ok(JobId::Stored { partition, id }) = job_id(expected, "reported").parse() else { panic!("the job was not delayed") };
    let report = TFinishedJobs {
        partition_i_d: Some(partition),
        epoch: expected["worker"]["epoch"].as_i64(),
        runs: Some([&id.timestamp.to_be_bytes()[..], &id.sequence.to_be_bytes(), &1_u16.to_be_bytes()].concat()),
        ..TFinishedJobs::default()
    };
    let request = TRegistration {
        worker_i_d: expected["worker"]["id"].as_str().map(str::to_owned),
        finished: Some(vec![report]),
        ..registration("tasks", "")
    };
    let (mut worker, _) = Stream::try_attach(&opened.broker, "host-2", request).unwrap();
    assert_eq!(finish_job(&mut worker, "lost").may_have_run, Some(true));
    wait_for_lag(opened, "q", 0);
}

/// Answers the next push, which must have only the job with this argument.
fn finish_job(worker: &mut Stream, name: &str) -> TPush {
    let mut pushes = worker.pushes();
    let messages = pushes.iter().flat_map(|push| push.messages.iter().flatten());
    let arguments = messages.map(|message| serde_json::from_slice::<Value>(message.value.as_ref().unwrap()).unwrap());
    assert_eq!(arguments.map(|arguments| arguments["name"].clone()).collect::<Vec<_>>(), [name]);
    worker.answer(&pushes[0]);
    pushes.remove(0)
}
