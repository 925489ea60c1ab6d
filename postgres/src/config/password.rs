//! Finds the password. A file is read for every connection, so a rotated password needs no restart.

use std::path::{Path, PathBuf};

use super::{Host, PostgresUrl};
use crate::error::{Error, ErrorKind};

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Source {
    None,
    Given(String),
    /// Lines of `host:port:database:user:password`, or nothing but the password.
    File(PathBuf),
    /// `~/.pgpass`, which need not exist.
    DefaultFile(PathBuf),
}

pub(crate) fn find(url: &PostgresUrl, host: &Host) -> Result<Option<String>, Error> {
    let name = if host.is_socket() { "localhost" } else { &host.name };
    let wanted = [name, &host.port.to_string(), &url.database, &url.user];
    match &url.password {
        Source::None => Ok(None),
        Source::Given(password) => Ok(Some(password.clone())),
        Source::DefaultFile(path) => Ok(read(path).ok().and_then(|text| matching(&text, wanted))),
        Source::File(path) => {
            let text = read(path).map_err(|reason| unusable(path, &reason))?;
            let found = matching(&text, wanted).or_else(|| bare(&text));
            found.map(Some).ok_or_else(|| unusable(path, &format!("no line starts with {}:", wanted.join(":"))))
        }
    }
}

fn unusable(path: &Path, reason: &str) -> Error {
    Error::new(ErrorKind::Configuration, format!("cannot use the password file {}: {reason}", path.display()))
}

fn read(path: &Path) -> Result<String, String> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string())?;
    let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0')).ok_or("it must be saved as UTF-8")?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.split(['\n', '\r']).filter(|line| !line.trim().is_empty())
}

/// The password of the first line that matches.
fn matching(text: &str, wanted: [&str; 4]) -> Option<String> {
    lines(text).map(str::trim_start).filter(|line| !line.starts_with('#')).find_map(|line| {
        let mut fields = fields(line).into_iter();
        let matches = wanted.iter().all(|wanted| fields.next().is_some_and(|field| field == "*" || field == *wanted));
        fields.next().filter(|_| matches)
    })
}

/// The only line, unless it is an entry for some other server. This is how container platforms mount a secret.
fn bare(text: &str) -> Option<String> {
    match lines(text).collect::<Vec<_>>().as_slice() {
        [line] if fields(line).len() < 5 => Some((*line).to_owned()),
        _ => None,
    }
}

/// Splits at colons. A backslash escapes the next character.
fn fields(line: &str) -> Vec<String> {
    let (mut fields, mut field, mut chars) = (Vec::new(), String::new(), line.chars());
    while let Some(c) = chars.next() {
        match c {
            ':' => fields.push(std::mem::take(&mut field)),
            '\\' => field.push(chars.next().unwrap_or(c)),
            _ => field.push(c),
        }
    }
    fields.push(field);
    fields
}
