//! The transports of a real broker.

use std::sync::Arc;

use hqueue_metadata::SubscriptionConfig;
use hqueue_protocol::dial::{DialOptions, Dialer};

use super::attached::AttachedConsumers;
use super::contract::{Connector, Transports};
use super::spec::{EndpointSpec, Reach};
use super::stream::{Opener, StreamEndpoint};
use super::thrift::ThriftServer;
use super::webhook::Webhook;
use crate::webhook::{ProxyClient, WebhookTarget};

#[derive(Debug)]
pub struct Network {
    /// The TLS settings and the allow-list.
    pub dial: DialOptions,
    /// Only webhooks use it.
    pub proxy: Option<Arc<ProxyClient>>,
    pub attached: Arc<AttachedConsumers>,
}

impl Network {
    fn dial_options(&self, options: &SubscriptionConfig) -> DialOptions {
        let mut dial = self.dial.clone();
        if options.is_public_only() {
            dial.allow = Some(Arc::new(dial.allow.as_deref().cloned().unwrap_or_default().require_public()));
        }
        dial
    }

    /// Every request to a webhook must use such a dialer, which applies the allow-list and the proxy.
    pub fn webhook_dialer(&self, target: &WebhookTarget, options: &SubscriptionConfig) -> Dialer {
        let mut dial = self.dial_options(options);
        dial.tunnel = self.proxy.clone().map(|proxy| proxy as _);
        Dialer::new(target.url.dial_address(), dial)
    }
}

impl Transports for Network {
    fn connector(&self, spec: &EndpointSpec, options: &SubscriptionConfig, queue: &str, subscriber: &str) -> Arc<dyn Connector> {
        let dialer = |address| Dialer::new(address, self.dial_options(options));
        let stream = |opener| Arc::new(StreamEndpoint::new(spec.address.clone(), opener, queue, options));
        match &spec.reach {
            Reach::Calls => Arc::new(ThriftServer::new(spec, dialer(spec.address.clone()), options)),
            Reach::Stream => stream(Opener::Dialer(dialer(spec.address.clone()))),
            Reach::Attached => stream(Opener::Attached(self.attached.get(spec.registration, queue, subscriber))),
            Reach::Webhook(target) => {
                let webhook = Webhook::new(target, self.webhook_dialer(target, options), options, queue, subscriber);
                Arc::new(webhook.behind(self.proxy.clone()))
            }
        }
    }
}
