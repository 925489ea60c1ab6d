//! A name never drops the job of another task, or a schedule.

use hqueue_protocol::generated::{TErrorCode, THQueueServiceSyncClient};
use hqueue_tests::http::{Http, text};
use hqueue_tests::schedules::pending;
use hqueue_tests::{Broker, refusal};
use serde_json::{Value, json};

fn job_queue(partitions: i32) -> Broker {
    let broker = Broker::start();
    broker.create("q", partitions);
    broker.run(&["add_subscriber", "q", "tasks"]).text();
    broker
}

fn put(broker: &Broker, query: &str) -> Value {
    Http::new(broker).post(&format!("queues/q/raw?{query}"), "{}")
}

#[test]
fn a_job_that_would_drop_other_work_is_refused() {
    let broker = job_queue(2);
    put(&broker, "topic=index&key=k&name=doc&delay=1h");
    put(&broker, "topic=backup&key=k&name=backup&every=1d");
    let before = pending(&broker, &[]);
    for (query, detail) in [
        ("topic=preview&name=doc&delay=1h", "another task"),
        ("topic=preview&name=doc&delay=1h&if_pending=keep", "another task"),
        ("topic=preview&name=backup&every=1h", "another task"),
        ("topic=backup&name=backup&delay=1h", "a schedule has"),
        ("topic=backup&name=backup&delay=1h&if_pending=keep", "a schedule has"),
        ("topic=index&name=doc&every=1h&if_pending=keep", "in place of a schedule"),
    ] {
        Http::new(&broker).send("POST", &format!("queues/q/raw?key=k&{query}"), "{}").problem(409, detail);
    }
    assert_eq!(pending(&broker, &[]), before);
    assert_eq!(put(&broker, "topic=index&key=k&name=doc&every=1h")["replaced"], true);
}

#[test]
fn a_plain_put_replaces_whatever_has_its_name() {
    let broker = Broker::start();
    broker.create("q", 2);
    put(&broker, "topic=a&name=n&every=1h");
    assert_eq!(put(&broker, "topic=b&name=n&delay=1h&if_pending=keep")["duplicate"], true);
    assert_eq!(put(&broker, "topic=b&name=n&delay=1h")["replaced"], true);
}

#[test]
fn a_declared_schedule_leaves_the_job_of_its_name_pending_also_after_partitions_are_added() {
    let broker = job_queue(1);
    let tasks = ["a", "b", "c", "d", "e", "f"];
    let named = |task: &str, timing: &str| put(&broker, &format!("topic={task}&key={task}&name={task}&{timing}"));
    let jobs = tasks.map(|task| named(task, "delay=1h")["handle"].clone());
    broker.run(&["alter", "q", "--partitions=3", "--yes"]).text();
    for is_repeated in [false, true] {
        assert_eq!(tasks.map(|task| named(task, "every=1d")["replaced"] == true), [is_repeated; 6]);
    }
    assert_eq!(pending(&broker, &["--schedules"]).len(), tasks.len());
    for task in tasks {
        broker.run(&["delayed", "cancel", "q", "--name", task, "--key", task]).text();
    }
    let left = pending(&broker, &[]);
    assert_eq!(left.iter().map(|put| put["handle"].clone()).collect::<Vec<_>>(), jobs);
    assert!(left.iter().all(|put| put.get("name").is_none()), "{left:?}");
}

#[test]
fn a_definition_with_the_name_of_another_task_changes_nothing() {
    let broker = job_queue(2);
    put(&broker, "topic=index&name=n&delay=1h");
    let before = pending(&broker, &[]);
    let schedules = ["other", "n"].map(|name| json!({"name": name, "topic": "preview", "every": "1h"}));
    Http::new(&broker).send("POST", "queues/q/definition", json!({"schedules": schedules})).problem(409, "another task");
    assert_eq!(pending(&broker, &[]), before);
}

#[test]
fn a_cancel_by_name_refuses_the_id_of_a_job_but_no_name_that_looks_like_one() {
    let broker = job_queue(2);
    let cancel = |name: &str| broker.gateway().cancel_named("q".into(), name.to_owned(), Vec::new());
    let delayed = put(&broker, "topic=mail&delay=1h")["handle"].clone();
    let queued = put(&broker, "topic=mail")["job_ids"][0].clone();
    for job in [text(&delayed), text(&queued)] {
        let error = refusal(cancel(job));
        assert!(error.code == TErrorCode::INVALID && error.message.contains("cancel_job"), "{error:?}");
    }
    assert_eq!(pending(&broker, &[]).len(), 1);

    for name in ["d41d8cd98f00b204e9800998ecf8427e", "d41d8cd98f000001e9800998ecf8427e", "2027-01-09", "1-2-3"] {
        put(&broker, &format!("topic=mail&name={name}&delay=1h"));
        assert_eq!([cancel(name).unwrap(), cancel(name).unwrap()], [true, false], "{name}");
    }
    put(&broker, &format!("topic=mail&name={}&delay=1h", text(&queued)));
    assert!(cancel(text(&queued)).unwrap());
}
