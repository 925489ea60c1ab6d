//! Settings and fixed webhook headers, as input.

use std::collections::BTreeMap;
use std::fmt;

use hqueue_protocol::values;
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer};

use crate::patch::ambiguous_null;

/// The option that carries fixed webhook headers over Thrift, one `Name: value` per line.
const HEADERS_OPTION: &str = "webhook-headers";

/// A string, or the text of a number.
pub(crate) struct OptionValue(String);

impl<'de> Deserialize<'de> for OptionValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor).map(Self)
    }
}

#[cfg(feature = "openapi")]
impl utoipa::PartialSchema for OptionValue {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
        use utoipa::openapi::schema::{ObjectBuilder, SchemaType, Type};
        ObjectBuilder::new().schema_type(SchemaType::from_iter([Type::String, Type::Number])).into()
    }
}

#[cfg(feature = "openapi")]
impl utoipa::ToSchema for OptionValue {}

struct ValueVisitor;

impl Visitor<'_> for ValueVisitor {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string or a number")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<String, E> {
        Ok(text.to_owned())
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<String, E> {
        Ok(number.to_string())
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<String, E> {
        Ok(number.to_string())
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<String, E> {
        Ok(number.to_string())
    }
}

/// Reads a string or a number with the parser of the corresponding flag.
fn parsed<'de, D: Deserializer<'de>>(from: D, parse: fn(&str) -> Result<i64, String>) -> Result<Option<i64>, D::Error> {
    Option::<OptionValue>::deserialize(from)?.map(|text| parse(&text.0).map_err(Error::custom)).transpose()
}

pub(crate) fn ttl<'de, D: Deserializer<'de>>(from: D) -> Result<Option<i64>, D::Error> {
    parsed(from, values::ttl)
}

pub(crate) fn millis<'de, D: Deserializer<'de>>(from: D) -> Result<Option<i64>, D::Error> {
    parsed(from, values::millis)?.ok_or_else(ambiguous_null).map(Some)
}

pub(crate) fn size_limit<'de, D: Deserializer<'de>>(from: D) -> Result<Option<i64>, D::Error> {
    parsed(from, values::size_limit)
}

pub(crate) fn changed_size_limit<'de, D: Deserializer<'de>>(from: D) -> Result<Option<i64>, D::Error> {
    size_limit(from)?.ok_or_else(ambiguous_null).map(Some)
}

/// Reads an object of header names and values as the text of [`HEADERS_OPTION`].
pub(crate) fn header_lines<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    let line = |(name, OptionValue(value)): (String, _)| {
        // A key that was read from a file often ends in a line break.
        let value = value.trim();
        if name.contains([':', '\n']) || value.contains('\n') {
            return Err(Error::custom("a header cannot contain a line break, or a colon in its name"));
        }
        Ok(format!("{name}: {value}\n"))
    };
    BTreeMap::<String, OptionValue>::deserialize(deserializer)?.into_iter().map(line).collect::<Result<_, _>>().map(Some)
}

pub(crate) fn to_wire(options: Option<BTreeMap<String, OptionValue>>, headers: Option<String>) -> BTreeMap<String, String> {
    let options = options.into_iter().flatten().map(|(name, value)| (name, value.0));
    options.chain(headers.map(|lines| (HEADERS_OPTION.to_owned(), lines))).collect()
}
