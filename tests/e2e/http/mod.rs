//! The HTTP API.

mod access;
mod admin;
mod browse;
mod connections;
mod figures;
mod input;
mod publish;
mod pull;

use hqueue_tests::Broker;
use hqueue_tests::http::Http;

const MESSAGES: &str = "queues/q/messages";
const ONE_MESSAGE: &str = r#"{"messages":[{"topic":"t","value":"v"}]}"#;

/// A broker with the queue `q`.
fn start(partitions: i32) -> (Broker, Http) {
    let broker = Broker::start();
    broker.create("q", partitions);
    let http = Http::new(&broker);
    (broker, http)
}
