//! What the senders of one subscription share.

use std::sync::Arc;

use hqueue_metadata::{MetadataStore, SubscriptionConfig};
use parking_lot::RwLock;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::group::EndpointGroup;
use super::inquiry::Inquiry;
use super::reservations::Reservations;
use super::server::Endpoint;
use crate::subscription::flow::{DeliveryBudget, Limits, TransitTurn, Window};
use crate::subscription::gate::Gate;
use crate::subscription::report::Reporter;
use crate::subscription::transport::{AttachedConsumers, EndpointSpec, Transports};
use crate::tasks::TaskScope;

#[derive(Debug)]
pub struct SenderContext {
    pub group: Arc<EndpointGroup>,
    /// Set in a cluster.
    pub inquiry: Option<Arc<Inquiry>>,
    pub settings: RwLock<Arc<Settings>>,
    /// Limits what is in flight to all endpoints together.
    pub window: Arc<Window>,
    pub budget: Arc<DeliveryBudget>,
    pub turn: TransitTurn,
    pub gate: Arc<Gate>,
    pub reporter: Arc<Reporter>,
    pub attached: Arc<AttachedConsumers>,
    pub transports: Arc<dyn Transports>,
    pub metadata: MetadataStore,
    pub reservations: Arc<Reservations>,
    pub scope: TaskScope,
}

impl SenderContext {
    /// Makes sure that a success on another broker is noticed.
    pub fn watch_owners(&self) {
        if let Some(inquiry) = &self.inquiry {
            inquiry.watch(&self.scope);
        }
    }

    /// A new endpoint with the current options.
    pub(super) fn endpoint(&self, spec: EndpointSpec) -> Arc<Endpoint> {
        let options = self.options();
        let connector = self.transports.connector(&spec, &options, &self.reporter.queue, &self.reporter.name);
        let endpoint =
            Arc::new(Endpoint::new(spec, connector, &options, Arc::clone(&self.budget), self.scope.stop.child_token()));
        if endpoint.has_quarantine {
            self.reservations.add(&self.group, &self.reporter, &endpoint);
        }
        endpoint
    }

    pub fn settings(&self) -> Arc<Settings> {
        Arc::clone(&self.settings.read())
    }

    pub fn options(&self) -> Arc<SubscriptionConfig> {
        Arc::clone(&self.settings.read().options)
    }
}

/// One version of the options. A call that has started keeps the version that it started with.
#[derive(Debug)]
pub struct Settings {
    pub options: Arc<SubscriptionConfig>,
    pub limits: Limits,
    /// Cancelled when the next version takes effect.
    pub replaced: CancellationToken,
}

impl Settings {
    pub fn new(options: SubscriptionConfig, inquiry: Option<Arc<Inquiry>>) -> Arc<Self> {
        let limits = Limits::new(&options, inquiry.map(|inquiry| inquiry as _), Instant::now());
        Arc::new(Self { options: Arc::new(options), limits, replaced: CancellationToken::new() })
    }
}
