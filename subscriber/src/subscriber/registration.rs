//! Announces an endpoint to a broker and keeps the announcement alive.

use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::client::{ClientError, RpcClient};
use hqueue_protocol::generated::{TErrorCode, TRegistration};
use hqueue_protocol::rpc::{Renew, RenewArgs, Subscribe, SubscribeArgs, Unsubscribe, UnsubscribeArgs};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::endpoint::Endpoint;
use super::health::Monitor;
use crate::error::Error;

/// A registration is renewed so often; the broker keeps it for 10 s without.
const RENEWAL: Duration = Duration::from_secs(3);
/// The interval after a failure.
const QUICK_RENEWAL: Duration = Duration::from_millis(500);
/// For the broker's answer to `subscribe` and `renew`.
const ANSWER: Duration = Duration::from_secs(5);
/// The broker answers `unsubscribe` when the calls in flight are done, after 10 s at most.
const LEAVE: Duration = Duration::from_secs(12);

/// One endpoint of a subscription.
#[derive(Debug)]
pub(super) struct Registration {
    client: RpcClient,
    /// Each reply updates its queue id.
    request: TRegistration,
    endpoint: Endpoint,
    monitor: Arc<Monitor>,
}

impl Registration {
    pub(super) fn new(client: RpcClient, request: TRegistration, endpoint: Endpoint, monitor: Arc<Monitor>) -> Self {
        Self { client: client.with_call_timeout(ANSWER), request, endpoint, monitor }
    }

    /// Registers the endpoint, and returns the registration's id.
    async fn subscribe(&mut self) -> Result<i64, ClientError> {
        let Monitor { queue, subscriber, .. } = &*self.monitor;
        let address = self.endpoint.address(&self.client, subscriber).await?;
        let registration = TRegistration { address: Some(address.clone()), ..self.request.clone() };
        let registered = self.client.call::<Subscribe>(&SubscribeArgs { queue_name: queue.clone().into(), registration }).await?;
        tracing::info!(queue, subscriber, address, "registered");
        self.request.queue_i_d = registered.queue_i_d;
        self.monitor.warn(&registered.warnings.unwrap_or_default());
        self.monitor.connected(true);
        Ok(registered.registration_i_d.unwrap_or_default())
    }

    /// Of several brokers each is asked before one that could not help is an answer.
    async fn subscribe_somewhere(&mut self) -> Result<i64, Error> {
        let mut tried = 1;
        loop {
            let error = match self.subscribe().await {
                Ok(id) => return Ok(id),
                Err(error) => Error::from(error),
            };
            if !error.may_be_done_elsewhere() || tried >= self.client.addresses() {
                return Err(error);
            }
            tried += 1;
            tracing::debug!(queue = self.monitor.queue, subscriber = self.monitor.subscriber, %error, "retrying with another broker");
            self.client.leave_broker().await;
        }
    }

    /// Announces the endpoint and says how that went; keeps it announced until `leave`, then takes it back.
    pub(super) async fn run(mut self, ready: oneshot::Sender<Result<(), Error>>, leave: CancellationToken) {
        let subscribed = self.subscribe_somewhere().await;
        let id = subscribed.as_ref().ok().copied();
        // Nobody may wait any more: then `leave` is said.
        let _ = ready.send(subscribed.map(drop));
        if let Some(id) = id {
            self.keep(id, leave).await;
        }
    }

    /// Renews the registration until `stop`, and announces the endpoint anew when it has ended. Goes on trying while the broker is
    /// away. Then ends the registration: when this returns, the broker makes no more calls, unless it could not be reached.
    async fn keep(mut self, mut id: i64, stop: CancellationToken) {
        let mut is_failing = false;
        loop {
            // A renewal is also how a failed broker is noticed.
            let interval = if self.client.addresses() > 1 { RENEWAL / 3 } else { RENEWAL };
            let renewal = async {
                tokio::time::sleep(if is_failing { QUICK_RENEWAL } else { interval }).await;
                self.client.call::<Renew>(&RenewArgs { registration_id: id }).await
            };
            let Some(renewed) = stop.run_until_cancelled(renewal).await else { break };
            let renewed = match renewed {
                Err(ClientError::Refused { code: TErrorCode::NOT_FOUND, .. }) => self.subscribe().await.map(|new| id = new),
                other => other,
            };
            match &renewed {
                Err(error) => self.monitor.failed(&error.clone().into(), None, "the registration cannot be renewed, retrying"),
                Ok(()) if is_failing => {
                    tracing::info!(
                        queue = self.monitor.queue,
                        subscriber = self.monitor.subscriber,
                        "the broker is reachable again"
                    );
                    self.monitor.connected(true);
                }
                Ok(()) => {}
            }
            is_failing = renewed.is_err();
        }
        let leave = UnsubscribeArgs { registration_id: id };
        match self.client.with_call_timeout(LEAVE).call::<Unsubscribe>(&leave).await {
            Ok(()) => tracing::info!(queue = self.monitor.queue, subscriber = self.monitor.subscriber, "unregistered"),
            Err(error) => {
                tracing::warn!(queue = self.monitor.queue, subscriber = self.monitor.subscriber, %error, "could not unregister; the registration will expire");
            }
        }
    }
}
