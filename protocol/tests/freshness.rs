//! The generated code is what `scripts/generate` makes of the contract.

use std::path::Path;
use std::process::Command;

const GENERATED: &[&str] = &[
    "protocol/src/generated/hqueue.rs",
    "protocol/src/generated/methods.rs",
    "protocol/src/generated/values.rs",
    "sdk/python/src/hqueue_sdk/_fields.py",
    "sdk/java/src/main/java/com/etao/hadoop/hbase/queue/FieldIds.java",
    "sdk/go/internal/wire/fields.go",
    "sdk/typescript/src/fields.ts",
];

#[test]
#[ignore = "needs Thrift"]
fn the_committed_code_is_what_the_contract_says() {
    // scripts/generate would install a missing compiler; a test must not.
    let version = Command::new("thrift").arg("--version").output();
    let version = version.expect("this test needs the Thrift compiler: apt-get install thrift-compiler");
    let version = String::from_utf8_lossy(&version.stdout).trim().to_owned();

    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("generated");
    std::fs::create_dir_all(&folder).unwrap();
    let made = Command::new(root.join("scripts/generate")).arg(&folder).output().unwrap();
    assert!(made.status.success(), "scripts/generate: {}", String::from_utf8_lossy(&made.stderr));

    for path in GENERATED {
        let fresh = std::fs::read_to_string(folder.join(Path::new(path).file_name().unwrap())).unwrap();
        let committed = std::fs::read_to_string(root.join(path)).unwrap();
        let differs = fresh.lines().zip(committed.lines()).position(|(fresh, committed)| fresh != committed);
        let line = differs.map_or("one is longer".to_owned(), |line| format!("first in line {}", line + 1));
        let hint = "after a change of idl/hqueue.thrift run scripts/generate; it is made with version 0.17.0 of the compiler";
        assert!(fresh == committed, "{path} is not what {version} makes of idl/hqueue.thrift ({line}): {hint}");
    }
}
