//! Where the program under test is.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The `hqueue` program: the one that `HQUEUE_BIN` names, else the workspace's own, built once a test run in the profile of the
/// tests. (It belongs to another package, so cargo does not build it for these tests by itself.)
///
/// # Panics
/// If it cannot be built.
pub fn hqueue() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| std::env::var_os("HQUEUE_BIN").map_or_else(build, PathBuf::from))
}

fn build() -> PathBuf {
    // The test program lies somewhere below <target>/<profile>, which is where Cargo keeps its lock.
    let test = std::env::current_exe().expect("the path of the test program");
    let folder = test.ancestors().find(|folder| folder.join(".cargo-lock").exists()).expect("Cargo has built the test program");
    let target = folder.parent().expect("a profile's folder lies in the target folder");
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(["build", "--quiet", "-p", "hqueue-cli", "--bin", "hqueue", "--target-dir"]).arg(target);
    command.current_dir(env!("CARGO_MANIFEST_DIR"));
    // Cargo has set these for the test. Some build scripts watch them, so passing them on would rebuild those crates each time.
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")) {
            command.env_remove(name);
        }
    }
    if folder.ends_with("release") {
        command.arg("--release");
    }
    let status = command.status().expect("cargo can be run");
    assert!(status.success(), "{command:?} ended with {status}");
    folder.join("hqueue")
}
