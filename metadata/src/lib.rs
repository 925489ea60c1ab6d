//! The znode layout that brokers and the SDK share, as described in `zk-layout.md`.
//!
//! Only this crate builds [`paths`] and encodes payloads. Each payload is a [`Record`]. [`MetadataStore`] reads and updates records
//! through any coordinator, and [`RegistrationWriter`] maintains the ephemeral nodes of a subscriber's endpoint.

mod address;
mod alter;
mod assignment;
mod checkpoint;
mod cluster;
mod compression;
mod config;
mod declare;
mod error;
mod notifications;
mod option_origins;
mod option_table;
mod options;
mod passed;
pub mod paths;
mod paused_topics;
mod progress;
mod pushes;
mod queue;
mod rate;
mod record;
mod registration;
mod selection;
mod skip;
mod store;
mod subscriber;
mod subscriber_json;
#[cfg(test)]
mod tests;
mod topics;
mod webhook;

pub use address::{EndpointRecord, MAX_CONNECTIONS, check_address, check_endpoint, is_address};
pub use alter::alter_queue;
pub use assignment::Assignment;
pub use checkpoint::Checkpoint;
pub use cluster::{LoadRecord, MarkRecord, MemberRecord, OwnerRecord, StoreKind, is_balancer_on};
pub use compression::Compression;
pub use config::{Connections, GiveUpAfter, Keyless, SubscriptionConfig, WebhookFormat};
pub use declare::{alter_queue_for_code, declared_changes};
pub use error::{FORMAT_VERSION, MetadataError};
pub use notifications::{Notification, Notifications, Outage};
pub use option_table::{OPTION_NAMES, OPTIONS, OptionError, OptionSpec};
pub use options::{OnPoison, Ordering, ProtocolChoice, TransportChoice};
pub use passed::{FormerTopics, PassedMessages};
pub use progress::{Discards, KeyBacklog, Progress, Replayed, StoredEpoch};
pub use queue::{
    FormerPartitions, FormerTtl, FullPolicy, Origin, Origins, QueueRecord, QueueState, Retention, check_dedup_window,
    is_spec_for_jobs,
};
pub use record::{Record, Versioned};
pub use registration::RegistrationWriter;
pub use selection::{SelectedRun, Selection};
pub use skip::PendingSkip;
pub use store::MetadataStore;
pub use subscriber::SubscriberRecord;
pub use topics::{TopicsRecord, check_topics};
pub use webhook::{MAX_SIGNING_SECRETS, MIN_TOKEN_BYTES, SecretsRecord, SigningSecret, WebhookUrl, is_webhook};
