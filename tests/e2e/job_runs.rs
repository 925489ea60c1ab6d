//! Why a job waits, and how its runs are listed.

use std::collections::BTreeSet;

use hqueue_protocol::generated::{TConsumerFrame, TPush, TPushFailure, TPushResult};
use hqueue_tests::attempts::{attempts, rejection};
use hqueue_tests::http::{Http, text};
use hqueue_tests::job_changes::{change, enqueue, reach, wait_for_letters};
use hqueue_tests::stream::Stream;
use hqueue_tests::webhook::Receiver;
use hqueue_tests::{Broker, PATIENCE, wait, wait_for};
use serde_json::{Value, json};

fn start(options: &[&str]) -> Broker {
    let broker = Broker::start();
    broker.create("q", 1);
    let common =
        ["add_subscriber", "q", "s", "--ordering", "key", "--retry-min", "1h", "--retry-max", "1h", "--worker-timeout", "5m"];
    broker.run(&[&common[..], options].concat()).text();
    broker
}

fn status(broker: &Broker, job: &str) -> Value {
    Http::new(broker).get(&format!("queues/q/jobs/{job}"))
}

#[track_caller]
fn wait_for_reason(broker: &Broker, job: &str, reason: &str) -> Value {
    wait_for(&format!("job {job} has the reason {reason}"), PATIENCE, || {
        Some(status(broker, job)).filter(|status| status["reason"] == reason)
    })
}

fn explained(broker: &Broker, job: &str) -> String {
    broker.run(&["explain", "q", job]).text().to_owned()
}

#[test]
fn a_job_waits_for_its_key_a_slot_or_its_next_attempt() {
    for per_key in [1, 2] {
        let broker = start(&["--batch-messages", "1", "--concurrency-per-key", &per_key.to_string()]);
        let mut worker = Stream::worker(&broker, "s", per_key + 1, &["report"]);
        let mut run = |key| (enqueue(&broker, "report", key), worker.pushes().remove(0));
        for _ in 0..per_key {
            run("acme");
        }
        let behind = enqueue(&broker, "report", "acme");
        wait_for_reason(&broker, &behind, "key_busy");
        assert!(explained(&broker, &behind).contains("its key is running as many jobs as it may"));

        let (failing, push) = run("bolt");
        let other = enqueue(&broker, "report", "core");
        wait_for_reason(&broker, &other, "slots_full");
        assert!(explained(&broker, &other).contains("every slot for its task is running a job"));
        assert_eq!(status(&broker, &behind)["reason"], "key_busy");

        let result = TPushResult::new(push.push_i_d, 0, TPushFailure::FAILED.0, "no".to_owned(), None, None, None, None);
        worker.write(&TConsumerFrame::new(vec![result], None, None, None, None));
        assert_eq!(wait_for_reason(&broker, &failing, "backoff")["state"], "retrying");
    }
}

#[test]
fn a_retried_letter_that_was_deferred_does_not_show_its_old_error() {
    let broker = Broker::start();
    broker.create("q", 1);
    let later = || Some("HTTP/1.1 429\r\nretry-after: 600\r\ncontent-length: 0\r\n\r\n".to_owned());
    let receiver = Receiver::start(move |number, _| if number == 0 { rejection("no stock") } else { later() });
    broker.subscribe("q", "tasks", &receiver.url(), &[("ordering", "key")]);
    let job = enqueue(&broker, "order", "a");
    reach(&broker, &job, "dead");
    wait_for_letters(&broker, 1);
    assert!(change(&broker, "retry", &job)["state"] != "dead");
    let deferred = wait_for_reason(&broker, &job, "deferred");
    assert_eq!(json!([deferred["state"], deferred["error"]]), json!(["retrying", null]));
    let sentence = explained(&broker, &job);
    assert!(sentence.contains("has deferred it") && sentence.contains("last error: ") && sentence.contains("429"), "{sentence}");
}

#[test]
fn a_run_that_was_cut_off_is_listed_and_is_no_attempt() {
    let mut broker = start(&["--history", "ttl"]);
    let mut worker = Stream::worker(&broker, "s", 1, &["report"]);
    let job = enqueue(&broker, "report", "a");
    worker.pushes();
    worker.write(&TConsumerFrame::new(None, true, None, None, None));
    worker.0.shutdown(std::net::Shutdown::Write).unwrap();
    wait("the run is listed", PATIENCE, || !attempts(&broker, &["--outcome", "cut_off"]).is_empty());
    for is_restarted in [false, true] {
        if is_restarted {
            broker.stop();
            broker.restart();
        }
        let listed = attempts(&broker, &[]);
        assert_eq!(attempts(&broker, &["--id", &job]), listed);
        let [run] = &listed[..] else { panic!("{listed:?}") };
        assert_eq!(json!([run["outcome"], run["topic"], run["attempt"]]), json!(["cut_off", "report", 1]));
        assert_eq!(attempts(&broker, &["--outcome", "cut_off"]), listed);
        assert_eq!(attempts(&broker, &["--outcome", "busy,failed"]), [] as [Value; 0]);
        let explanation = broker.run(&["explain", "q", &job, "--format", "json"]).text().to_owned();
        assert!(explanation.contains("the worker stopped before the job") && explanation.contains("cut_off"), "{explanation}");
        let status = status(&broker, &job);
        assert_eq!(json!([status["state"], status["attempts"], status["error"]]), json!(["queued", 0, null]));
    }
}

/// The id and the topic of each message.
fn messages_of(push: TPush) -> Vec<(String, String)> {
    let messages = push.messages.unwrap().into_iter().map(|message| (message.id.unwrap(), message.topic.unwrap()));
    let id_text = |id: hqueue_protocol::generated::TMessageID| format!("{}:{}", id.timestamp.unwrap(), id.sequence_i_d.unwrap());
    messages.map(|(id, topic)| (id_text(id), String::from_utf8(topic).unwrap())).collect()
}

/// The first ids of the successes of a task, from all pages.
fn successes(broker: &Broker, task: &str) -> BTreeSet<String> {
    let mut ids = BTreeSet::new();
    let mut cursor = String::new();
    loop {
        let page =
            Http::new(broker).get(&format!("queues/q/subscribers/s/attempts?outcome=delivered&task={task}&limit=7{cursor}"));
        for attempt in page["attempts"].as_array().unwrap() {
            assert!(attempt["topic"] == task && ids.insert(text(&attempt["id"]).to_owned()), "{page}");
        }
        let Some(next) = page["next_cursor"].as_str() else { return ids };
        cursor = format!("&cursor={next}");
    }
}

#[test]
fn the_successes_of_a_task_are_exactly_the_calls_that_carried_it() {
    const JOBS: usize = 600;
    for history in ["ttl", "none"] {
        let mut broker = start(&["--history", history, "--batch-messages", "8"]);
        let message = |number: usize| {
            let task = if number % 37 == 5 { "rare" } else { "common" };
            json!({"topic": task, "value": "v", "headers": {"hq-key": (number % 23).to_string()}})
        };
        Http::new(&broker).post("queues/q/messages", json!({"messages": (0..JOBS).map(message).collect::<Vec<_>>()}));
        let mut worker = Stream::worker(&broker, "s", 3, &[]);
        let mut calls: Vec<Vec<_>> = Vec::new();
        while calls.iter().map(Vec::len).sum::<usize>() < JOBS {
            for push in worker.pushes() {
                worker.answer(&push);
                calls.push(messages_of(push));
            }
        }
        broker.wait_for_no_lag("q", "s");
        if history == "ttl" {
            broker.stop();
            broker.restart();
        }
        for task in ["rare", "common", "absent"] {
            let carriers = calls.iter().filter(|call| call.iter().any(|(_, topic)| topic == task));
            assert_eq!(successes(&broker, task), carriers.map(|call| call[0].0.clone()).collect(), "{task}, {history}");
            assert_eq!(attempts(&broker, &["--task", task]), [] as [Value; 0]);
        }
        for attempt in attempts(&broker, &["--task", "rare", "--outcome", "delivered"]) {
            let id = text(&attempt["job_id"]).split_once('-').unwrap().1.replace('-', ":");
            assert!(calls.iter().flatten().any(|message| *message == (id.clone(), "rare".to_owned())), "{attempt}");
        }
        let table = broker.run(&["attempts", "q", "s", "--task", "rare", "--outcome", "delivered"]).text().to_owned();
        let rows: Vec<Vec<&str>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(rows[0][8..], ["TOPIC", "ERROR"], "{table}");
        assert!(rows[1..].iter().all(|row| row.last() == Some(&"rare")), "{table}");
        let mut inner = calls.iter().filter_map(|call| call.get(1..call.len() - 1)).flatten();
        let (id, _) = inner.find(|(_, topic)| topic == "rare").expect("a call has the task in its middle");
        assert_eq!(attempts(&broker, &["--id", id])[0]["topic"], "rare");
        let listed = attempts(&broker, &["--limit", "1000"]);
        let firsts = listed.iter().map(|attempt| (text(&attempt["id"]).to_owned(), text(&attempt["topic"]).to_owned()));
        assert_eq!(firsts.collect::<BTreeSet<_>>(), calls.iter().map(|call| call[0].clone()).collect());
    }
}
