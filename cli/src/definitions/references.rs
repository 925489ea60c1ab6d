//! References to secrets: `{ file = "PATH" }` or `{ env = "NAME" }`, with an optional `default` for when that does not exist.

use std::path::Path;

use hqueue_json::definition::{MASK, Settings, setting_name};
use hqueue_metadata::WebhookUrl;
use hqueue_protocol::text::trim;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::secrets;
use crate::text_file::TextFile;

const EXPECTED: &str = r#"a secret is written as { file = "PATH" } or { env = "NAME" }"#;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reference {
    file: Option<String>,
    env: Option<String>,
    default: Option<String>,
}

/// Replaces each masked value with a reference to a file. The mask is its default, so only a broker without the secret needs the file.
pub(super) fn insert(queue: &str, subscriber: &str, settings: &mut Settings) {
    let refer = |value: &mut Value, extension: &str| {
        if value.as_str().is_some_and(is_masked) {
            *value = json!({"file": format!("secrets/{queue}/{subscriber}.{extension}"), "default": value});
        }
    };
    for (name, value) in settings {
        match (name.as_str(), value) {
            ("secrets" | "headers", value) => refer(value, name),
            ("addresses", Value::Array(all)) => {
                all.iter_mut().zip(1..).for_each(|(url, number)| refer(url, &format!("url{number}")))
            }
            _ => {}
        }
    }
}

/// Replaces the references in a subscriber's setting with their contents. Paths are relative to `directory`.
pub(super) fn resolve(name: &str, value: Value, directory: &Path) -> Result<Value, Failure> {
    let parse: fn(&TextFile) -> Result<Vec<String>, Failure> = match name {
        "secrets" => secrets::signing_secrets,
        "headers" => secrets::headers,
        "addresses" => url,
        _ => return Ok(value),
    };
    let has_password = |text: &str| WebhookUrl::parse(text).is_ok_and(|url| url.credentials().is_some());
    let mut all = Vec::new();
    for item in value.as_array().map_or(std::slice::from_ref(&value), Vec::as_slice) {
        match item {
            Value::String(text) if text.contains("${") => {
                return Err(Failure::usage(format!("variables are not expanded; {EXPECTED}")));
            }
            Value::String(text) if is_masked(text) || (name == "addresses" && !has_password(text)) => all.push(text.clone()),
            Value::Object(entries) => {
                let entries = entries.iter().map(|(key, value)| (setting_name(key), value.clone())).collect();
                let reference: Reference = serde_json::from_value(entries).map_err(|_| Failure::usage(EXPECTED))?;
                match reference.read(directory)? {
                    Some(file) => all.extend(parse(&file)?),
                    None => all.extend(reference.default),
                }
            }
            _ => return Err(Failure::usage(EXPECTED)),
        }
    }
    Ok(if all == [MASK] { json!(MASK) } else { json!(all) })
}

impl Reference {
    /// Returns `None` if the default applies.
    fn read(&self, directory: &Path) -> Result<Option<TextFile>, Failure> {
        if self.default.as_deref().is_some_and(|default| !is_masked(default)) {
            return Err(Failure::usage(format!("a default must be masked with {MASK}, as `hqueue definitions` prints it")));
        }
        match (&self.file, &self.env) {
            (Some(file), None) => {
                let path = directory.join(file);
                let is_absent = crate::paths::check(&path).is_ok() && matches!(path.try_exists(), Ok(false));
                if is_absent && self.default.is_some() { Ok(None) } else { TextFile::read(&path, 1).map(Some) }
            }
            (None, Some(name)) if secrets::is_variable_name(name) => match secrets::variable(name) {
                None if self.default.is_none() => Err(Failure::usage(format!("the variable {name} is not set"))),
                text => Ok(text.map(|text| TextFile { name: name.clone(), text })),
            },
            _ => Err(Failure::usage(EXPECTED)),
        }
    }
}

fn is_masked(text: &str) -> bool {
    text == MASK || WebhookUrl::parse(text).is_ok_and(|url| url.is_masked() && url.to_string() == url.expose())
}

fn url(file: &TextFile) -> Result<Vec<String>, Failure> {
    WebhookUrl::parse(trim(&file.text))
        .map(|url| vec![url.expose()])
        .map_err(|why| Failure::usage(format!("{}: {why}", file.name)))
}
