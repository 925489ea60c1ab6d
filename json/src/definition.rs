//! A queue's definition, and the result of applying one. These types are not part of the stable Rust API.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Stands for the secret that the broker already has.
pub const MASK: &str = "***";

/// Values by the name of their flag.
pub type Settings = BTreeMap<String, Value>;

/// A queue's settings, named like the flags of `hqueue create`, and its subscribers.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
#[expect(missing_debug_implementations, reason = "holds secrets")]
pub struct Definition {
    pub settings: BTreeMap<String, Value>,
    pub subscribers: BTreeMap<String, BTreeMap<String, Value>>,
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

/// How one queue or subscriber differs from its definition.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Change {
    pub queue: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subscriber: Option<String>,
    /// It does not exist yet, so its settings are compared with the defaults.
    pub new: bool,
    pub settings: BTreeMap<String, Difference>,
    /// How messages can be lost, skipped, rejected or reordered. A change that has any needs confirmation.
    pub consequences: Vec<String>,
}

/// A queue or a subscriber that a definition leaves out, or the settings that it leaves out of one.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Kept {
    pub queue: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subscriber: Option<String>,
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
    /// Absent if the fault is in a combination of settings.
    pub setting: Option<String>,
    pub reason: String,
}

/// The usual spelling of a setting's name.
pub fn setting_name(typed: &str) -> String {
    typed.trim().to_ascii_lowercase().replace('_', "-")
}
