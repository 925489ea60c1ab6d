//! The report of `hqueue verify`.

use std::io::{self, Write};

use hqueue_storage::log::{Finding, Report, VerifiedQueue};
use serde_json::{Value, json};

use super::table::Table;
use super::{escaped, print_json};
use crate::connection::Format;
use crate::failure::Failure;
use crate::stdout::stdout;

pub(crate) fn print_verification(format: Format, report: &Report) -> Result<(), Failure> {
    match format {
        Format::Text => Ok(write_text(&mut stdout(), report)?),
        Format::Json => print_json(&json!({
            "format_version": report.format_version,
            "queues": report.queues.iter().map(queue_json).collect::<Value>(),
            "problems": report.problems.iter().map(finding_json).collect::<Value>(),
            "notes": report.notes.iter().map(finding_json).collect::<Value>(),
        })),
    }
}

fn write_text(out: &mut impl Write, report: &Report) -> io::Result<()> {
    let mut table = Table::new(&["QUEUE", ">MESSAGES", ">BYTES", "RESULT"]);
    for VerifiedQueue { stored, messages, intact, .. } in &report.queues {
        table.row(vec![
            format!("{}{}", escaped(stored.name.as_bytes()), if stored.quarantined { " (quarantined)" } else { "" }),
            messages.map_or_else(|| "?".to_owned(), |messages| messages.to_string()),
            stored.bytes.to_string(),
            if *intact { "ok" } else { "failed" }.to_owned(),
        ]);
    }
    table.write(out)?;
    for (label, findings) in [("note", &report.notes), ("problem", &report.problems)] {
        for Finding { path, description, .. } in findings {
            writeln!(out, "{label}: {}: {description}", escaped(path.as_os_str().as_encoded_bytes()))?;
        }
    }
    if report.problems.is_empty() { writeln!(out, "no problems found") } else { Ok(()) }
}

fn queue_json(VerifiedQueue { stored, messages, intact, .. }: &VerifiedQueue) -> Value {
    json!({
        "name": stored.name,
        "uid": stored.uid.to_string(),
        "path": stored.path.to_string_lossy(),
        "quarantined": stored.quarantined,
        "bytes": stored.bytes,
        "messages": messages,
        "intact": intact,
    })
}

fn finding_json(finding: &Finding) -> Value {
    json!({ "path": finding.path.to_string_lossy(), "description": finding.description })
}
