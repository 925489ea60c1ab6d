//! A task's argument as the value of a message: a JSON object, which is empty for `()`. An empty value stands for the empty object.

mod finite;
mod integers;

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::{DeserializeOwned, Error as _, IgnoredAny};
use serde_json::value::{RawValue, to_raw_value};

use crate::Error;

/// Whether an argument may arrive with other numbers than it was given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Numbers {
    Exact,
    Lossy,
}

pub(super) fn encode<A: Serialize>(task: &str, argument: &A, numbers: Numbers) -> Result<String, Error> {
    match to_json(argument, numbers) {
        Ok(json) if json == "null" => Ok("{}".to_owned()),
        Ok(json) if json.starts_with('{') => Ok(json),
        Ok(_) => Err(Error::Invalid(format!("the argument of task {task} is not a JSON object; use a struct with named fields"))),
        Err(error) => Err(Error::Invalid(format!("the argument of task {task} cannot be serialized: {error}"))),
    }
}

fn to_json<A: Serialize>(argument: &A, numbers: Numbers) -> serde_json::Result<String> {
    let json = serde_json::to_string(argument)?;
    if numbers == Numbers::Exact && json.contains("null") {
        argument.serialize(finite::Finite)?;
    }
    Ok(json)
}

/// Sorts the fields of every object, because the order of a `HashMap` differs between processes. Numbers keep their text.
pub(super) fn sort_fields(json: &RawValue) -> serde_json::Result<Box<RawValue>> {
    if json.get().starts_with('{') {
        let mut fields: BTreeMap<String, Box<RawValue>> = serde_json::from_str(json.get())?;
        for value in fields.values_mut() {
            *value = sort_fields(value)?;
        }
        to_raw_value(&fields)
    } else if json.get().starts_with('[') {
        let items: Vec<&RawValue> = serde_json::from_str(json.get())?;
        to_raw_value(&items.into_iter().map(sort_fields).collect::<Result<Vec<_>, _>>()?)
    } else {
        Ok(json.to_owned())
    }
}

pub(super) fn is_object(value: &[u8]) -> bool {
    value.trim_ascii_start().starts_with(b"{")
        && str::from_utf8(value).is_ok_and(|json| serde_json::from_str::<IgnoredAny>(json).is_ok())
}

pub(super) fn decode<A: DeserializeOwned>(task: &str, value: &[u8], numbers: Numbers) -> Result<A, String> {
    from_json(value, numbers).map_err(|error| format!("the arguments do not fit task {task}: {error}"))
}

fn from_json<A: DeserializeOwned>(value: &[u8], numbers: Numbers) -> Result<A, serde_json::Error> {
    let value = if value.is_empty() { b"{}" } else { value };
    let is_empty = || value.iter().filter(|byte| !byte.is_ascii_whitespace()).eq(b"{}");
    match serde_json::from_slice(value) {
        Err(error) if is_empty() => serde_json::from_str("null").or(Err(error)),
        Err(error) => Err(error),
        Ok(decoded) if numbers == Numbers::Lossy => Ok(decoded),
        Ok(decoded) => match str::from_utf8(value).ok().and_then(integers::find_rounded::<A>) {
            Some(integer) => Err(serde_json::Error::custom(format!("the integer {integer} would be rounded; use i128 or u128"))),
            None => Ok(decoded),
        },
    }
}
