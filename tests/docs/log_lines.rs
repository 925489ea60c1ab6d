//! The log lines in `docs/alerts.md` are those of the program.

use std::fs;
use std::path::Path;

use crate::document::{Document, root};

const CRATES: [&str; 9] = ["broker", "cli", "coordination", "hbase", "metadata", "postgres", "protocol", "security", "storage"];

#[test]
fn every_log_line_to_alert_on_is_in_the_source_with_its_event() {
    for level in ["ERROR", "WARN"] {
        let (alerts, calls) = (alerts(level), calls(level));
        assert!(alerts.len() > 15, "{} lines", alerts.len());
        for row in alerts {
            let logged: Vec<_> = calls.iter().filter(|call| has_phrase(call, &row[0])).collect();
            assert!(!logged.is_empty(), "{:?} is not logged as {level}", row[0]);
            let event = format!("event = {:?}", row[2]);
            assert!(logged.iter().all(|call| call.contains(&event)), "{event} is missing in {logged:#?}");
        }
    }
}

#[test]
fn every_error_line_and_every_event_is_documented() {
    for level in ["ERROR", "WARN"] {
        let (alerts, mut missing) = (alerts(level), calls(level));
        missing.retain(|call| level == "ERROR" || call.contains("event = "));
        missing.retain(|call| !alerts.iter().any(|row| has_phrase(call, &row[0])));
        assert!(missing.is_empty(), "not in docs/alerts.md: {missing:#?}");
    }
}

/// The documented rows of this level: phrase, level, event and meaning.
fn alerts(level: &str) -> Vec<Vec<String>> {
    let mut rows = Document::read("docs/alerts.md").rows();
    rows.retain(|row| row.get(1).is_some_and(|cell| cell == level));
    rows
}

/// The arguments of every logging call of this level.
fn calls(level: &str) -> Vec<String> {
    let mut source = String::new();
    CRATES.iter().for_each(|folder| read(&root().join(folder).join("src"), &mut source));
    let start = format!("tracing::{}!(", level.to_lowercase());
    source.split(start.as_str()).skip(1).map(arguments).collect()
}

/// The text before the parenthesis that closes a call.
fn arguments(rest: &str) -> String {
    let mut depth = 1;
    let inside = rest.chars().take_while(|&character| {
        depth += i32::from(character == '(') - i32::from(character == ')');
        depth > 0
    });
    inside.collect()
}

fn has_phrase(call: &str, phrase: &str) -> bool {
    phrase.split('…').all(|part| call.contains(part.trim()))
}

fn read(folder: &Path, into: &mut String) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            read(&path, into);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            into.push_str(&fs::read_to_string(path).unwrap());
        }
    }
}
