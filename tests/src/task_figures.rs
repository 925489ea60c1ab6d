//! Runs jobs of queue `q` on a stream, and reads the figures of its only subscriber.

use hqueue_protocol::generated::{TConsumerFrame, TPush, TPushFailure, TPushResult};
use serde_json::Value;

use crate::gateway::put_for_ids;
use crate::http::Http;
use crate::message::to_put;
use crate::stream::Stream;
use crate::{Broker, PATIENCE, wait};

pub const COUNTS: [&str; 5] = ["topic", "finished", "failed", "dead", "dead_letters"];

pub fn put(broker: &Broker, partition: i16, topics: &[&str]) {
    put_for_ids(&mut broker.gateway(), "q", partition, topics.iter().map(|topic| to_put(*topic, "{}")).collect()).unwrap();
}

pub fn list(broker: &Broker, list: &str, fields: &[&str]) -> Value {
    let status = Http::new(broker).get("queues/q/subscribers");
    let entries = status["subscribers"][0][list].as_array().into_iter().flatten();
    entries.map(|entry| fields.iter().map(|field| entry[field].clone()).collect::<Value>()).collect()
}

pub fn expect(broker: &Broker, name: &str, fields: &[&str], expected: Value) {
    wait(&format!("the {name} are {expected}"), PATIENCE, || list(broker, name, fields) == expected);
}

pub fn full_seconds(broker: &Broker) -> Option<f64> {
    list(broker, "workers", &["full_seconds"])[0][0].as_f64()
}

pub fn fail(worker: &mut Stream, push: &TPush, consumed: usize, failure: TPushFailure) {
    let result = TPushResult::new(push.push_i_d, consumed as i32, failure.0, "no route".to_owned(), None, None, None, None);
    worker.write(&TConsumerFrame::new(vec![result], None, None, None, None));
}

/// Gives a push back for lack of a slot.
pub fn decline(worker: &mut Stream, slots: i32) {
    let result = TPushResult::new(worker.pushes()[0].push_i_d, 0, None, None, None, 0, None, None);
    worker.write(&TConsumerFrame::new(None, None, None, slots, None));
    worker.write(&TConsumerFrame::new(vec![result], None, None, None, None));
}

/// Runs this many jobs, and rejects those of task `bad`.
pub fn work(worker: &mut Stream, mut jobs: usize) {
    while jobs > 0 {
        for push in worker.pushes() {
            let messages = push.messages.as_ref().unwrap();
            if let Some(at) = messages.iter().position(|message| message.topic.as_deref() == Some(b"bad")) {
                fail(worker, &push, at, TPushFailure::REJECTED);
                jobs -= at + 1;
            } else {
                worker.answer(&push);
                jobs -= messages.len();
            }
        }
    }
}
