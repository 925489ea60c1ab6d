//! Writes definitions with one setting per line, so that a change is one line of a diff.

use std::io::{self, Write};

use hqueue_json::definition::{Definition, Settings};
use hqueue_protocol::text::printable;
use serde_json::Value;

use super::references;

pub(crate) fn write_queue(out: &mut impl Write, name: &str, definition: Definition) -> io::Result<()> {
    let path = format!("queues.{}", key(name));
    write_table(out, &path, &definition.settings)?;
    for (subscriber, mut settings) in definition.subscribers {
        references::insert(name, &subscriber, &mut settings);
        write_table(out, &format!("{path}.subscribers.{}", key(&subscriber)), &settings)?;
    }
    for settings in &definition.schedules {
        // The second pair of brackets makes it an element of an array.
        write_table(out, &format!("[{path}.schedules]"), settings)?;
    }
    Ok(())
}

fn write_table(out: &mut impl Write, path: &str, settings: &Settings) -> io::Result<()> {
    writeln!(out, "[{path}]")?;
    settings.iter().try_for_each(|(name, value)| writeln!(out, "{} = {}", key(name), inline(value)))?;
    writeln!(out)
}

/// A value as TOML on one line.
pub(crate) fn inline(value: &Value) -> String {
    match value {
        Value::String(text) => quoted(text),
        Value::Array(items) => format!("[{}]", items.iter().map(inline).collect::<Vec<_>>().join(", ")),
        Value::Object(entries) if !entries.is_empty() => {
            let entries: Vec<_> = entries.iter().map(|(name, value)| format!("{} = {}", key(name), inline(value))).collect();
            format!("{{ {} }}", entries.join(", "))
        }
        other => other.to_string(),
    }
}

fn key(name: &str) -> String {
    let is_bare = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if is_bare { name.to_owned() } else { quoted(name) }
}

/// Unlike the `toml` crate, this also escapes line breaks and invisible characters.
fn quoted(text: &str) -> String {
    let escape = |c: char| match c.to_string() {
        text if matches!(c, '"' | '\\') => format!("\\{text}"),
        text if printable(&text) == text && c != char::REPLACEMENT_CHARACTER => text,
        _ => format!("\\u{:04X}", u32::from(c)),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}
