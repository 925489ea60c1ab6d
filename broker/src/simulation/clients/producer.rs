//! A producer of one key, which puts in every way that the protocol offers.

use std::time::Duration;

use hqueue_protocol::client::RpcClient;
use hqueue_protocol::generated::TPublishRequest;
use hqueue_protocol::rpc::{Method, Publish, PublishArgs, PublishMany, PublishManyArgs};
use hqueue_protocol::wire::Protocol;
use tokio::time::{Instant, sleep};

use crate::simulation::cluster::Cluster;
use crate::simulation::history::{Label, SharedHistory};
use crate::simulation::world::host::millis;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct Producer {
    cluster: Cluster,
    client: RpcClient,
    queue: &'static str,
    history: SharedHistory,
    last: Label,
    /// The share of messages that are too large for a socket's buffer.
    large_percent: u8,
}

impl Producer {
    pub fn new(cluster: &Cluster, queue: &'static str, history: &SharedHistory, key: u8, large_percent: u8) -> Self {
        let (client, last) = (cluster.client().with_call_timeout(CALL_TIMEOUT), Label { key, number: 0 });
        Self { cluster: cluster.clone(), client, queue, history: history.clone(), last, large_percent }
    }

    pub async fn run(mut self, until: Instant) {
        while Instant::now() < until {
            match fastrand::u8(..16) {
                0 => self.change_broker(),
                1 => self.client.reorder_replies(),
                2..6 => self.put_pipelined().await,
                6..11 => self.put_many().await,
                _ => self.put_with_retries().await,
            }
            sleep(millis(0..800)).await;
        }
    }

    fn change_broker(&mut self) {
        self.client = self.cluster.client().with_call_timeout(CALL_TIMEOUT);
    }

    fn next(&mut self) -> (Label, TPublishRequest) {
        self.last.number += 1;
        self.history.lock().sent.insert(self.last, Instant::now());
        let messages = vec![self.last.message(if fastrand::u8(..100) < self.large_percent { 500_000 } else { 20 })];
        let key = format!("key-{}", self.last.key).into_bytes();
        (self.last, TPublishRequest::new(messages, None, key, None, None, None, None, None, None, None, None))
    }

    async fn put_pipelined(&mut self) {
        let mut calls = Vec::new();
        for _ in 0..fastrand::u8(1..5) {
            let (label, request) = self.next();
            let args = Publish::encode_args(Protocol::Binary, &PublishArgs { queue_name: self.queue.into(), request });
            calls.extend(self.client.start(Publish::NAME, args.into()).await.map(|call| (label, call)));
            sleep(millis(0..30)).await;
        }
        for (label, call) in calls {
            if let Ok(Ok(result)) = call.reply().await.map(|body| Publish::decode_result(Protocol::Binary, &body).unwrap()) {
                self.history.lock().acknowledge(label, result);
            }
        }
    }

    async fn put_many(&mut self) {
        let (labels, requests): (Vec<_>, _) = (0..fastrand::u8(1..5)).map(|_| self.next()).unzip();
        let outcomes = self.client.call::<PublishMany>(&PublishManyArgs { queue_name: self.queue.into(), requests }).await;
        for (label, outcome) in labels.into_iter().zip(outcomes.unwrap_or_default()) {
            outcome.result.into_iter().for_each(|result| self.history.lock().acknowledge(label, result));
        }
    }

    /// Repeats one put with an idempotency key, through any broker.
    pub async fn put_with_retries(&mut self) {
        let (label, mut request) = self.next();
        request.idempotency_key = Some(format!("{label:?}").into());
        let args = PublishArgs { queue_name: self.queue.into(), request };
        let alters = self.history.lock().alters;
        for _ in 0..8 {
            if let Ok(result) = self.client.call::<Publish>(&args).await {
                return self.history.lock().acknowledge(label, result);
            }
            self.change_broker();
            sleep(millis(0..500)).await;
            // The attempt may still be in progress, and a repeat in a new partition would overtake it. See docs/producers.md.
            if self.history.lock().alters != alters {
                return;
            }
        }
    }
}
