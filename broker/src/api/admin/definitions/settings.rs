//! Reads and compares the values of a definition.

use std::collections::BTreeMap;
use std::fmt::Display;

use hqueue_json::definition::{Difference, InvalidSetting, Settings, setting_name};
pub(super) use hqueue_json::definition::{bytes, bytes_value, text};
use hqueue_metadata::MetadataError;
use hqueue_protocol::generated::TErrorCode;
use hqueue_protocol::text::{MAX_ERROR_BYTES, nearest, sanitized, trim};
use serde_json::Value;

use crate::refusal::Refusal;

/// Why a definition cannot be applied.
pub(super) enum PlanError {
    Invalid(InvalidSetting),
    /// The definition is not at fault.
    Refused(Refusal),
}

impl PlanError {
    pub(super) fn invalid(setting: &str, reason: impl Display) -> Self {
        let reason = sanitized(&format!("{setting}: {reason}"), MAX_ERROR_BYTES);
        Self::Invalid(InvalidSetting { subscriber: None, schedule: None, setting: Some(setting.to_owned()), reason })
    }

    pub(super) fn in_schedule(self, index: usize) -> Self {
        match self {
            Self::Invalid(invalid) => Self::Invalid(InvalidSetting { schedule: Some(index), ..invalid }),
            refused => refused,
        }
    }

    pub(super) fn in_subscriber(self, name: &str) -> Self {
        match self {
            Self::Invalid(invalid) => Self::Invalid(InvalidSetting { subscriber: Some(name.to_owned()), ..invalid }),
            refused => refused,
        }
    }
}

impl From<Refusal> for PlanError {
    fn from(refusal: Refusal) -> Self {
        if refusal.code != TErrorCode::INVALID {
            return Self::Refused(refusal);
        }
        Self::Invalid(InvalidSetting { subscriber: None, schedule: None, setting: None, reason: refusal.to_string() })
    }
}

impl From<MetadataError> for PlanError {
    fn from(error: MetadataError) -> Self {
        Self::Refused(error.into())
    }
}

/// The settings that have not been read yet.
pub(super) struct Given {
    values: Settings,
    known: Vec<&'static str>,
    omitted: Omitted,
}

impl Given {
    pub(super) fn new(settings: Settings) -> Result<Self, PlanError> {
        let mut values = Settings::new();
        for (name, value) in settings {
            if values.insert(setting_name(&name), value).is_some() {
                return Err(PlanError::invalid(&name, "it is set twice"));
            }
        }
        Ok(Self { values, known: Vec::new(), omitted: Omitted::default() })
    }

    pub(super) fn take<T>(
        &mut self,
        name: &'static str,
        read: impl FnOnce(&Value) -> Result<T, String>,
    ) -> Result<Option<T>, PlanError> {
        self.known.push(name);
        self.omitted.0.extend((!self.values.contains_key(name)).then_some(name));
        self.values.remove(name).map(|value| read(&value).map_err(|reason| PlanError::invalid(name, reason))).transpose()
    }

    /// Takes a single value, with the parser of its flag.
    pub(super) fn parse<T>(
        &mut self,
        name: &'static str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<Option<T>, PlanError> {
        self.take(name, |value| parse(&text(value)?))
    }

    /// Rejects the settings that were not taken.
    pub(super) fn finish(self) -> Result<Omitted, PlanError> {
        let Some((name, value)) = self.values.first_key_value() else { return Ok(self.omitted) };
        let nearest = nearest(name, self.known.iter().copied()).unwrap_or_default();
        let hint = if value.is_object() { "; a name that contains a dot needs quotes" } else { "" };
        Err(PlanError::invalid(name, format_args!("there is no such setting here; the nearest is {nearest}{hint}")))
    }
}

/// The names of the settings that a definition leaves out.
#[derive(Default)]
pub(super) struct Omitted(Vec<&'static str>);

impl Omitted {
    /// Those of the `current` settings that were left out and do not have their default.
    pub(super) fn kept(&self, mut current: Settings, defaults: &Settings) -> Settings {
        current.retain(|name, value| self.0.contains(&name.as_str()) && defaults.get(name) != Some(value));
        current
    }
}

pub(super) fn number(text: &str, least: i16, most: i16) -> Result<i16, String> {
    trim(text)
        .parse()
        .ok()
        .filter(|n| (least..=most).contains(n))
        .ok_or_else(|| format!("expected a whole number from {least} to {most}"))
}

/// A single value is a list of one.
pub(super) fn list<T>(value: &Value, read: impl Fn(&Value) -> Result<T, String>) -> Result<Vec<T>, String> {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter().map(read).collect()
}

/// Joins the keys of nested tables with dots, because TOML nests a dotted key that has no quotes.
pub(super) fn table<T>(value: &Value, read: fn(&Value) -> Result<T, String>) -> Result<BTreeMap<String, T>, String> {
    let mut all = BTreeMap::new();
    for (key, value) in value.as_object().ok_or("expected a table of names and values")? {
        let entries = match value {
            Value::Object(_) => table(value, read)?.into_iter().map(|(rest, value)| (format!("{key}.{rest}"), value)).collect(),
            _ => vec![(key.clone(), read(value)?)],
        };
        for (key, value) in entries {
            if all.insert(key.clone(), value).is_some() {
                return Err(format!("{key} is set twice"));
            }
        }
    }
    Ok(all)
}

pub(super) fn settings<'a>(entries: impl IntoIterator<Item = (&'a str, Value)>) -> Settings {
    entries.into_iter().filter(|(_, value)| !value.is_null()).map(|(name, value)| (name.to_owned(), value)).collect()
}

pub(super) fn differences(mut old: Settings, new: Settings) -> BTreeMap<String, Difference> {
    let compare = |(name, new): (String, Value)| {
        let old = old.remove(&name).unwrap_or_default();
        (old != new).then_some((name, Difference { old, new }))
    };
    new.into_iter().filter_map(compare).collect()
}
