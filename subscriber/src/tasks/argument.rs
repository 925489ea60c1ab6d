//! A task's argument as the value of a message: a JSON object, which is empty for `()`. An empty value stands for the empty object.

use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::Error;

pub(super) fn encode<A: Serialize>(task: &str, argument: &A) -> Result<String, Error> {
    match serde_json::to_string(argument) {
        Ok(json) if json == "null" => Ok("{}".to_owned()),
        Ok(json) if json.starts_with('{') => Ok(json),
        Ok(_) => Err(Error::Invalid(format!("the argument of task {task} is not a JSON object; use a struct with named fields"))),
        Err(error) => Err(Error::Invalid(format!("the argument of task {task} cannot be serialized: {error}"))),
    }
}

pub(super) fn is_object(value: &[u8]) -> bool {
    value.trim_ascii_start().starts_with(b"{")
        && str::from_utf8(value).is_ok_and(|json| serde_json::from_str::<IgnoredAny>(json).is_ok())
}

pub(super) fn decode<A: DeserializeOwned>(value: &[u8]) -> Result<A, serde_json::Error> {
    let value = if value.is_empty() { b"{}" } else { value };
    let is_empty = || value.iter().filter(|byte| !byte.is_ascii_whitespace()).eq(b"{}");
    match serde_json::from_slice(value) {
        Err(error) if is_empty() => serde_json::from_str("null").or(Err(error)),
        decoded => decoded,
    }
}
