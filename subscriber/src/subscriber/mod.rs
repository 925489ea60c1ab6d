//! Push subscribers. An attached one connects to the brokers (`attachment`). A listening one serves their calls (`service`), and registers
//! through a broker (`registration`) or in ZooKeeper (`zookeeper`). Both pass each push to a `consumer`.

mod attachment;
mod consumer;
mod endpoint;
mod finished;
mod frames;
mod health;
mod hqueue_subscriber;
mod hub;
mod hung;
mod job;
mod limit;
mod listening;
mod orphans;
mod outbox;
mod overdue;
mod owners;
mod process;
mod pushes;
mod reachability;
mod registration;
mod retirement;
mod run_limit;
mod running;
mod sequencer;
mod service;
mod stream;
mod subscription;
mod unacknowledged;
mod unconfirmed;
mod worker;
mod zookeeper;

pub use self::health::{SubscriberHealth, SubscriberState};
pub use self::hqueue_subscriber::HQueueSubscriber;
pub(crate) use self::hub::Hub;
pub(crate) use self::hung::{EndAt, GroupHangs};
pub(crate) use self::limit::Limit;
pub(crate) use self::process::{Process, Slots};
pub(crate) use self::running::Group;
pub use self::sequencer::DeliveryOrder;
pub use self::subscription::Subscription;
pub(crate) use self::subscription::position_text;
pub(crate) use self::worker::MAX_SLOTS;
