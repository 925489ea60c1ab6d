//! The persistent configuration and state of a queue.

use std::collections::BTreeMap;

use hqueue_protocol::generated::TQueueSpec;
use hqueue_protocol::names::QueueName;
use hqueue_protocol::{limits, text};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{Compression, Record};

/// Configuration keys with a known effect. Any other key that starts with `hbase.` is stored too.
const KNOWN_KEYS: [&str; 7] = [
    "hbase.hqueue.partitionsPerRegion",
    "hbase.hqueue.compression",
    "hbase.hregion.memstore.flush.size",
    "hbase.hregion.majorcompaction",
    "hbase.hstore.compaction.min",
    "hbase.hstore.compaction.max",
    "hbase.hstore.blockingStoreFiles",
];
const DEFAULT_DEDUP_WINDOW_MS: i64 = 120_000;
const MAX_DEDUP_WINDOW_MS: i64 = 86_400_000;
/// Covers brokers that see a change late, or whose clocks differ.
const CHANGE_MARGIN_MS: i64 = 30_000;
/// How long dead letters, and the rows of an HBase table, are kept if nobody has chosen a TTL. That outlasts a quarterly review.
const UNCHOSEN_RETENTION_SECONDS: i64 = 180 * 86_400;

const CONFIGURATION_PREFIX: &str = "hbase.";
/// The configuration key of [`Compression`]. It lacks the prefix, so no user can have set it.
const COMPRESSION_KEY: &str = "compression";
/// The configuration key that marks a queue of jobs. It lacks the prefix for the same reason.
const PURPOSE_KEY: &str = "purpose";
const JOBS: &str = "jobs";

/// Whether a queue accepts puts and delivers messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum QueueState {
    Enabled,
    Disabled,
    /// Its data is being removed. An interrupted removal resumes at startup.
    Dropping,
}

impl QueueState {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Enabled => "enabled",
            Self::Disabled => "disabled",
            Self::Dropping => "dropping",
        }
    }
}

/// Who has set a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Origin {
    Default,
    /// An application's code.
    Code,
    Operator,
}

/// The payload of a queue's node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueRecord {
    pub uid: Uuid,
    pub partitions: i16,
    pub ttl_seconds: i64,
    pub configuration: BTreeMap<String, String>,
    pub state: QueueState,
    /// Milliseconds since 1970 UTC.
    pub created: i64,
    #[serde(flatten, default)]
    pub retention: Retention,
    /// Set once the TTL has been raised.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_ttl: Option<FormerTtl>,
    /// Partitions from this number on were added, and subscribers may not have checkpoints in them yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub growing_from: Option<i16>,
    /// `None` means the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dedup_window_ms: Option<i64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_partitions: Vec<FormerPartitions>,
    #[serde(flatten, default)]
    pub origins: Origins,
    /// Set from the queue's creation until one of its subscribers is deleted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_former_subscribers: bool,
    /// Set once a task layer has used a queue that none has created.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub used_for_jobs: bool,
}

/// Who has set the values that an application's code can set too. Where it is not stored, it counts as an operator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origins {
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "ttl_set_by")]
    pub ttl: Option<Origin>,
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "dedup_window_set_by")]
    pub dedup_window: Option<Origin>,
}

/// An earlier partition count, and until when idempotency keys that were placed by it may be unexpired. It stays after that time,
/// because named puts may have been placed by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerPartitions {
    pub count: i16,
    pub until_ms: i64,
}

pub fn check_dedup_window(ms: i64) -> Result<i64, String> {
    (1000..=MAX_DEDUP_WINDOW_MS)
        .contains(&ms)
        .then_some(ms)
        .ok_or_else(|| format!("the dedup window is {ms} ms; expected 1s to 24h"))
}

/// A queue's size limit, and what happens when it is reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// Bytes of messages over all partitions. `None` means no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<i64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when_full: Option<FullPolicy>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_unread: bool,
}

/// What a put does when the queue is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FullPolicy {
    Reject,
    DropOldest,
}

impl FullPolicy {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Reject => "reject",
            Self::DropOldest => "drop_oldest",
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        [Self::Reject, Self::DropOldest].into_iter().find(|policy| text::is_keyword(text, policy.name()))
    }
}

impl Retention {
    fn from_spec(spec: &TQueueSpec) -> Result<Self, String> {
        let keep_unread = spec.keep_unread.unwrap_or_default();
        // Generated Rust code sends these values for unset fields.
        let is_unset = spec.max_bytes == Some(0) && spec.when_full.as_deref() == Some("") && !keep_unread;
        if is_unset {
            return Ok(Self::default());
        }
        let Some(max_bytes) = spec.max_bytes else {
            if spec.when_full.is_some() || keep_unread {
                return Err("when_full and keep_unread require max_bytes".to_owned());
            }
            return Ok(Self::default());
        };
        if max_bytes < 1 {
            return Err(format!("max_bytes is {max_bytes}: it must be 1 or more"));
        }
        let text = spec.when_full.as_deref().unwrap_or(FullPolicy::Reject.name());
        let when_full =
            FullPolicy::parse(text).ok_or_else(|| format!("when_full is {text:?}: it must be reject or drop_oldest"))?;
        if keep_unread && when_full == FullPolicy::Reject {
            return Err("keep_unread requires drop_oldest".to_owned());
        }
        Ok(Self { max_bytes: Some(max_bytes), when_full: Some(when_full), keep_unread })
    }
}

/// Whether the request comes from a task layer.
pub fn is_spec_for_jobs(spec: &TQueueSpec) -> bool {
    spec.purpose.as_deref() == Some(JOBS)
}

impl QueueRecord {
    /// Validates a `createQueue` request.
    pub fn from_spec(spec: &TQueueSpec, created: i64) -> Result<(QueueName, Self), String> {
        let name =
            QueueName::from_bytes(spec.name.as_deref().unwrap_or_default()).and_then(|name| QueueName::parse_new(name.as_str()));
        let name = name.map_err(|error| error.to_string())?;
        let partitions = spec.partitions.unwrap_or_default();
        let partitions = i16::try_from(partitions)
            .ok()
            .filter(|n| *n >= 1)
            .ok_or_else(|| format!("{partitions} partitions: a queue has 1 to {} partitions", limits::MAX_PARTITIONS))?;
        let ttl_seconds = spec.ttl_seconds.unwrap_or_default();
        if ttl_seconds < 1 {
            return Err(format!("a TTL of {ttl_seconds} seconds: it must be 1 or more"));
        }
        let configuration = spec.configuration.clone().unwrap_or_default();
        if let Some(key) = configuration.keys().find(|key| !key.starts_with(CONFIGURATION_PREFIX)) {
            return Err(unknown_key(key));
        }
        let retention = Retention::from_spec(spec)?;
        // Generated Rust code sends 0 for an unset field.
        let dedup_window_ms = spec.dedup_window_ms.filter(|ms| *ms != 0).map(check_dedup_window).transpose()?;
        let is_for_jobs = is_spec_for_jobs(spec);
        let author = if is_for_jobs { Origin::Code } else { Origin::Operator };
        let origins = Origins {
            ttl: Some(if spec.ttl_is_default == Some(true) { Origin::Default } else { author }),
            dedup_window: dedup_window_ms.map(|_| author),
        };
        let mut record = Self {
            uid: Uuid::new_v4(),
            partitions,
            ttl_seconds,
            configuration,
            state: QueueState::Enabled,
            created,
            retention,
            former_ttl: None,
            growing_from: None,
            dedup_window_ms,
            former_partitions: Vec::new(),
            origins,
            no_former_subscribers: true,
            used_for_jobs: false,
        };
        record.change_compression(spec.compression.as_deref())?;
        if is_for_jobs {
            record.configuration.insert(PURPOSE_KEY.to_owned(), JOBS.to_owned());
        }
        Ok((name, record))
    }

    /// Whether a task layer has created or used the queue.
    pub fn is_for_jobs(&self) -> bool {
        self.used_for_jobs || self.is_created_for_jobs()
    }

    pub fn is_created_for_jobs(&self) -> bool {
        self.configuration.get(PURPOSE_KEY).is_some_and(|purpose| purpose == JOBS)
    }

    pub fn ttl_origin(&self) -> Origin {
        self.origins.ttl.unwrap_or(Origin::Operator)
    }

    /// Whether every subscriber holds its unfinished messages past the TTL. The first job in an existing queue ends no hold.
    pub fn is_held_by_everybody(&self) -> bool {
        self.ttl_origin() == Origin::Default && !self.is_created_for_jobs()
    }

    /// The TTL of the queue's dead letters.
    pub fn letter_ttl_seconds(&self) -> i64 {
        if self.ttl_origin() == Origin::Operator { self.ttl_seconds } else { self.ttl_seconds.max(UNCHOSEN_RETENTION_SECONDS) }
    }

    /// The TTL for a store that deletes by age on its own, held messages too.
    pub fn storage_ttl_seconds(&self) -> i64 {
        if self.ttl_origin() == Origin::Default { self.letter_ttl_seconds() } else { self.ttl_seconds }
    }

    pub fn compression(&self) -> Compression {
        self.configuration.get(COMPRESSION_KEY).and_then(|name| name.parse().ok()).unwrap_or_default()
    }

    pub fn set_compression(&mut self, compression: Compression) {
        match compression {
            Compression::None => self.configuration.remove(COMPRESSION_KEY),
            Compression::Zstd => self.configuration.insert(COMPRESSION_KEY.to_owned(), compression.name().to_owned()),
        };
    }

    /// Applies the field of a request. Generated Rust code sends an empty name for an unset field.
    pub(crate) fn change_compression(&mut self, name: Option<&str>) -> Result<(), String> {
        if let Some(name) = name.filter(|name| !name.is_empty()) {
            self.set_compression(name.parse()?);
        }
        Ok(())
    }

    /// The configuration keys that the user gave.
    pub fn attributes(&self) -> BTreeMap<String, String> {
        let mut attributes = self.configuration.clone();
        attributes.remove(COMPRESSION_KEY);
        attributes.remove(PURPOSE_KEY);
        attributes
    }

    pub fn dedup_window_ms(&self) -> i64 {
        self.dedup_window_ms.unwrap_or(DEFAULT_DEDUP_WINDOW_MS)
    }

    /// Raises the partition count. Keys then map to other partitions, so the former count is kept.
    pub fn grow(&mut self, partitions: i16, now_ms: i64) {
        if partitions > self.partitions {
            self.keep_partition_count(now_ms);
            self.partitions = partitions;
        }
    }

    /// Records the current count, with the time at which the keys that were placed by it have expired.
    pub(crate) fn keep_partition_count(&mut self, now_ms: i64) {
        let until_ms = now_ms.saturating_add(self.dedup_window_ms()).saturating_add(CHANGE_MARGIN_MS);
        match self.former_partitions.iter_mut().find(|former| former.count == self.partitions) {
            Some(former) => former.until_ms = until_ms.max(former.until_ms),
            None => self.former_partitions.push(FormerPartitions { count: self.partitions, until_ms }),
        }
    }

    /// The record of this queue's dead-letter queue.
    pub fn for_dead_letters(&self, created: i64) -> Self {
        Self {
            uid: Uuid::new_v4(),
            partitions: 1,
            ttl_seconds: self.letter_ttl_seconds(),
            configuration: BTreeMap::new(),
            state: QueueState::Enabled,
            created,
            // No limit: a dead letter must not be evicted, and rejecting one would block its partition.
            retention: Retention::default(),
            former_ttl: None,
            growing_from: None,
            dedup_window_ms: None,
            former_partitions: Vec::new(),
            origins: Origins::default(),
            no_former_subscribers: true,
            used_for_jobs: false,
        }
    }
}

impl Origins {
    /// Marks the values that were chosen as those of an application's code.
    pub fn attribute_to_code(&mut self) {
        for origin in [&mut self.ttl, &mut self.dedup_window].into_iter().filter(|origin| **origin == Some(Origin::Operator)) {
            *origin = Some(Origin::Code);
        }
    }
}

impl Record for QueueRecord {}

fn unknown_key(key: &str) -> String {
    let nearest = text::nearest(key, KNOWN_KEYS).unwrap_or_default();
    format!("there is no configuration key {key:?}; the nearest known one is {nearest}")
}

/// The earlier TTL under which the most messages expired. They stay expired, even on a broker that was down while it applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerTtl {
    pub seconds: i64,
    /// When it was replaced, in milliseconds since 1970 UTC.
    pub until: i64,
}

impl FormerTtl {
    /// Messages from before this time have expired.
    pub const fn cutoff(&self) -> i64 {
        self.until.saturating_sub(self.seconds.saturating_mul(1000))
    }
}
