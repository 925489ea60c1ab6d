//! Keeps the generated tables of the manual current.
//!
//! A table stands between the lines `<!-- generated: NAME -->` and `<!-- end of generated -->`. The rest of its page is written by hand.

use std::path::Path;
use std::{env, fs};

use crate::Family;

/// Compares the table `name` of `page` with `header` and `rows`. If `HQUEUE_WRITE_DOCS` is set, it rewrites the table instead.
///
/// # Panics
/// If the table is stale, has no rows or lacks its markers.
pub fn check_table(page: &str, name: &str, header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) {
    let rows: String = rows.into_iter().map(|cells| row(&cells.iter().map(String::as_str).collect::<Vec<_>>())).collect();
    assert!(!rows.is_empty(), "{page}: the table {name} has no rows");
    let fresh = format!("\n{}|{}\n{rows}\n", row(header), "---|".repeat(header.len()));
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(page);
    let text = fs::read_to_string(&path).expect("the page is readable");
    let start = format!("<!-- generated: {name} -->\n");
    let end = "<!-- end of generated -->";
    let (before, rest) = text.split_once(&start).unwrap_or_else(|| panic!("{page} lacks {start}"));
    let (shown, after) = rest.split_once(end).unwrap_or_else(|| panic!("{page} lacks {end}"));
    if env::var_os("HQUEUE_WRITE_DOCS").is_some() {
        fs::write(&path, [before, &start, &fresh, end, after].concat()).expect("the page is writable");
    } else {
        assert!(shown == fresh, "{page} is stale: run this test with HQUEUE_WRITE_DOCS=1. The table {name} should be:\n{fresh}");
    }
}

/// Does the same for a table of `docs/metrics.md`.
///
/// # Panics
/// As [`check_table`] does.
pub fn check_metrics<'a>(name: &str, families: impl IntoIterator<Item = &'a Family>) {
    let rows = families.into_iter().map(|family| {
        let labels: Vec<&str> = family.labels.iter().map(String::as_str).collect();
        vec![format!("`{}`", family.name), family.kind.clone(), labels.join(", "), family.help.clone()]
    });
    check_table("docs/metrics.md", name, &["name", "kind", "labels", "meaning"], rows);
}

fn row(cells: &[&str]) -> String {
    let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    format!("| {} |\n", cells.join(" | ")).replace("|  |", "| |")
}
