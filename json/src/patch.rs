//! Fields of a `PATCH` request.

use serde::de::Error;
use serde::{Deserialize, Deserializer};

/// For a setting that can be removed. Some clients send `null` to keep it and others to remove it, so neither is assumed.
pub(crate) fn not_null<'de, T: Deserialize<'de>, D: Deserializer<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    let value = Option::<T>::deserialize(deserializer)?;
    value
        .map(Some)
        .ok_or_else(|| D::Error::custom("null is ambiguous: omit the field to keep it, or give a value such as 0 or []"))
}
