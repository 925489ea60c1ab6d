//! Chooses how an endpoint is treated. This happens once, and nothing else looks at its kind.

use std::sync::Arc;

use crate::subscription::flow::{FlowOptions, FlowPolicy, ServerPolicy, StreamPolicy, WebhookPolicy};
use crate::subscription::health::HealthPolicy;
use crate::subscription::transport::{EndpointKind, Link};

#[derive(Debug)]
pub struct EndpointPolicy {
    pub flow: Box<dyn FlowPolicy>,
    pub health: HealthPolicy,
    /// All calls share one socket, and one task.
    pub shares_socket: bool,
    /// Its window starts at one batch.
    pub starts_slowly: bool,
    /// A message that may have crashed a consumer runs in quarantine here.
    pub has_quarantine: bool,
    /// The stream on which its jobs are followed.
    pub worker: Option<Arc<Link>>,
}

impl EndpointPolicy {
    pub fn choose(kind: EndpointKind, options: FlowOptions) -> Self {
        match kind {
            EndpointKind::Server => Self {
                flow: Box::new(ServerPolicy::new(options)),
                health: HealthPolicy::LISTENER,
                shares_socket: false,
                starts_slowly: true,
                has_quarantine: true,
                worker: None,
            },
            EndpointKind::Stream => Self {
                flow: Box::new(StreamPolicy::new(options)),
                health: HealthPolicy::LISTENER,
                shares_socket: true,
                starts_slowly: true,
                has_quarantine: true,
                worker: None,
            },
            EndpointKind::Worker(link) => Self {
                flow: Box::new(StreamPolicy::for_worker(options, Arc::<Link>::clone(&link))),
                health: HealthPolicy::WORKER,
                shares_socket: true,
                starts_slowly: false,
                has_quarantine: true,
                worker: Some(link),
            },
            EndpointKind::Webhook => Self {
                flow: Box::new(WebhookPolicy::new(options)),
                health: HealthPolicy::WEBHOOK,
                shares_socket: false,
                starts_slowly: true,
                has_quarantine: false,
                worker: None,
            },
        }
    }
}
