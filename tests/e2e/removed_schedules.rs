//! A schedule that was removed from the workers' code is suspended.

use hqueue_tests::Broker;
use hqueue_tests::http::{Http, text};
use hqueue_tests::schedules::{attach_worker, pending, put_named, wait_until_suspended};
use serde_json::json;

/// Has the schedules `coded`, which a worker has declared and another has dropped, and `manual`.
fn after_a_deployment() -> Broker {
    let broker = Broker::start();
    broker.create("q", 3);
    put_named(&broker, "coded", &["--every=1h"]);
    put_named(&broker, "manual", &["--every=2h"]);
    let old = attach_worker(&broker, "old", Some(&["coded"]));
    let _new = attach_worker(&broker, "new", Some(&[]));
    // The worker's declaration, whose reply shows that the schedule is marked.
    put_named(&broker, "coded", &["--every=1h"]);
    drop(old);
    wait_until_suspended(&broker, &["coded"]);
    broker
}

#[test]
fn a_suspended_schedule_is_listed_as_such_and_is_no_job_or_definition() {
    let broker = after_a_deployment();
    let listed = pending(&broker, &[]);
    let [manual, coded] = &listed[..] else { panic!("{listed:?}") };
    assert!(text(&coded["deliver_at"]) < text(&manual["deliver_at"]), "{listed:?}");
    assert_eq!(Http::new(&broker).get("queues/q/delayed")["delayed"], json!(listed));
    let table = broker.run(&["delayed", "list", "q"]).text().to_owned();
    assert!(table.ends_with(&format!("\tcoded\tevery 1h, suspended since {}\n", text(&coded["suspended_at"]))), "{table}");

    let jobs = Http::new(&broker).get("queues/q/subscribers/tasks/job-list?state=scheduled")["jobs"].clone();
    assert_eq!((jobs.as_array().unwrap().len(), &jobs[0]["job_id"]), (1, &manual["job_id"]));
    let definitions = broker.run(&["definitions"]).text().to_owned();
    assert!(definitions.contains("manual") && !definitions.contains("coded"), "{definitions}");
}

#[test]
fn a_worker_that_declares_the_schedule_or_does_not_say_ends_the_suspension() {
    let mut broker = after_a_deployment();
    let due = pending(&broker, &[])[1]["deliver_at"].clone();
    broker.kill();
    broker.restart();
    let _new = attach_worker(&broker, "new", Some(&[]));
    for keys in [None, Some(&["coded"][..])] {
        wait_until_suspended(&broker, &["coded"]);
        let _other = attach_worker(&broker, "other", keys);
        wait_until_suspended(&broker, &[]);
        assert_eq!(pending(&broker, &[])[0]["deliver_at"], due);
    }
}

#[test]
fn a_definition_takes_a_suspended_schedule_over() {
    let broker = after_a_deployment();
    let schedule = json!({"name": "n", "key": "coded", "topic": "t", "value": "coded", "every": "1h"});
    Http::new(&broker).post("queues/q/definition", json!({"schedules": [schedule]}));
    wait_until_suspended(&broker, &[]);
}
