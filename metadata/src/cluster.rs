//! Records that describe the cluster and its brokers.

use std::collections::BTreeMap;

use hqueue_coordination::Node;
use serde::{Deserialize, Serialize};

use crate::check_address;
use crate::record::{Record, from_json, text};

pub(crate) const BALANCER_OFF: &str = "off";

/// Reads the balancer's node. Any payload other than `off` means on.
pub fn is_balancer_on(node: Option<&Node>) -> bool {
    !node.is_some_and(|node| text(&node.payload).is_ok_and(|text| text.eq_ignore_ascii_case(BALANCER_OFF)))
}

/// The node of a running broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRecord {
    /// The advertised `host:port`.
    pub address: String,
    /// Milliseconds since the Unix epoch.
    #[serde(default)]
    pub started: i64,
    #[serde(default)]
    pub version: String,
    /// Set until the listener is open, with a shared store only. The balancer assigns nothing new to a starting broker.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub starting: bool,
    /// Set if the broker accepts TLS.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
    /// Whether the broker can reach the shared store. `None` with local logs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reaches_store: Option<bool>,
    /// The broker has begun to shut down, with a shared store only. It still accepts puts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopping: bool,
    /// The databases that it has in `--outbox`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outboxes: Vec<String>,
}

impl MemberRecord {
    pub fn new(address: String, started: i64) -> Self {
        Self { address, started, version: env!("CARGO_PKG_VERSION").to_owned(), ..Self::default() }
    }
}

impl Record for MemberRecord {
    fn from_payload(payload: &[u8]) -> Result<Self, String> {
        from_json(payload).and_then(|record: Self| check_address(&record.address).map(|()| record))
    }
}

/// A broker's recent traffic in bytes per second, including a fixed amount per message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LoadRecord {
    /// The busiest partitions, by queue.
    pub queues: BTreeMap<String, BTreeMap<i16, u64>>,
    /// The sum of all other partitions.
    pub rest: u64,
}

impl Record for LoadRecord {}

/// The current owner of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerRecord {
    pub broker: String,
    /// The version of the partition's node after the claim wrote it, so it increases with every claim.
    pub epoch: i32,
}

impl Record for OwnerRecord {}

/// A broker's id reservation in a shared store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkRecord {
    /// Every id that the broker has assigned has a smaller timestamp.
    pub below: i64,
    /// The session that wrote the record, for diagnostics.
    pub session: String,
}

impl Record for MarkRecord {}

/// Where a cluster stores messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum StoreKind {
    /// In each broker's data directory.
    Log,
    /// In a namespace of the HBase cluster with this id.
    HBase { cluster: String, namespace: String },
}

impl Record for StoreKind {}

#[derive(Serialize, Deserialize)]
pub(crate) struct FormatRecord {
    pub(crate) version: u32,
}

impl Record for FormatRecord {}
