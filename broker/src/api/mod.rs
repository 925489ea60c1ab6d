//! The service layer: everything that a client can ask of a broker, independent of the transport.
//!
//! A command validates its arguments, writes metadata and waits until the registry shows the result. Methods named `*_local` are this
//! broker's part of a command that another broker is running.
//!
//! The services share one `Context`, which holds the metadata, the open queues, the router and the store. Each operation takes a
//! `RequestContext`, which only `access/` can create, after it has checked the caller's grants.
//!
//! | Directory | Main types | Subject |
//! |---|---|---|
//! | `produce/` | `Producer`, `Placer`, `PutOrder` | Appending and forwarding puts, in order |
//! | `consume/` | `Reader`, `Poller`, `Scanners`, `Browser` | Fetching, scanning and searching |
//! | `members/` | `Attachments`, `Registrations` | Consumers that attach or register |
//! | `admin/` | `QueueAdmin`, `SubscriptionAdmin`, `Seeks`, `MessageAdmin`, `Attempts`, `ClusterAdmin` | The operator's commands |
//! | `jobs/` | `JobChanges`, `SelectionChanges`, `JobList`, `JobCounts`, `JobWaits` | Cancelling, retrying, listing, counting and awaiting jobs |
//! | `subscribers/` | `SubscriberRecords`, `Positions` | The stored state that both consumers and commands change |
//! | `status/` | `Status`, `Figures` | Reports on one broker with its problems, and their merging |
//! | `notify/` | `Notifier`, `Recorder`, `Sender` | Recording the outages of subscribers, and putting the events of `--notify` |
//! | `access/` | `AccessControl`, `Caller` | Authentication, grants and the audit log |

mod access;
mod admin;
mod calls;
mod consume;
mod context;
mod jobs;
mod known_outboxes;
mod leases;
mod members;
mod notify;
mod outbox_report;
mod produce;
mod status;
mod subscribers;

use std::sync::Arc;

use bytes::Bytes;
use hqueue_protocol::dial::AllowList;
use hqueue_protocol::stored::StoredSlice;

pub use self::access::{AccessControl, Caller, RequestContext};
use self::admin::alter::QueueAlter;
use self::admin::attempts::Attempts;
use self::admin::backup::Backups;
use self::admin::cluster::ClusterAdmin;
use self::admin::declarations::Declarations;
use self::admin::definitions::{Definitions, Schedules};
use self::admin::delayed::DelayedAdmin;
use self::admin::delayed_jobs::DelayedJobs;
use self::admin::explain_delayed::DelayedExplainer;
use self::admin::job_commands::JobCommands;
use self::admin::job_status::JobStatuses;
use self::admin::jobs::JobLists;
use self::admin::leftovers::Leftovers;
use self::admin::messages::MessageAdmin;
use self::admin::named_puts::NamedPuts;
use self::admin::queues::QueueAdmin;
use self::admin::resume::Resumes;
use self::admin::seek::Seeks;
pub use self::admin::seek::{BACKWARD_ONLY, keeps_waiting_by_default};
use self::admin::selected_jobs::SelectedJobs;
use self::admin::subscriber_endpoints::SubscriberEndpoints;
use self::admin::subscriptions::SubscriptionAdmin;
use self::admin::test_events::TestEvents;
pub use self::admin::test_events::{TestEventArgs, TestResult};
pub(crate) use self::calls::client_calls;
use self::consume::browse::Browser;
pub use self::consume::browse::{BrowseQuery, Browsed};
pub use self::consume::poll::Polled;
use self::consume::poll::Poller;
use self::consume::reader::Reader;
use self::consume::scanners::Scanners;
pub use self::context::{BrokerIdentity, Context};
use self::jobs::{JobChanges, JobCounts, JobList, JobWaits, SelectionChanges, UnclaimedJobs};
pub use self::known_outboxes::KnownOutboxes;
use self::members::attach::{AttachContext, Attachments};
use self::members::enrollment::Enrollment;
use self::members::registrations::Registrations;
use self::notify::Censuses;
pub use self::notify::Notifier;
#[cfg(feature = "postgres")]
pub use self::outbox_report::OutboxReport;
pub use self::outbox_report::{OutboxReports, RelayState};
pub use self::produce::forward::EncodedPut;
pub use self::produce::producer::Producer;
use self::status::figures::Figures;
pub use self::status::figures::INTERVAL_MS;
use self::status::greeter::Greeter;
pub use self::status::problems;
use self::status::report::Status;
pub use self::status::subscription_status::{is_lag_pending, subscription_status};
pub use self::subscribers::defaults::default_options;
pub use self::subscribers::deletion::DeletionPreview;
use self::subscribers::positions::Positions;
use self::subscribers::subscriber_records::SubscriberRecords;
use crate::memory::{MemoryBudgets, Use};
use crate::subscription::AttachedConsumers;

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
    max_message_bytes: usize,
    reader: Reader,
    poller: Poller,
    figures: Figures,
    scanners: Scanners,
    browser: Arc<Browser>,
    queues: Arc<QueueAdmin>,
    alter: Arc<QueueAlter>,
    declarations: Declarations,
    leftovers: Arc<Leftovers>,
    subscriptions: Arc<SubscriptionAdmin>,
    resumes: Resumes,
    positions: Arc<Positions>,
    seeks: Seeks,
    job_commands: JobCommands,
    selected_jobs: Arc<SelectedJobs>,
    job_changes: JobChanges,
    selection_changes: SelectionChanges,
    job_list: JobList,
    job_counts: JobCounts,
    job_waits: JobWaits,
    delayed_jobs: Arc<DelayedJobs>,
    registrations: Arc<Registrations>,
    attachments: Attachments,
    messages: Arc<MessageAdmin>,
    attempts: Attempts,
    test_events: TestEvents,
    jobs: JobLists,
    delayed_explainer: Arc<DelayedExplainer>,
    job_statuses: Arc<JobStatuses>,
    delayed: Arc<DelayedAdmin>,
    named_puts: NamedPuts,
    backups: Backups,
    cluster: ClusterAdmin,
    status: Status,
    greeter: Greeter,
    censuses: Censuses,
}

impl Api {
    pub fn new(context: &Arc<Context>, memory: &MemoryBudgets, allow: Arc<AllowList>, attached: Arc<AttachedConsumers>) -> Self {
        let Context { identity, access, metadata, registry, router, scope, .. } = &**context;
        let (broker, replies) = (|| Arc::clone(context), &memory.replies);
        let records = Arc::new(SubscriberRecords::new(broker(), allow));
        let records = || Arc::clone(&records);
        let retained = || Arc::clone(&memory.retained);
        let positions = Arc::new(Positions::new(broker(), records()));
        let enrollment = Enrollment {
            records: records(),
            positions: Arc::clone(&positions),
            retained: retained(),
            router: Arc::clone(router),
        };
        let attach = AttachContext {
            dead_letters: broker().dead_letters.clone(),
            address: identity.address.clone(),
            metadata: metadata.clone(),
            registry: Arc::clone(registry),
            placement: router.placement().clone(),
            consumers: Arc::clone(&attached),
            deliveries: Arc::clone(&memory.deliveries),
            scope: scope.clone(),
        };
        let registrations = Registrations::start(broker(), enrollment.clone(), attached);
        let leftovers = Arc::new(Leftovers::new(broker()));
        let delayed = Arc::new(DelayedAdmin::new(broker()));
        let delayed_jobs = Arc::new(DelayedJobs::new(broker()));
        let endpoints = SubscriberEndpoints::new(metadata.clone(), records());
        let letters = context.dead_letters.clone();
        let messages = Arc::new(MessageAdmin::new(broker(), records(), letters, memory.budget(Use::Redrives)));
        let delayed_explainer = Arc::new(DelayedExplainer::new(broker(), records(), Arc::clone(&messages)));
        let browser = Arc::new(Browser::new(broker(), Arc::clone(replies)));
        let unclaimed = UnclaimedJobs::new(records(), Arc::clone(&browser));
        let subscriptions = Arc::new(SubscriptionAdmin::new(
            broker(),
            records(),
            endpoints,
            Arc::clone(&positions),
            Arc::clone(&registrations),
            Arc::clone(&browser),
        ));
        let job_statuses = Arc::new(JobStatuses::new(broker(), records(), Arc::clone(&messages), Arc::clone(&delayed_explainer)));
        let selected_jobs = Arc::new(SelectedJobs::new(broker(), records(), Arc::clone(&delayed_jobs)));
        let queues = Arc::new(QueueAdmin::new(broker(), Arc::clone(&leftovers), Arc::clone(&delayed)));
        let alter = Arc::new(QueueAlter::new(broker(), records()));
        Self {
            producer: Producer::new(broker()),
            max_message_bytes: memory.max_message_bytes,
            reader: Reader::new(broker(), Arc::clone(replies)),
            poller: Poller::new(broker()),
            figures: Figures::new(broker(), &memory.plan),
            job_list: JobList::new(
                broker(),
                records(),
                Arc::clone(&job_statuses),
                Arc::clone(&browser),
                Arc::clone(&delayed),
                Arc::clone(&delayed_jobs),
            ),
            browser,
            scanners: Scanners::new(broker(), Arc::clone(replies), retained()),
            declarations: Declarations::new(broker(), Arc::clone(&queues), Arc::clone(&alter)),
            queues,
            alter,
            leftovers,
            resumes: Resumes::new(broker(), records(), Arc::clone(&subscriptions)),
            attempts: Attempts::new(broker(), records(), Arc::clone(&messages), Arc::clone(&delayed_explainer)),
            test_events: TestEvents::new(broker(), records()),
            jobs: JobLists::new(broker(), records()),
            job_changes: JobChanges::new(broker(), records(), Arc::clone(&job_statuses), Arc::clone(&subscriptions)),
            job_counts: JobCounts::new(broker(), records(), unclaimed.clone()),
            job_waits: JobWaits::new(broker(), Arc::clone(&job_statuses), Arc::clone(replies)),
            named_puts: NamedPuts::new(broker(), Arc::clone(&delayed), Arc::clone(&job_statuses)),
            job_statuses,
            delayed_explainer,
            messages,
            delayed,
            backups: Backups::new(broker(), memory.budget(Use::Backups)),
            cluster: ClusterAdmin::new(broker()),
            greeter: Greeter::new(broker()),
            censuses: Censuses::new(broker()),
            status: Status::new(broker()),
            seeks: Seeks::new(broker(), records()),
            job_commands: JobCommands::new(broker(), records()),
            selection_changes: SelectionChanges::new(
                broker(),
                records(),
                Arc::clone(&selected_jobs),
                Arc::clone(&delayed_jobs),
                Arc::clone(&subscriptions),
                unclaimed,
            ),
            subscriptions,
            selected_jobs,
            delayed_jobs,
            attachments: Attachments::new(attach, enrollment),
            positions,
            registrations,
            access: Arc::clone(access),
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

    pub fn jobs(&self) -> &JobLists {
        &self.jobs
    }

    pub fn delayed_explainer(&self) -> &DelayedExplainer {
        &self.delayed_explainer
    }

    pub fn job_statuses(&self) -> &JobStatuses {
        &self.job_statuses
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

    pub fn declarations(&self) -> &Declarations {
        &self.declarations
    }

    pub fn alter(&self) -> &QueueAlter {
        &self.alter
    }

    pub fn definitions(&self) -> Definitions<'_> {
        Definitions {
            queues: &self.queues,
            alter: &self.alter,
            subscriptions: &self.subscriptions,
            schedules: Schedules {
                named_puts: &self.named_puts,
                producer: &self.producer,
                max_message_bytes: self.max_message_bytes,
            },
        }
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

    pub fn resumes(&self) -> &Resumes {
        &self.resumes
    }

    pub fn selected_jobs(&self) -> &SelectedJobs {
        &self.selected_jobs
    }

    pub fn job_changes(&self) -> &JobChanges {
        &self.job_changes
    }

    pub fn selection_changes(&self) -> &SelectionChanges {
        &self.selection_changes
    }

    pub fn job_counts(&self) -> &JobCounts {
        &self.job_counts
    }

    pub fn job_waits(&self) -> &JobWaits {
        &self.job_waits
    }

    pub fn job_list(&self) -> &JobList {
        &self.job_list
    }

    pub fn delayed_jobs(&self) -> &DelayedJobs {
        &self.delayed_jobs
    }

    pub fn job_commands(&self) -> &JobCommands {
        &self.job_commands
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

    pub fn attempts(&self) -> &Attempts {
        &self.attempts
    }

    pub fn test_events(&self) -> &TestEvents {
        &self.test_events
    }

    pub fn delayed(&self) -> &DelayedAdmin {
        &self.delayed
    }

    pub fn named_puts(&self) -> &NamedPuts {
        &self.named_puts
    }

    pub fn backups(&self) -> &Backups {
        &self.backups
    }

    pub fn cluster(&self) -> &ClusterAdmin {
        &self.cluster
    }

    pub fn greeter(&self) -> &Greeter {
        &self.greeter
    }

    pub fn censuses(&self) -> &Censuses {
        &self.censuses
    }

    pub fn status(&self) -> &Status {
        &self.status
    }
}
