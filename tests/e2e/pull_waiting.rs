//! Pulling from a subscriber whose pushes have finished messages out of order.

use hqueue_tests::webhook::{Receiver, status};
use hqueue_tests::{Broker, PATIENCE, wait};

const DEFER: &str = "429\r\nretry-after: 3600\r\nwebhook-delivery: defer-message";

/// Defers every `step`th of these many messages, finishes the others and removes the endpoint. Returns the waiting values.
fn leave_waiting(broker: &Broker, messages: usize, step: usize) -> Vec<String> {
    let receiver =
        Receiver::start(move |_, request| status(if request.body.parse::<usize>().unwrap() % step == 0 { DEFER } else { "200" }));
    let values: Vec<String> = (0..messages).map(|number| number.to_string()).collect();
    broker.create("q", 1);
    broker.subscribe("q", "s", &receiver.url(), &[("ordering", "none")]);
    broker.put("q", 0, &values);
    wait("every message is tried", 3 * PATIENCE, || receiver.requests().len() >= messages);
    wait("the calls have ended", PATIENCE, || broker.subscription("q", "s").0.in_flight == Some(0));
    broker.run(&["set_subscriber", "q", "s", "--no-address"]).text();
    values.into_iter().step_by(step).collect()
}

fn poll(broker: &Broker, max: &str) -> Vec<String> {
    let lines = broker.run(&["poll", "q", "--name", "s", "--max", max, "--format", "json"]).json_lines();
    lines.iter().map(|line| line["value"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn neither_a_poll_nor_the_pushes_after_it_repeat_a_finished_message() {
    let mut broker = Broker::start();
    let waiting = leave_waiting(&broker, 100, 20);
    assert_eq!(poll(&broker, "2"), waiting[..2]);
    assert_eq!(broker.subscription("q", "s").0.lag_messages, Some(3));
    broker.stop();
    broker.restart();
    assert_eq!(poll(&broker, "2"), waiting[2..4]);
    broker.kill();
    broker.restart();

    let receiver = Receiver::start(|_, _| status("200"));
    broker.run(&["set_subscriber", "q", "s", "--address", &receiver.url()]).text();
    broker.put("q", 0, &["new"]);
    receiver.wait_for(1);
    broker.run(&["resume", "q", "s"]).text();
    broker.wait_for_no_lag("q", "s");
    assert_eq!(receiver.bodies(), ["new", "80"]);
}

#[test]
fn polls_get_the_waiting_messages_that_are_only_in_the_record() {
    let mut broker = Broker::with_flags(&["--memory-limit", "64MiB"]);
    let mut expected = leave_waiting(&broker, 4000, 2);
    broker.stop();
    broker.restart();
    broker.put("q", 0, &["new"]);
    expected.push("new".to_owned());
    let mut left = expected.len();
    for batch in expected.chunks(900) {
        assert_eq!(poll(&broker, "900"), batch);
        left -= batch.len();
        wait("the lag follows", PATIENCE, || broker.subscription("q", "s").0.lag_messages == left.try_into().ok());
    }
    assert!(poll(&broker, "900").is_empty());
}
