//! A queue's definition, and the result of applying one. These types are not part of the stable Rust API.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use hqueue_protocol::duration;
use hqueue_protocol::generated::TDelayedPut;
use hqueue_protocol::key::KEY_HEADER;
use hqueue_protocol::stored::{DUE_HEADER, NAME_HEADER};
use hqueue_protocol::text::escaped;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Stands for the secret that the broker already has.
pub const MASK: &str = "***";

/// The headers that the broker gives the message of a schedule.
pub const BROKER_HEADERS: [&str; 4] = [KEY_HEADER, NAME_HEADER, DUE_HEADER, "hq-delayed"];

/// Values by the name of their flag.
pub type Settings = BTreeMap<String, Value>;

/// A queue's settings, named like the flags of `hqueue create`, and its subscribers and schedules.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
#[expect(missing_debug_implementations, reason = "holds secrets")]
pub struct Definition {
    pub settings: BTreeMap<String, Value>,
    pub subscribers: BTreeMap<String, BTreeMap<String, Value>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub schedules: Vec<BTreeMap<String, Value>>,
}

/// Identifies a schedule within its queue. Bytes of the key that are not printable are escaped.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ScheduleName {
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

impl ScheduleName {
    /// An empty key means none.
    pub fn new(name: String, key: &[u8]) -> Self {
        Self { name, key: (!key.is_empty()).then(|| escaped(key).into_owned()) }
    }

    pub fn of(put: &TDelayedPut) -> Self {
        Self::new(put.name.clone().unwrap_or_default(), put.key.as_deref().unwrap_or_default())
    }
}

impl fmt::Display for ScheduleName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&escaped(self.name.as_bytes()))?;
        self.key.iter().try_for_each(|key| write!(f, " of key {key}"))
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Applied {
    pub changes: Vec<Change>,
    /// What the broker has beyond the definition. Applying it leaves these as they are.
    #[serde(default)]
    pub kept: Vec<Kept>,
    /// Settings that have no effect.
    pub notices: Vec<String>,
    /// Over HTTP, this is a 400 response instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub invalid: Option<InvalidSetting>,
}

/// How one queue, subscriber or schedule differs from its definition.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Change {
    pub queue: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subscriber: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<ScheduleName>,
    /// It does not exist yet, so its settings are compared with the defaults.
    pub new: bool,
    pub settings: BTreeMap<String, Difference>,
    /// How messages can be lost, skipped, rejected or reordered. A change that has any needs confirmation.
    pub consequences: Vec<String>,
}

/// A queue, a subscriber or a schedule that a definition leaves out, or the settings that it leaves out of one.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Kept {
    pub queue: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subscriber: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<ScheduleName>,
    /// The omitted settings that do not have their default. Absent if the whole queue or subscriber is left out.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, Value>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Difference {
    pub old: Value,
    pub new: Value,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct InvalidSetting {
    pub subscriber: Option<String>,
    /// The position in `schedules`, from 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<usize>,
    /// Absent if the fault is in a combination of settings.
    pub setting: Option<String>,
    pub reason: String,
}

/// The usual spelling of a setting's name.
pub fn setting_name(typed: &str) -> String {
    typed.trim().to_ascii_lowercase().replace('_', "-")
}

/// Reads a string, or a number or a boolean as its text.
pub fn text(value: &Value) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        _ => Err("expected a string or a number".to_owned()),
    }
}

/// Text, or an array of bytes for what is not UTF-8.
pub fn bytes(value: &Value) -> Result<Vec<u8>, String> {
    text(value).map(String::into_bytes).or_else(|expected| serde_json::from_value(value.clone()).map_err(|_| expected))
}

pub fn bytes_value(bytes: &[u8]) -> Value {
    std::str::from_utf8(bytes).map_or_else(|_| bytes.into(), Value::from)
}

pub const fn is_schedule(put: &TDelayedPut) -> bool {
    put.cron.is_some() || put.every_ms.is_some()
}

/// A schedule as a definition has it. Returns `None` if the put comes without its message, or if it is suspended, since
/// applying it would make it run again.
pub fn schedule_settings(put: &TDelayedPut) -> Option<Settings> {
    let message = put.message.as_ref().filter(|_| put.suspended_at_ms.is_none())?;
    let own = message.headers.iter().flatten().filter(|(name, _)| !BROKER_HEADERS.contains(&name.as_str()));
    let headers: serde_json::Map<_, _> = own.map(|(name, value)| (name.clone(), bytes_value(value))).collect();
    let settings = [
        ("name", put.name.clone().map(Value::from)),
        ("key", put.key.as_deref().map(bytes_value)),
        ("cron", put.cron.clone().map(Value::from)),
        ("time-zone", put.time_zone.clone().map(Value::from)),
        ("every", put.every_ms.map(|ms| duration::format(Duration::from_millis(ms.unsigned_abs())).into())),
        ("topic", message.topic.as_deref().map(bytes_value)),
        ("value", message.value.as_deref().map(bytes_value)),
        ("headers", (!headers.is_empty()).then(|| headers.into())),
    ];
    Some(settings.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect())
}
