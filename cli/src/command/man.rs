//! `hqueue man`

use std::fs;
use std::path::PathBuf;

use clap::Args;

use crate::failure::Failure;

/// Write manual pages to a directory.
///
/// Writes hqueue.1 and one page per command, such as hqueue-put.1. To install them for yourself, use ~/.local/share/man/man1.
#[derive(Args, Debug)]
pub(crate) struct Man {
    /// The output directory. It is created if it does not exist.
    dir: PathBuf,
}

impl Man {
    pub(crate) fn run(self, program: clap::Command) -> Result<(), Failure> {
        fs::create_dir_all(&self.dir)
            .and_then(|()| clap_mangen::generate_to(program, &self.dir))
            .map_err(|error| Failure::failed(format!("cannot write to {}: {error}", self.dir.display())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table;

    #[test]
    fn every_command_has_a_page() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("man1");
        Man { dir: dir.clone() }.run(table::command_line()).unwrap();
        assert!(fs::read_to_string(dir.join("hqueue.1")).unwrap().contains(r"hqueue\-put(1)"));
        for entry in table::ENTRIES.iter().filter(|entry| entry.on_command_line()) {
            let page = fs::read_to_string(dir.join(format!("hqueue-{}.1", entry.name))).unwrap();
            assert!(page.contains("Example:"), "{page}");
        }
    }
}
