//! Generates the tables of `docs/routes.md` from `openapi.json`.

use std::collections::BTreeMap;

use hqueue_tests::generated::check_table;
use serde_json::Value;

use crate::document::Document;

/// The name of each table, the prefix of its routes, and the page's abbreviation for it. The first match counts.
const TABLES: [(&str, &str, &str); 3] = [
    ("subscriber", "/api/v1/queues/{queue}/subscribers/{subscriber}", "S"),
    ("queue", "/api/v1/queues/{queue}", "Q"),
    ("cluster", "/api/v1", ""),
];

#[test]
fn the_generated_routes_are_current() {
    let api: Value = serde_json::from_str(&Document::read("broker/src/http/v1/openapi.json").text).unwrap();
    let mut tables: BTreeMap<&str, Vec<Vec<String>>> = BTreeMap::new();
    for (path, operations) in sorted(&api["paths"]) {
        let (table, prefix, abbreviation) = TABLES.into_iter().find(|(_, prefix, _)| path.starts_with(prefix)).expect(path);
        for (method, operation) in sorted(operations) {
            let route = format!("`{} {}`", method.to_uppercase(), path.replacen(prefix, abbreviation, 1));
            let summary = operation["summary"].as_str().unwrap_or_else(|| panic!("{route} needs a doc comment"));
            tables.entry(table).or_default().push(vec![route, summary.to_owned(), query_parameters(operation)]);
        }
    }
    for (name, rows) in tables {
        check_table("docs/routes.md", name, &["Route", "Purpose", "Query parameters"], rows);
    }
}

/// The order of an object's members would otherwise depend on the features of `serde_json`.
fn sorted(object: &Value) -> BTreeMap<&String, &Value> {
    object.as_object().unwrap().iter().collect()
}

fn query_parameters(operation: &Value) -> String {
    let parameters = operation["parameters"].as_array().into_iter().flatten().filter(|parameter| parameter["in"] == "query");
    let names: Vec<String> = parameters.map(|parameter| format!("`{}`", parameter["name"].as_str().unwrap())).collect();
    names.join(", ")
}
