//! Paths with a variable, a `~`, quotes or stray whitespace, which no shell has expanded or removed.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};

use crate::typography::{is_invisible, is_quote};

/// Rejects a path that is probably not the one that was meant. Only the names that do not exist are checked, so an odd name can
/// be used by creating it first. The error does not repeat the path, which may be a secret by mistake.
pub(crate) fn check(path: &Path) -> Result<(), &'static str> {
    let missing = path.ancestors().take_while(|part| matches!(part.try_exists(), Ok(false)));
    missing.filter_map(Path::file_name).try_for_each(|name| check_name(&name.to_string_lossy()))
}

fn check_name(name: &str) -> Result<(), &'static str> {
    if name.starts_with('~') {
        Err("~ is not expanded; use a full path")
    } else if has_variable(name) {
        Err("variables are not expanded; use a full path")
    } else if hqueue_protocol::text::trim(name) != name || name.contains(char::is_control) {
        Err("the path has stray whitespace or a control character")
    } else if name.contains(is_invisible) {
        Err("the path has an invisible character; type it again")
    } else if name.starts_with(is_quote) || name.ends_with(is_quote) {
        Err("the quotes would be part of the path; remove them")
    } else {
        Ok(())
    }
}

/// Whether `text` contains `$NAME`, `${NAME}` or `$(NAME)`, or is `%NAME%`.
pub(crate) fn has_variable(text: &str) -> bool {
    let starts_name = |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphabetic() || matches!(c, '_' | '{' | '('));
    text.split('$').skip(1).any(starts_name) || (text.ends_with('%') && text.strip_prefix('%').is_some_and(starts_name))
}

/// A directory that may be created, so that a wrong path would go unnoticed.
pub(crate) fn directory() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| check(&path).map(|()| path))
}

/// Like [`File::open`], but says why a file is missing if its path shows that.
pub(crate) fn open(path: &Path) -> io::Result<File> {
    check(path).map_err(|cause| io::Error::new(io::ErrorKind::NotFound, format!("no such file: {cause}")))?;
    File::open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn odd_names_are_rejected_unless_they_exist() {
        for (typed, cause) in [
            ("~/data", "~ is not"),
            ("$HOME/data", "variables"),
            ("a/data-${N}", "variables"),
            ("%APPDATA%/data", "variables"),
            ("data ", "whitespace"),
            (" /data", "whitespace"),
            ("data\r", "whitespace"),
            ("data\u{a0}", "whitespace"),
            ("da\u{200b}ta", "invisible"),
            ("C:\temp", "control"),
            ("\"/data\"", "quotes"),
            ("“data”", "quotes"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join(typed);
            assert!(check(&path).unwrap_err().contains(cause), "{typed:?}");
            std::fs::create_dir_all(&path).unwrap();
            assert_eq!(check(&path.join("new")), Ok(()), "{typed:?}");
        }
        for typed in ["my data/é", "../a~", "5$", "100%", "o'neil/a", ""] {
            assert_eq!(check(Path::new(typed)), Ok(()), "{typed:?}");
        }
    }
}
