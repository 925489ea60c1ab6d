//! The files and directories that `ARCHITECTURE.md` names exist.

use crate::document::{Document, root};

#[test]
fn every_path_of_the_architecture_exists() {
    let missing = missing_paths(&Document::read("ARCHITECTURE.md").text);
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn a_short_path_counts_only_in_the_directory_of_its_section() {
    let page = "Paths are relative to `broker/src/`: `lib.rs`, `idl/` and `deleted/`.\n## Next\n`lib.rs` has `Broker`.";
    assert_eq!(missing_paths(page), ["deleted/", "lib.rs"]);
}

/// A path starts at the repository's root, or at the directory that follows the words "relative to" in its section.
fn missing_paths(page: &str) -> Vec<String> {
    let prose: String = page.split("\n```").step_by(2).collect();
    let mut missing = Vec::new();
    for section in prose.split("\n#") {
        let directory = section.split_once("relative to `").and_then(|(_, rest)| rest.split('`').next());
        let base = root().join(directory.unwrap_or_default());
        let code_spans = section.split('`').skip(1).step_by(2);
        for path in code_spans.filter(|span| is_path(span)) {
            if !root().join(path).exists() && !base.join(path).exists() {
                missing.push(path.to_owned());
            }
        }
    }
    missing
}

fn is_path(span: &str) -> bool {
    span.contains(['/', '.']) && !span.contains(' ')
}
