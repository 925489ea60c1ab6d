//! Znode paths, relative to the cluster's root.

use hqueue_protocol::names::SubscriberName;

pub const BROKERS: &str = "/brokers";
pub const QUEUES: &str = "/queues";
pub const BALANCER: &str = "/balancer";
/// The prefix of the sequential nodes of the balancer election.
pub const CANDIDATE: &str = "/balancer/n-";
pub const MARKS: &str = "/marks";
pub const EMPTYING: &str = "/emptying";
pub const DECOMMISSIONED: &str = "/decommissioned";
pub const STORE: &str = "/store";
pub const FORMAT: &str = "/format";
/// The parent of the nodes that keep messages apart if they may crash their consumer.
pub const SUSPECTS: &str = "/store/suspects";
/// Every child that the root can have.
pub const TOP_LEVEL: &[&str] = &[BROKERS, QUEUES, BALANCER, MARKS, EMPTYING, DECOMMISSIONED, STORE, FORMAT, "/dropped"];

pub fn broker(name: &str) -> String {
    format!("{BROKERS}/{name}")
}

/// The node of a [`LoadRecord`](crate::LoadRecord).
pub fn load(broker: &str) -> String {
    format!("{STORE}/load/{broker}")
}

/// Marks a broker as permanently removed.
pub fn decommissioned(broker: &str) -> String {
    format!("{DECOMMISSIONED}/{broker}")
}

/// Records the drop of a queue for a broker that was down and still has its data.
pub fn dropped(uid: uuid::Uuid) -> String {
    format!("/dropped/{uid}")
}

/// A broker's id reservation in a shared store.
pub fn mark(broker: &str) -> String {
    format!("{MARKS}/{broker}")
}

/// The lock held while a queue's table is truncated or removed. It is outside the queue's subtree, which is deleted under this lock.
pub fn emptying(queue: &str) -> String {
    format!("{EMPTYING}/{queue}")
}

pub fn queue(queue: &str) -> String {
    format!("{QUEUES}/{queue}")
}

pub fn assignment(queue: &str) -> String {
    format!("{QUEUES}/{queue}/assignment")
}

pub fn subscribers(queue: &str) -> String {
    format!("{QUEUES}/{queue}/subscribers")
}

/// The node of a [`SubscriberRecord`](crate::SubscriberRecord).
pub fn subscriber(queue: &str, subscriber: &str) -> String {
    format!("{QUEUES}/{queue}/subscribers/{subscriber}")
}

pub fn secrets(queue: &str) -> String {
    format!("{QUEUES}/{queue}/secrets")
}

/// The node of a [`SecretsRecord`](crate::SecretsRecord).
pub fn subscriber_secrets(queue: &str, subscriber: &str, id: uuid::Uuid) -> String {
    format!("{QUEUES}/{queue}/secrets/{subscriber}@{id}")
}

/// How the subscriber's children of [`secrets`] start.
pub fn secrets_prefix(subscriber: &str) -> String {
    format!("{subscriber}@")
}

/// The id of this child of [`secrets`], if it belongs to the subscriber.
pub fn secrets_id(child: &str, subscriber: &str) -> Option<uuid::Uuid> {
    child.strip_prefix(subscriber)?.strip_prefix('@')?.parse().ok()
}

pub fn changing(queue: &str) -> String {
    format!("{QUEUES}/{queue}/changing")
}

/// The lock held while a command changes a subscriber.
pub fn changing_subscriber(queue: &str, subscriber: &str) -> String {
    format!("{QUEUES}/{queue}/changing/{subscriber}")
}

pub fn partition(queue: &str, partition: i16) -> String {
    format!("{QUEUES}/{queue}/{partition}")
}

pub fn owner(queue: &str, partition: i16) -> String {
    format!("{QUEUES}/{queue}/{partition}/owner")
}

pub fn checkpoint(queue: &str, partition: i16, subscriber: &str) -> String {
    format!("{QUEUES}/{queue}/{partition}/{subscriber}")
}

/// The `topics` and `address` nodes of a registration, in that order, under the path of a checkpoint.
pub fn registration(checkpoint: &str, suffix: &str) -> [String; 2] {
    [format!("{checkpoint}/topics{suffix}"), format!("{checkpoint}/address{suffix}")]
}

/// Exists under the path of a checkpoint while the partition's former owner has calls in flight.
pub fn former_calls(checkpoint: &str) -> String {
    format!("{checkpoint}/calls")
}

/// How those calls have ended.
pub fn former_results(checkpoint: &str) -> String {
    format!("{checkpoint}/results")
}

/// The registration's suffix, if this child of a checkpoint is an address node. It is empty for a subscriber's first process.
pub fn address_suffix(child: &str) -> Option<&str> {
    child.strip_prefix("address").filter(|rest| rest.is_empty() || rest.starts_with('-'))
}

/// Whether this child of a partition is a checkpoint. `owner` is not a valid subscriber name.
pub fn is_subscriber(child: &str) -> bool {
    SubscriberName::parse(child).is_ok()
}
