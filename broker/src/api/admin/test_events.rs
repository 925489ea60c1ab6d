//! Sends a test event to a subscriber's webhook. The broker that is asked sends it, whether or not it owns a partition.

use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::{SubscriberRecord, is_webhook};
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::stored::PutBatch;
use tokio::time::Instant;
use uuid::Uuid;

use super::subscriber_endpoints::SubscriberEndpoints;
use super::test_slots::TestSlots;
use crate::api::RequestContext;
use crate::api::context::Context;
use crate::api::subscribers::subscriber_records::SubscriberRecords;
use crate::catalog::Queue;
use crate::memory::limit;
use crate::refusal::Refusal;
use crate::subscription::{EndpointSpec, TestResponse};
use crate::time::Moment;
use crate::webhook::{Secrets, WebhookTarget};

#[derive(Clone, Debug)]
pub struct TestEventArgs {
    pub queue: String,
    pub subscriber: String,
    /// One of the subscriber's URLs, as it is listed. The default is the first.
    pub address: Option<String>,
    pub partition: i16,
    /// One message.
    pub message: PutBatch,
}

#[derive(Debug)]
pub struct TestResult {
    /// The URL without its secrets.
    pub address: String,
    pub duration: Duration,
    /// The response, or why there is none.
    pub response: Result<TestResponse, String>,
}

#[derive(Debug)]
pub struct TestEvents {
    broker: Arc<Context>,
    records: Arc<SubscriberRecords>,
    endpoints: SubscriberEndpoints,
    slots: TestSlots,
}

impl TestEvents {
    pub fn new(broker: Arc<Context>, records: Arc<SubscriberRecords>) -> Self {
        let endpoints = SubscriberEndpoints::new(broker.metadata.clone(), Arc::clone(&records));
        Self { broker, records, endpoints, slots: TestSlots::default() }
    }

    /// Uses a connection of its own, so the subscription's health, limits and history know nothing of it. Cancelling closes that connection.
    pub async fn send(&self, _: RequestContext, args: TestEventArgs) -> Result<TestResult, Refusal> {
        let TestEventArgs { queue, subscriber, address, partition, message } = args;
        let queue = self.broker.registry.find(queue.as_bytes()).await?;
        queue.check_partition(partition)?;
        limit::check_headers(message.most_headers())?;
        let (record, secrets) = self.settings(&queue, &subscriber).await?;
        let (address, displayed) = choose_url(&record, &subscriber, address.as_deref())?;
        if self.broker.hold_delivery {
            return Err(wrong_state("the broker calls no subscriber, because it was started with --hold-delivery"));
        }

        // A receiver may discard repeats. A random queue id makes the `webhook-id` unique, and real messages hardly reach this sequence.
        let target = WebhookTarget::resolve(address, displayed, &secrets, Uuid::new_v4()).map_err(wrong_state)?;
        let id = MessageId::new(Moment::now().0, i16::MAX);
        let message = message.seal(partition, || id).ok_or_else(|| Refusal::invalid("there is no message to send"))?;
        let spec = EndpointSpec::webhook(target);
        let connector = self.broker.transports.connector(&spec, &record.options, queue.name.as_str(), &subscriber);
        let mut transport = connector.transport();

        let slot = self.slots.take(queue.uid, &subscriber)?;
        let began = Instant::now();
        let response = tokio::select! {
            response = transport.send_test(message) => response,
            () = slot.lost() => Err(format!("no response within {:.0?}, when it had to make room for another test", began.elapsed())),
            () = self.broker.scope.stop.cancelled() => return Err(Refusal::busy("the broker is stopping")),
        };
        Ok(TestResult { address: spec.address, duration: began.elapsed(), response })
    }

    /// Reads the stored settings, so that a test follows a change that was just made through another broker.
    async fn settings(&self, queue: &Queue, name: &str) -> Result<(SubscriberRecord, Secrets), Refusal> {
        let mut record = self.records.require(queue, name).await?;
        loop {
            if let Some(secrets) = self.endpoints.read(queue.name.as_str(), name, record.secrets).await? {
                return Ok((record, secrets));
            }
            // A command deletes the former secrets once the record names others.
            let missing = record.secrets;
            record = self.records.require(queue, name).await?;
            if record.secrets == missing {
                return Err(wrong_state("the subscriber's webhook secrets are lost: give its address and its secrets again"));
            }
        }
    }
}

/// Returns its stored and its displayed form.
fn choose_url<'a>(record: &'a SubscriberRecord, subscriber: &str, wanted: Option<&str>) -> Result<(&'a str, String), Refusal> {
    let both = record.addresses.iter().map(String::as_str).zip(record.displayed_addresses());
    let (stored, urls): (Vec<_>, Vec<_>) = both.filter(|(address, _)| is_webhook(address)).unzip();
    if urls.is_empty() {
        return Err(wrong_state(format!(
            "subscriber {subscriber} is not a webhook: a test needs an http:// or https:// address"
        )));
    }
    let found =
        stored.into_iter().zip(urls.clone()).find(|(stored, url)| wanted.is_none_or(|wanted| wanted == *stored || wanted == url));
    found.ok_or_else(|| Refusal::not_found(format!("subscriber {subscriber} has no such URL; it has {}", urls.join(", "))))
}

fn wrong_state(message: impl std::fmt::Display) -> Refusal {
    Refusal::new(TErrorCode::WRONG_STATE, message)
}
