//! A subscriber's attempts, and a scenario that every kind of cluster has to pass.

use serde_json::{Value, json};

use crate::http::{Http, text};
use crate::letters::letters;
use crate::webhook::{Receiver, status};
use crate::{Broker, PATIENCE, wait};

/// A response that dead-letters its message at once.
pub fn rejection(body: &str) -> Option<String> {
    Some(format!("HTTP/1.1 422\r\nwebhook-delivery: abort-message\r\ncontent-length: {}\r\n\r\n{body}", body.len()))
}

/// The attempts of subscriber `s` of queue `q`, newest first.
#[track_caller]
pub fn attempts(broker: &Broker, flags: &[&str]) -> Vec<Value> {
    broker.run(&[&["attempts", "q", "s", "--format", "json"], flags].concat()).json_lines()
}

/// Queue `q` must have two partitions, one on each broker.
pub fn list_and_repair_through_any_broker(brokers: &mut [Broker]) {
    let receiver = Receiver::start(|_, request| if request.body == "bad" { rejection("no stock") } else { status("200") });
    brokers[0].subscribe("q", "s", &receiver.url(), &[]);
    let delivered = [0, 1].map(|partition| brokers[0].put("q", partition, &["good", "bad"])[0].to_string());
    brokers[0].wait_for_no_lag("q", "s");
    for (partition, id) in ["0", "1"].into_iter().zip(&delivered) {
        brokers[0].run(&["resend", "q", "s", partition, id]).text();
        assert_eq!(attempts(&brokers[1], &["--id", id, "--partition", partition]).len(), 2);
    }
    let rejected = attempts(&brokers[0], &["--outcome", "rejected"]);
    assert!(rejected.len() == 2 && rejected.iter().all(|attempt| text(&attempt["error"]).contains("no stock")), "{rejected:?}");
    let dropped = Http::new(&brokers[1]).post("queues/q/subscribers/s/dead-letters/drop", json!({"filter": {"error": "stock"}}));
    assert_eq!((dropped, letters(&brokers[0], "q", "s").len()), (json!({"dropped": 2}), 0));

    brokers[1].stop();
    brokers[1].restart();
    wait("the broker has its partition again", PATIENCE, || {
        let partitions = brokers[1].status("q").partitions.unwrap_or_default();
        partitions[0].owner != partitions[1].owner && partitions.iter().all(|each| each.state.as_deref() == Some("online"))
    });
    wait("the failures of both brokers are listed", PATIENCE, || attempts(&brokers[0], &["--outcome", "rejected"]) == rejected);
    let topic = text(&rejected[0]["topic"]);
    let successes = attempts(&brokers[0], &["--outcome", "delivered"]);
    assert!(successes.len() == 4 && successes.iter().all(|attempt| attempt["topic"] == topic), "{successes:?}");
    assert_eq!(attempts(&brokers[1], &["--outcome", "delivered", "--topic", topic]), successes);
    assert_eq!(attempts(&brokers[1], &["--topic", topic]), rejected);
    for letter in &rejected {
        let path = format!("queues/q/partitions/{}/messages/{}/explain", letter["partition"], text(&letter["id"]));
        let state = || Http::new(&brokers[0]).send("GET", &path, "").body;
        wait("the dropped letter is explained", PATIENCE, || state().contains("letter_gone"));
    }
    brokers[0].run(&["delete_subscriber", "q", "s", "--yes"]).text();
    brokers[0].run(&["add_subscriber", "q", "s"]).text();
    assert_eq!(attempts(&brokers[1], &[]), [] as [Value; 0]);
}
