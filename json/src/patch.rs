//! Fields of a `PATCH` request.

use serde::de::Error;
use serde::{Deserialize, Deserializer};

/// For a setting that can be removed. Some clients send `null` to keep it and others to remove it, so neither is assumed.
pub(crate) fn not_null<'de, T: Deserialize<'de>, D: Deserializer<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    Option::<T>::deserialize(deserializer)?.map(Some).ok_or_else(ambiguous_null)
}

pub(crate) fn ambiguous_null<E: Error>() -> E {
    E::custom("null is ambiguous: omit the field to keep it, or give a value such as 0 or []")
}
