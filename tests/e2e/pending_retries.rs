//! A retry is stored as a pending dead letter, and lasts until its job ends.

use hqueue_tests::attempts::rejection;
use hqueue_tests::clock::LateClock;
use hqueue_tests::deferred::run;
use hqueue_tests::http::{Http, text};
use hqueue_tests::job_changes::{Hook, PendingChanges, change, enqueue, listed, reach, wait_for_letters};
use hqueue_tests::letters::{letters, values};
use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, Setup, wait};
use serde_json::json;

fn start() -> Broker {
    let broker = Broker::start();
    broker.create("q", 2);
    broker
}

#[test]
fn retries_and_cancellations_survive_a_kill() {
    let mut broker = start();
    let changes = PendingChanges::begin(&broker);
    broker.kill();
    broker.restart();
    changes.check_pending(&broker);
    changes.finish(&broker);
}

#[test]
fn a_backup_keeps_retries_pending_and_jobs_cancelled() {
    let mut broker = start();
    let changes = PendingChanges::begin(&broker);
    let copy = tempfile::tempdir().unwrap();
    broker.run(&["backup", copy.path().to_str().unwrap()]).text();
    broker.kill();
    let restored = Broker::with(Setup { data: Some(copy.path().to_owned()), ..Setup::default() });
    changes.check_pending(&restored);
    changes.finish(&restored);
}

#[test]
fn dropping_the_last_ordinary_letter_and_restarting_keeps_a_retry() {
    let mut broker = start();
    let hook = Hook::subscribe(&broker);
    let [retried, _] = ["dead-retried", "dead-dropped"].map(|value| enqueue(&broker, "mail", value));
    wait_for_letters(&broker, 2);
    broker.wait_for_no_lag("q", "tasks");
    run(&broker, "pause q tasks").text();
    hook.repair();
    change(&broker, "retry", &retried);
    assert_eq!(values(&letters(&broker, "q", "tasks")), ["dead-dropped"]);
    run(&broker, "dlq drop q tasks --yes").text();

    broker.stop();
    broker.restart();
    assert!(letters(&broker, "q", "tasks").is_empty());
    assert_eq!(listed(&broker, "queued", ""), [retried.as_str()]);
    run(&broker, "unpause q tasks").text();
    reach(&broker, &retried, "succeeded");
    assert_eq!(hook.runs(), ["dead-dropped", "dead-retried", "dead-retried"]);
}

#[test]
fn a_retried_job_does_not_wait_for_a_clock_that_has_stepped_back() {
    let (clock, broker) = LateClock::start(Setup::default());
    let hook = Hook::subscribe(&broker);
    let job = enqueue(&broker, "mail", "dead-retried");
    wait_for_letters(&broker, 1);
    run(&broker, "pause q tasks").text();
    hook.repair();
    change(&broker, "retry", &job);
    clock.set("-490m");
    assert_eq!(listed(&broker, "queued", ""), [job.as_str()]);
    run(&broker, "unpause q tasks").text();
    reach(&broker, &job, "succeeded");
}

#[test]
fn a_webhook_gets_several_attempts_with_the_same_id_and_others_get_none() {
    let broker = start();
    let billing = Receiver::start(|number, _| match number {
        0 => rejection("no stock"),
        1 | 2 => status("500"),
        _ => status("200"),
    });
    broker.subscribe("q", "billing", &billing.url(), &[("retry-min", "10ms"), ("retry-max", "20ms")]);
    let other = Hook::subscribe(&broker);
    let job = enqueue(&broker, "paid", "order");
    let http = Http::new(&broker);
    wait("the dead letter is stored", PATIENCE, || letters(&broker, "q", "billing").len() == 1);

    assert_eq!(http.post(&format!("queues/q/jobs/{job}/retry?subscriber=billing"), "")["applied"], true);
    wait("the job succeeds", PATIENCE, || http.get(&format!("queues/q/jobs/{job}?subscriber=billing"))["state"] == "succeeded");
    let ids: Vec<_> = billing.requests().iter().map(|request| request.headers["webhook-id"].clone()).collect();
    assert_eq!(ids, [ids[0].as_str(); 4]);
    assert!(letters(&broker, "q", "billing").is_empty());
    broker.wait_for_no_lag("q", "tasks");
    assert_eq!(other.runs(), ["order"]);
}

#[test]
fn a_producers_own_retry_header_means_nothing_and_reaches_the_handler() {
    let mut broker = start();
    let hook = Hook::subscribe(&broker);
    // These are the headers of a pending letter that is due.
    let message = json!({"topic": "mail", "value": "dead", "headers": {"hq-retry": "0 1 2", "hq-attempts": "+1"}});
    let receipt = Http::new(&broker).post("queues/q/messages", json!({"messages": [message]}));
    let job = text(&receipt["job_ids"][0]);
    wait_for_letters(&broker, 1);
    broker.wait_for_no_lag("q", "tasks");
    broker.stop();
    broker.restart();
    assert_eq!(listed(&broker, "dead", ""), [job]);

    change(&broker, "retry", job);
    hook.receiver.wait_for(2);
    wait_for_letters(&broker, 1);
    hook.repair();
    change(&broker, "retry", job);
    reach(&broker, job, "succeeded");
    let requests = hook.receiver.requests();
    assert_eq!(requests.len(), 3);
    for request in requests {
        assert!(request.headers["hq-headers"].split('&').any(|pair| pair == "hq-retry=0%201%202"), "{request:?}");
    }
}
