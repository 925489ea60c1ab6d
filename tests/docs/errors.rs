//! `docs/errors.md` has the codes and reasons of the IDL.

use std::collections::BTreeSet;
use std::fs;

use crate::document::{Document, root};

#[test]
fn every_error_code_is_in_the_document() {
    let idl = fs::read_to_string(root().join("idl/hqueue.thrift")).unwrap();
    let body = |name| idl.split_once(&format!("enum {name} {{")).and_then(|(_, rest)| rest.split_once('}')).expect(name).0;
    let codes: BTreeSet<(String, String)> = ["TErrorCode", "TErrorReason"]
        .into_iter()
        .flat_map(|name| body(name).lines())
        .filter_map(|line| line.trim().trim_end_matches(',').split_once(" = "))
        .map(|(name, code)| (name.to_owned(), code.to_owned()))
        .collect();
    assert!(codes.len() >= 9, "{codes:?}");
    let rows = Document::read("docs/errors.md").rows();
    let said: BTreeSet<(String, String)> = rows.iter().map(|row| (row[0].clone(), row[1].clone())).collect();
    assert_eq!(said, codes, "docs/errors.md and idl/hqueue.thrift");
    assert_eq!(rows.len(), codes.len(), "each once");
}
