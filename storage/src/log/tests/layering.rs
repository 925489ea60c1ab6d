//! The modules of the log import only those below them, as described in `ARCHITECTURE.md`.

use std::fs;
use std::path::{Path, PathBuf};

/// From the top down.
const LAYERS: &str = "mod export store queue pins write read state recover history delayed shared shared_sync index layout cache format \
                      thread_pool counters options";

fn sources(path: PathBuf) -> Vec<PathBuf> {
    match fs::read_dir(&path) {
        Ok(entries) => entries.flat_map(|entry| sources(entry.unwrap().path())).collect(),
        Err(_) => vec![path],
    }
}

#[test]
fn imports_point_down() {
    let layer = |module: &str| LAYERS.split(' ').position(|name| name == module);
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/log");
    for path in sources(root.clone()).iter().filter(|path| !path.starts_with(root.join("tests"))) {
        let name = path.strip_prefix(&root).unwrap().to_str().unwrap().trim_end_matches(".rs").trim_end_matches("/mod");
        let own = layer(name.split('/').next().unwrap()).unwrap_or_else(|| panic!("add {name} to LAYERS"));
        let relative = format!("\nuse {}", "super::".repeat(name.split('/').count()));
        for rest in fs::read_to_string(path).unwrap().replace(&relative, "crate::log::").split("crate::log::").skip(1) {
            let imported = rest.split([':', ';']).next().unwrap();
            assert!(layer(imported) >= Some(own), "{name} imports {imported}");
        }
    }
}
