//! A queue's settings in a definition, and the commands that bring them about.

use std::collections::BTreeMap;
use std::time::Duration;

use hqueue_json::definition::{Difference, Settings};
use hqueue_metadata::{Compression, FullPolicy, Origin, QueueRecord, QueueState, alter_queue, check_dedup_window};
use hqueue_protocol::generated::{TQueueChanges, TQueueSpec};
use hqueue_protocol::text::is_keyword;
use hqueue_protocol::{duration, size, values};
use serde_json::json;

use super::settings::{Given, PlanError, differences, number, settings, table, text};
use crate::refusal::Refusal;

pub(super) fn settings_of(record: &QueueRecord) -> Settings {
    let retention = &record.retention;
    let ttl = duration::format(Duration::from_secs(record.ttl_seconds.unsigned_abs()));
    settings([
        ("partitions", json!(record.partitions)),
        ("ttl", json!((record.ttl_origin() != Origin::Default).then_some(ttl))),
        ("max-bytes", json!(retention.max_bytes.map_or_else(|| "none".to_owned(), |bytes| size::format(bytes.unsigned_abs())))),
        ("when-full", json!(retention.when_full.map(FullPolicy::name))),
        ("keep-unread", json!(retention.max_bytes.map(|_| retention.keep_unread))),
        ("dedup-window", json!(duration::format(Duration::from_millis(record.dedup_window_ms().unsigned_abs())))),
        ("compression", json!(record.compression().name())),
        ("configuration", json!(Some(record.attributes()).filter(|all| !all.is_empty()))),
        ("disabled", json!(record.state == QueueState::Disabled)),
    ])
}

pub(super) struct QueuePlan {
    /// The queue as it will be.
    pub(super) record: QueueRecord,
    pub(super) differences: BTreeMap<String, Difference>,
    /// The stored settings that the definition leaves out.
    pub(super) kept: Settings,
    pub(super) create: Option<TQueueSpec>,
    pub(super) alter: Option<TQueueChanges>,
    pub(super) disable: Option<bool>,
}

impl QueuePlan {
    pub(super) fn new(name: &str, stored: Option<QueueRecord>, settings: Settings) -> Result<Self, PlanError> {
        let mut given = Given::new(settings)?;
        let mut changes = read_changes(&mut given, stored.as_ref().map_or(1, |record| record.partitions))?;
        let configuration = given.take("configuration", |value| table(value, text))?.unwrap_or_default();
        let disabled = given.parse("disabled", values::boolean)?;
        let omitted = given.finish()?;

        let is_new = stored.is_none();
        let default = default_record(name)?;
        let old = stored.unwrap_or_else(|| default.clone());
        let mut record = old.clone();
        record.configuration.extend(configuration.clone());
        if is_new {
            // A new queue can have fewer partitions than the default.
            record.partitions = changes.partitions.map_or(old.partitions, |_| 1);
        } else if record.configuration != old.configuration {
            return Err(PlanError::invalid("configuration", "it cannot be changed once the queue exists"));
        }
        record = alter_queue(&record, &changes, 0).map_err(Refusal::invalid)?;
        // Setting the same TTL again would reopen an HBase table.
        changes.ttl_seconds.take_if(|ttl| *ttl == old.ttl_seconds && old.ttl_origin() != Origin::Default);
        changes.dedup_window_ms.take_if(|window| *window == old.dedup_window_ms());
        let mut kept = omitted.kept(settings_of(&record), &defaults(&default));
        let mut attributes = record.attributes();
        attributes.retain(|key, _| !configuration.contains_key(key));
        kept.extend((!attributes.is_empty()).then(|| ("configuration".to_owned(), json!(attributes))));
        let create = is_new.then(|| spec(name, &record, &changes, configuration));
        // Altering also completes a growth that was interrupted.
        let alter = (!is_new && (settings_of(&record) != settings_of(&old) || old.growing_from.is_some())).then_some(changes);
        record.state = disabled.map_or(old.state, |disabled| if disabled { QueueState::Disabled } else { QueueState::Enabled });
        let disable = disabled.filter(|_| record.state != old.state);
        Ok(Self { differences: differences(settings_of(&old), settings_of(&record)), kept, record, create, alter, disable })
    }
}

pub(super) fn default_record(name: &str) -> Result<QueueRecord, Refusal> {
    Ok(QueueRecord::from_spec(&hqueue_json::NewQueue::named(name).into(), 0).map_err(Refusal::invalid)?.1)
}

/// Includes the settings that a queue has only with a size limit.
pub(super) fn defaults(default: &QueueRecord) -> Settings {
    let mut all = settings([("when-full", json!(FullPolicy::Reject.name())), ("keep-unread", json!(false))]);
    all.extend(settings_of(default));
    all
}

fn read_changes(given: &mut Given, partitions: i16) -> Result<TQueueChanges, PlanError> {
    let policies = [FullPolicy::Reject, FullPolicy::DropOldest].map(FullPolicy::name);
    Ok(TQueueChanges {
        partitions: given.parse("partitions", |text| match number(text, 1, i16::MAX)? {
            fewer if fewer < partitions => Err(format!("the queue has {partitions}, and can only grow")),
            count => Ok(i32::from(count)),
        })?,
        ttl_seconds: given.parse("ttl", values::ttl)?,
        max_bytes: given.parse("max-bytes", values::size_limit)?,
        when_full: given.parse("when-full", |text| {
            policies
                .into_iter()
                .find(|name| is_keyword(text, name))
                .map(str::to_owned)
                .ok_or(format!("expected {}", policies.join(" or ")))
        })?,
        compression: given.parse("compression", |text| Ok(text.parse::<Compression>()?.name().to_owned()))?,
        keep_unread: given.parse("keep-unread", values::boolean)?,
        dedup_window_ms: given.parse("dedup-window", |text| check_dedup_window(values::millis(text)?))?,
    })
}

fn spec(name: &str, record: &QueueRecord, changes: &TQueueChanges, configuration: BTreeMap<String, String>) -> TQueueSpec {
    TQueueSpec {
        name: Some(name.into()),
        partitions: Some(record.partitions.into()),
        ttl_seconds: Some(record.ttl_seconds),
        configuration: Some(configuration),
        compression: changes.compression.clone(),
        max_bytes: record.retention.max_bytes,
        when_full: changes.when_full.clone(),
        keep_unread: changes.keep_unread,
        dedup_window_ms: changes.dedup_window_ms,
        adopt: None,
        purpose: None,
        ttl_is_default: Some(record.ttl_origin() == Origin::Default),
    }
}
