//! The service layer: everything that a client can ask of a broker, independent of the transport.
//!
//! A command validates its arguments, writes metadata and waits until the registry shows the result. Methods named `*_local` are this
//! broker's part of a command that another broker is running.

mod access;
mod alter;
mod append;
mod attach;
mod browse;
mod cluster;
mod delayed;
mod diagnostics;
mod enrollment;
mod figures;
mod forward;
mod greeter;
mod json_call;
mod leases;
mod leftovers;
mod merge;
mod messages;
mod narrowing;
mod poll;
mod positions;
mod producer;
mod put_order;
mod queues;
mod reader;
mod registration_calls;
mod registrations;
mod relay;
mod scanners;
mod seek;
mod status;
mod subscriber_endpoints;
mod subscriber_records;
mod subscription_status;
mod subscriptions;
mod summary;

use std::sync::Arc;

use bytes::Bytes;
use hqueue_metadata::MetadataStore;
use hqueue_protocol::dial::AllowList;
use hqueue_protocol::stored::StoredSlice;
use hqueue_storage::admin::StoreAdmin;

pub use self::access::{AccessControl, Caller, RequestContext};
use self::alter::QueueAlter;
use self::attach::{AttachContext, Attachments};
use self::browse::Browser;
pub use self::browse::{BrowseQuery, Browsed, SearchMessages};
use self::cluster::ClusterAdmin;
use self::delayed::DelayedAdmin;
pub use self::delayed::ReadDelayed;
use self::enrollment::Enrollment;
use self::figures::Figures;
pub use self::figures::{INTERVAL_MS, ReadHistory, ReadLag, ReadUsage};
pub use self::forward::EncodedPut;
use self::greeter::Greeter;
pub use self::json_call::{JsonArgs, JsonCall};
pub use self::leftovers::FindLeftover;
use self::leftovers::Leftovers;
use self::messages::MessageAdmin;
pub use self::narrowing::Narrowing;
use self::poll::Poller;
pub use self::poll::{AwaitMessages, Polled};
use self::positions::Positions;
pub use self::producer::Producer;
use self::queues::QueueAdmin;
use self::reader::Reader;
pub use self::registration_calls::{ForwardedRenew, ForwardedUnsubscribe};
use self::registrations::Registrations;
use self::scanners::Scanners;
use self::seek::Seeks;
pub use self::status::BrokerIdentity;
use self::status::Status;
use self::subscriber_endpoints::SubscriberEndpoints;
use self::subscriber_records::SubscriberRecords;
pub use self::subscription_status::subscription_status;
use self::subscriptions::SubscriptionAdmin;
use crate::catalog::QueueRegistry;
use crate::dead_letters::{DeadLetters, RedriveSlots};
use crate::memory::MemoryBudgets;
use crate::routing::Router;
use crate::subscription::{AttachedConsumers, CheckpointUpdater};
use crate::tasks::TaskScope;

/// How many metadata requests one command keeps in flight.
const CONCURRENT_REQUESTS: usize = 32;

/// The result of a read.
#[derive(Debug)]
pub enum Messages<T = Vec<StoredSlice>> {
    Local(T),
    /// The owner's result for the same method, still in the binary encoding.
    Relayed(Bytes),
}

/// The services of one broker.
#[derive(Debug)]
pub struct Api {
    access: Arc<AccessControl>,
    producer: Producer,
    reader: Reader,
    poller: Poller,
    figures: Figures,
    scanners: Scanners,
    browser: Browser,
    queues: QueueAdmin,
    alter: QueueAlter,
    leftovers: Arc<Leftovers>,
    subscriptions: SubscriptionAdmin,
    positions: Arc<Positions>,
    seeks: Seeks,
    registrations: Arc<Registrations>,
    attachments: Attachments,
    messages: MessageAdmin,
    delayed: DelayedAdmin,
    cluster: ClusterAdmin,
    status: Status,
    greeter: Greeter,
}

impl Api {
    #[expect(clippy::too_many_arguments, reason = "hands each service only the collaborators that it uses")]
    pub fn new(
        identity: BrokerIdentity,
        access: Arc<AccessControl>,
        metadata: &MetadataStore,
        registry: &Arc<QueueRegistry>,
        router: &Arc<Router>,
        store: &Arc<dyn StoreAdmin>,
        checkpoints: &Arc<CheckpointUpdater>,
        memory: &MemoryBudgets,
        allow: Arc<AllowList>,
        attached: Arc<AttachedConsumers>,
        scope: &TaskScope,
    ) -> Self {
        let (placement, replies) = (router.placement(), &memory.replies);
        let (metadata, registry, router) = (|| metadata.clone(), || Arc::clone(registry), || Arc::clone(router));
        let (store, checkpoints) = (|| Arc::clone(store), || Arc::clone(checkpoints));
        let records = Arc::new(SubscriberRecords::new(metadata(), registry(), placement.clone(), allow, scope.clone()));
        let records = || Arc::clone(&records);
        let retained = || Arc::clone(&memory.retained);
        let positions = Arc::new(Positions::new(metadata(), registry(), router(), records()));
        let enrollment =
            Enrollment { records: records(), positions: Arc::clone(&positions), retained: retained(), router: router() };
        let attach = AttachContext {
            address: identity.address.clone(),
            metadata: metadata(),
            registry: registry(),
            placement: placement.clone(),
            checkpoints: checkpoints(),
            consumers: Arc::clone(&attached),
            scope: scope.clone(),
        };
        let registrations = Registrations::start(
            Arc::clone(&access),
            metadata(),
            registry(),
            router(),
            enrollment.clone(),
            attached,
            checkpoints(),
            scope,
        );
        let leftovers = Arc::new(Leftovers::new(metadata(), router(), store()));
        Self {
            producer: Producer::new(registry(), router(), memory.plan.publish_requests(), scope.stop.clone()),
            reader: Reader::new(metadata(), registry(), router(), checkpoints(), Arc::clone(replies)),
            poller: Poller::new(registry(), router()),
            figures: Figures::new(&identity, memory.plan.limit, registry(), router(), store()),
            browser: Browser::new(registry(), router(), Arc::clone(replies)),
            scanners: Scanners::new(Arc::clone(&access), registry(), router(), Arc::clone(replies), retained(), scope),
            queues: QueueAdmin::new(metadata(), registry(), router(), store(), Arc::clone(&leftovers)),
            alter: QueueAlter::new(metadata(), registry(), router(), store(), records()),
            leftovers,
            subscriptions: SubscriptionAdmin::new(
                registry(),
                router(),
                records(),
                SubscriberEndpoints::new(metadata(), records()),
                Arc::clone(&positions),
                Arc::clone(&registrations),
                checkpoints(),
            ),
            messages: MessageAdmin::new(
                registry(),
                router(),
                records(),
                DeadLetters::new(registry(), router(), metadata()),
                RedriveSlots::new(memory.plan.limit),
                checkpoints(),
            ),
            delayed: DelayedAdmin::new(registry(), router()),
            cluster: ClusterAdmin::new(metadata(), registry(), placement.clone()),
            greeter: Greeter::new(&identity, registry(), router()),
            status: Status::new(identity, Arc::clone(&access), registry(), router(), store()),
            seeks: Seeks::new(metadata(), registry(), router(), records(), checkpoints()),
            attachments: Attachments::new(attach, enrollment),
            positions,
            registrations,
            access,
        }
    }

    pub fn access(&self) -> &AccessControl {
        &self.access
    }

    pub fn producer(&self) -> &Producer {
        &self.producer
    }

    pub fn reader(&self) -> &Reader {
        &self.reader
    }

    pub fn poller(&self) -> &Poller {
        &self.poller
    }

    pub fn figures(&self) -> &Figures {
        &self.figures
    }

    pub fn browser(&self) -> &Browser {
        &self.browser
    }

    pub fn scanners(&self) -> &Scanners {
        &self.scanners
    }

    pub fn queues(&self) -> &QueueAdmin {
        &self.queues
    }

    pub fn alter(&self) -> &QueueAlter {
        &self.alter
    }

    pub fn leftovers(&self) -> &Leftovers {
        &self.leftovers
    }

    pub fn subscriptions(&self) -> &SubscriptionAdmin {
        &self.subscriptions
    }

    pub fn positions(&self) -> &Positions {
        &self.positions
    }

    pub fn seeks(&self) -> &Seeks {
        &self.seeks
    }

    pub fn registrations(&self) -> &Registrations {
        &self.registrations
    }

    pub fn attachments(&self) -> &Attachments {
        &self.attachments
    }

    pub fn messages(&self) -> &MessageAdmin {
        &self.messages
    }

    pub fn delayed(&self) -> &DelayedAdmin {
        &self.delayed
    }

    pub fn cluster(&self) -> &ClusterAdmin {
        &self.cluster
    }

    pub fn greeter(&self) -> &Greeter {
        &self.greeter
    }

    pub fn status(&self) -> &Status {
        &self.status
    }
}
