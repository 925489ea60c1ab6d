//! The `tput-1k` load, counted at an SDK subscriber.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use hqueue::{Listeners, Message, NewMessage, PublishOptions, Queue, Subscription, Target};
use serde_json::json;
use tokio::task::JoinSet;

use super::broker::{Broker, QUEUE};
use super::{BATCH, failed, rate, value, wrk};
use crate::failure::Outcome;
use crate::report::Figures;
use crate::scenarios::Bench;

const PRODUCERS: i16 = 4;
const IN_FLIGHT: i16 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Variant {
    Plain,
    Tls,
    Idempotent,
    Http,
}

pub(super) async fn measure(bench: &Bench, variant: Variant) -> Outcome<Figures> {
    let broker = Broker::start(&bench.places, variant == Variant::Tls).await?;
    let received = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&received);
    let listener = Listeners::batch(move |messages: &[Message]| {
        counter.fetch_add(messages.len() as u64, Ordering::Relaxed);
        Ok(())
    });
    let queue = broker.connect().await?.queue(QUEUE).map_err(failed)?;
    let mut subscriber = queue.create_subscriber(Subscription::new("receiver"), listener);
    if let Some(acceptor) = broker.acceptor.clone() {
        subscriber = subscriber.tls(acceptor);
    }
    subscriber.start().await.map_err(failed)?;
    if variant == Variant::Http {
        let body = json!({ "messages": vec![json!({ "topic": "t", "value": value() }); BATCH] });
        let url = format!("http://{}/api/v1/queues/{QUEUE}/messages", broker.http);
        let _load = wrk::post(bench, &url, &body.to_string(), PRODUCERS * IN_FLIGHT)?;
        return rate(bench, &received).await;
    }
    let mut producers = JoinSet::new();
    for _ in 0..PRODUCERS {
        let queue = broker.connect().await?.queue(QUEUE).map_err(failed)?;
        for _ in 0..IN_FLIGHT {
            producers.spawn(put_until_error(queue.clone(), variant));
        }
    }
    tokio::select! {
        figures = rate(bench, &received) => figures,
        Some(ended) = producers.join_next() => Err(ended.map_or_else(failed, failed)),
    }
}

async fn put_until_error(queue: Queue, variant: Variant) -> hqueue::Error {
    let messages = vec![NewMessage::new("t", value()); BATCH];
    loop {
        let error = if variant == Variant::Idempotent {
            let options = PublishOptions::new().idempotency_key(fastrand::u128(..).to_string());
            queue.publish(Target::Any, &messages, &options).await.err()
        } else {
            queue.put_batch(&messages).await.err()
        };
        if let Some(error) = error {
            return error;
        }
    }
}
