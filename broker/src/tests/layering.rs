//! Modules import only from lower layers, as described in `ARCHITECTURE.md`.

use std::fs;
use std::path::{Path, PathBuf};

/// From the top down. Modules on the same line may not import each other.
const LAYERS: &[&str] = &[
    "lib",
    "startup migrate",
    "gateway http outbox",
    "api",
    "reconcile",
    "explain",
    "dead_letters",
    "peer",
    "catalog",
    "subscription delayed placement",
    "cluster",
    "partition problem",
    "lookups webhook wire",
    "options",
    "memory",
    "descriptors no_postgres origin refusal tasks time trace",
];

fn layer(module: &str) -> usize {
    let found = LAYERS.iter().position(|layer| layer.split(' ').any(|name| name == module));
    found.unwrap_or_else(|| panic!("add module {module:?} to LAYERS, and import one module per `use crate::` line"))
}

fn sources(path: &Path) -> Vec<PathBuf> {
    let name = path.file_stem().unwrap().to_str().unwrap();
    match fs::read_dir(path) {
        _ if name.ends_with("tests") || name == "simulation" => Vec::new(),
        Ok(entries) => entries.flat_map(|entry| sources(&entry.unwrap().path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

#[test]
fn the_parts_of_a_subscription_import_only_those_below_them() {
    let layers = "mod repair trend subscription resumes parts findings status problems digest worker endpoint transport checkpoint records flow health report delivery gate letter outcome";
    let layer = |module: &str| layers.split(' ').position(|name| name == module).unwrap_or_else(|| panic!("{module:?}"));
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/subscription");
    for path in sources(&root) {
        let relative = path.strip_prefix(&root).unwrap();
        let module = relative.iter().next().unwrap().to_str().unwrap().trim_end_matches(".rs");
        let prefix = if relative.iter().count() > 1 { "crate::subscription::" } else { "\nuse super::" };
        for rest in fs::read_to_string(&path).unwrap().split(prefix).skip(1) {
            let imported = rest.split([':', ';']).next().unwrap();
            assert!(layer(imported) >= layer(module), "{} imports {imported}", relative.display());
        }
    }
}

#[test]
fn imports_point_down() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut violations = Vec::new();
    for path in sources(&root) {
        let module = path.strip_prefix(&root).unwrap().iter().next().unwrap().to_str().unwrap().trim_end_matches(".rs");
        let code = fs::read_to_string(&path).unwrap();
        for rest in code.split("crate::").skip(1) {
            let imported = rest.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap();
            if imported != module && layer(imported) <= layer(module) {
                violations.push(format!("{} imports {imported}", path.display()));
            }
        }
        if code.contains("hqueue_hbase") && !["lib", "options", "startup"].contains(&module) {
            violations.push(format!("{} names hqueue_hbase", path.display()));
        }
    }
    assert!(violations.is_empty(), "{violations:#?}");
}
