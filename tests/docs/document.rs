//! The documents: the README, everything in `docs/`, and the guides that stand beside their code.

use std::fs;
use std::path::{Path, PathBuf};

/// Documents whose commands are not run from here, and who runs them.
const ELSEWHERE: &[(&str, &str)] = &[
    ("README.md", "it is run before the pages of the contents"),
    ("docs/commands.md", "it is made from the table of commands; its examples are those of --help, see help.rs"),
    ("docs/go.md", "it needs Go: sdk/go/manual_test.go"),
    ("docs/hbase.md", "it needs HBase: tests/hbase"),
    ("docs/outbox.md", "it needs PostgreSQL: tests/postgres/outbox/guide.rs"),
    ("docs/postgres.md", "it needs PostgreSQL: tests/postgres/manual.rs"),
];

const BESIDE_THE_CODE: [&str; 3] =
    ["clients/java/mapreduce/README.md", "sdk/flink/README.md", "storage/src/file_queue/README.md"];

pub(crate) struct Document {
    /// As it is called in messages: `docs/README.md`.
    pub(crate) name: String,
    pub(crate) text: String,
}

impl Document {
    pub(crate) fn read(name: &str) -> Self {
        let text = fs::read_to_string(root().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"));
        Self { name: name.to_owned(), text }
    }

    pub(crate) fn all() -> Vec<Self> {
        let mut names = vec!["README.md".to_owned()];
        names.extend(BESIDE_THE_CODE.map(str::to_owned));
        for entry in fs::read_dir(root().join("docs")).unwrap() {
            let file = entry.unwrap().file_name().into_string().unwrap();
            if file.ends_with(".md") {
                names.push(format!("docs/{file}"));
            }
        }
        names.sort();
        names.iter().map(|name| Self::read(name)).collect()
    }

    /// The pages that the list in `docs/README.md` links to.
    pub(crate) fn in_reading_order() -> Vec<Self> {
        let contents = Self::read("docs/README.md").text;
        let entries = contents.lines().filter(|line| line.starts_with("- "));
        let targets = entries.flat_map(|line| line.split("](").skip(1)).filter_map(|rest| rest.split(')').next());
        targets.filter(|target| !target.starts_with("../")).map(|file| Self::read(&format!("docs/{file}"))).collect()
    }

    pub(crate) fn is_run_here(&self) -> bool {
        ELSEWHERE.iter().all(|(name, _)| *name != self.name)
    }

    /// The rows of all tables whose first cell is code: `| `name` | … |`. The cells, without the marks of code.
    pub(crate) fn rows(&self) -> Vec<Vec<String>> {
        let cells = |line: &str| -> Vec<String> {
            let inner = line.trim_matches('|').replace("\\|", "\u{1}");
            inner.split('|').map(|cell| cell.trim().replace('\u{1}', "|").replace('`', "")).collect()
        };
        self.text.lines().filter(|line| line.starts_with("| `")).map(cells).collect()
    }
}

/// The folder of the project.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}
