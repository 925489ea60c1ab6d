//! Links within the documents lead somewhere.

use crate::document::{Document, root};

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let mut wrong = Vec::new();
    let for_developers = ["ARCHITECTURE.md", "CONTRIBUTING.md", "zk-layout.md"].map(Document::read);
    for document in Document::all().into_iter().chain(for_developers) {
        // A call of a generic Go function looks like a link.
        let prose: String = document.text.split("\n```").step_by(2).collect();
        for target in prose.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            if target.contains("://") {
                continue;
            }
            let (file, heading) = target.split_once('#').map_or((target, None), |(file, heading)| (file, Some(heading)));
            let folder = root().join(&document.name).parent().unwrap().to_owned();
            let path = if file.is_empty() { root().join(&document.name) } else { folder.join(file) };
            let is_there = path.exists() && heading.is_none_or(|heading| headings(&path).contains(&heading.to_owned()));
            if !is_there {
                wrong.push(format!("{}: {target}", document.name));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// As forges name them.
fn headings(path: &std::path::Path) -> Vec<String> {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let name = |line: &str| -> String {
        let kept = line.trim_start_matches('#').trim().to_lowercase();
        kept.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c)).map(|c| if c == ' ' { '-' } else { c }).collect()
    };
    text.lines().filter(|line| line.starts_with('#')).map(name).collect()
}

#[test]
fn the_contents_list_every_page_once() {
    let listed = Document::in_reading_order();
    for document in Document::all().iter().filter(|document| !document.name.ends_with("README.md")) {
        let entries = listed.iter().filter(|page| page.name == document.name).count();
        assert_eq!(entries, 1, "the entries for {} in docs/README.md", document.name);
    }
}
