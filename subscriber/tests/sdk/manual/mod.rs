//! The examples of `docs/rust.md`, and the longer ones of the API reference. Each is a module here, exactly as it is printed.
//!
//! Doc comments in `src/` include the files that the page does not print.

mod batch;
mod jobs;
mod many;
mod produce;
mod pull;
mod put;
mod scan;
#[allow(dead_code, reason = "it reads files in the working directory, so it is only compiled")]
mod secured;
mod service;
mod subscribe;
#[allow(dead_code, reason = "its `main` connects to the default port")]
mod tasks;
mod unit;
#[allow(dead_code, reason = "its `sigterm` would take the signal from all tests")]
mod worker;

use hqueue::tasks::Tasks;
use hqueue::{Listeners, Position, Scan, Subscription};

// On the page, these are in `main.rs`, where the other examples find them as `super`.
use self::tasks::{Mail, SEND_MAIL, send_mail, sign_up};
use crate::support::{Broker, consumed};

#[test]
fn the_page_prints_exactly_these_examples() {
    let blocks = include_str!("../../../../docs/rust.md").split("```rust\n").skip(1);
    let printed: Vec<&str> = blocks.map(|rest| rest.split_once("```").unwrap().0).collect();
    let compiled = [
        include_str!("tasks.rs"),
        include_str!("unit.rs"),
        include_str!("worker.rs"),
        include_str!("put.rs"),
        include_str!("produce.rs"),
        include_str!("subscribe.rs"),
    ];
    assert_eq!(printed, compiled);
}

#[tokio::test]
async fn the_examples_put_and_consume() {
    let mut broker = Broker::start().await;
    let client = broker.connect().await;
    put::put(&client).await.unwrap();
    put::put(&client).await.unwrap();
    produce::produce(&client).await.unwrap();
    assert_eq!(scan::count_paid(&client).await, Ok(101), "the repeated payment is stored once");

    let orders = client.queue("orders").unwrap();
    pull::report(&client).await.unwrap();
    consumed(&client, "orders", "report").await;
    subscribe::subscribe(&broker.connect().await, consumed(&client, "orders", "mailer")).await.unwrap();
    jobs::work(&broker.connect().await, consumed(&client, "orders", "encoder")).await.unwrap();

    let subscription = Subscription::new("search").from(Position::Earliest);
    let mut indexer = orders.create_subscriber(subscription, Listeners::batch(batch::Indexer)).attach();
    indexer.start().await.unwrap();
    client.run(consumed(&client, "orders", "search")).await.unwrap();
    broker.stop().await;
}

#[tokio::test]
async fn the_service_relays_and_stops() {
    let mut broker = Broker::start().await;
    let orders = broker.queue("orders", 1).await;
    orders.put("paid", "order 17").await.unwrap();
    let client = broker.connect().await;
    service::serve(&broker.connect().await, consumed(&client, "orders", "billing")).await.unwrap();
    let mut invoices = client.queue("invoices").unwrap().queue_scanner(Scan::all()).await.unwrap();
    assert_eq!(invoices.next().await.unwrap().unwrap().value, "order 17");
    broker.stop().await;
}

#[tokio::test]
async fn the_tasks_are_enqueued_and_run() {
    let mut broker = Broker::start().await;
    let client = broker.connect().await;
    let jobs = Tasks::with_client("jobs", &client);
    sign_up(&jobs, "acme").await.unwrap();
    let spawned = jobs.clone();
    let newsletter = tokio::spawn(async move { many::send_newsletter(&spawned, &["a".to_owned(), "b".to_owned()]).await });
    assert_eq!(newsletter.await.unwrap(), Ok(2));
    worker::work(&jobs, "localhost".to_owned(), consumed(&client, "jobs", "tasks")).await.unwrap();
    assert_eq!(jobs.cancel("trial", Some("acme")).await, Ok(true));
    broker.stop().await;
}
