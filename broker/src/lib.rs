//! HQueue's broker: takes puts, keeps them in a store, pushes them to subscribers.
//!
//! `ARCHITECTURE.md` describes the modules and their layering.

mod api;
mod catalog;
mod cluster;
mod dead_letters;
mod delayed;
mod descriptors;
mod explain;
mod gateway;
mod http;
mod lookups;
mod memory;
#[cfg(feature = "postgres")]
mod migrate;
#[cfg(not(feature = "postgres"))]
mod no_postgres;
mod options;
mod origin;
#[cfg(feature = "postgres")]
mod outbox;
mod partition;
mod peer;
mod placement;
mod problem;
mod reconcile;
mod refusal;
#[cfg(test)]
mod simulation;
mod startup;
mod subscription;
mod tasks;
#[cfg(test)]
mod tests;
mod time;
mod trace;
mod webhook;
mod wire;

pub use api::default_options;
pub use catalog::letter_format::is_set_aside;
pub use hqueue_hbase::store::HBaseOptions;
pub use hqueue_metadata::{OptionError, SubscriptionConfig};
pub use hqueue_security::Security;
pub use hqueue_storage::store::Durability;
pub use memory::MIN_MEMORY_LIMIT;
#[cfg(feature = "postgres")]
pub use migrate::{MigrationError, MigrationObserver, migrate};
pub use options::{
    Coordination, HttpApi, MESSAGE_BYTES_LIMIT, Options, OptionsError, OutboxOptions, PostgresOptions, PostgresUrl,
    SMALLEST_TAIL_CACHE, Store, WebhookProxy, memory_limit,
};
pub use startup::Broker;
pub use startup::StartError;
pub use subscription::{NotForwarded, WebhookForwarder};
