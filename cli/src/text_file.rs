//! Settings files, which are read whole. Errors name the line but do not quote it, because it may contain a password.

use std::fmt::Display;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs_io::DecodeReaderBytesBuilder;

use crate::failure::Failure;
use crate::paths;
use crate::session::Session;
use crate::typography::{is_dash, is_invisible, is_quote};

pub(crate) struct TextFile {
    pub(crate) name: String,
    /// Without byte order marks, and with LF line endings.
    pub(crate) text: String,
}

impl TextFile {
    /// Reads UTF-8, or UTF-16 with a byte order mark. `-` is standard input.
    pub(crate) fn read(path: &Path, max_mib: u64) -> Result<Self, Failure> {
        let (name, text) = if path != Path::new("-") {
            (path.display().to_string(), paths::open(path).and_then(|file| decode(file, max_mib)))
        } else if Session::current().is_some_and(|session| session.reads_commands()) {
            return Err(Failure::usage("standard input holds the shell's commands; name a file instead of -"));
        } else {
            ("standard input".to_owned(), decode(io::stdin(), max_mib))
        };
        Ok(Self { text: text.map_err(|error| Failure::failed(format!("cannot read {name}: {error}")))?, name })
    }

    /// Prefixes `reason` with the file and the line of a byte offset.
    pub(crate) fn at(&self, offset: usize, reason: impl Display) -> String {
        format!("{}, line {}: {reason}", self.name, line_at(&self.text, offset))
    }

    pub(crate) fn invalid_toml(&self, error: &toml::de::Error) -> Failure {
        let offset = error.span().map_or(0, |span| span.start);
        let line = self.text.lines().nth(line_at(&self.text, offset) - 1).unwrap_or_default();
        let odd = line.chars().find(|c| !c.is_ascii() && (is_quote(*c) || is_invisible(*c) || is_dash(*c)));
        let hint = odd.map(|c| format!("; retype the typographic quote, dash or space (U+{:04X})", u32::from(c)));
        Failure::Usage(self.at(offset, format_args!("invalid TOML: {}{}", error.message(), hint.unwrap_or_default())))
    }
}

fn line_at(text: &str, offset: usize) -> usize {
    1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count()
}

fn decode(source: impl Read, max_mib: u64) -> io::Result<String> {
    let (decoder, mut bytes) = (DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(source), Vec::new());
    if decoder.take((max_mib << 20) + 1).read_to_end(&mut bytes)? as u64 > max_mib << 20 {
        return Err(io::Error::other(format!("it is larger than {max_mib} MiB")));
    }
    // Concatenated files each bring their own byte order mark.
    let text = ["\r\r\n", "\r\n", "\r", "\n\u{feff}"]
        .iter()
        .fold(String::from_utf8_lossy(&bytes).into_owned(), |text, end| text.replace(end, "\n"));
    // A comment may be in an encoding such as Latin-1. NUL indicates UTF-32, or UTF-16 without a byte order mark.
    let is_garbled = |line: &str| {
        let before = line.split_once(char::REPLACEMENT_CHARACTER).map(|(before, _)| before);
        line.contains('\0')
            || before.is_some_and(|before| !before.contains('#') || before.split('#').next().is_some_and(has_open_quote))
    };
    match text.lines().position(is_garbled) {
        Some(index) => Err(io::Error::other(format!("line {} is not UTF-8; save the file as UTF-8", index + 1))),
        None => Ok(text),
    }
}

fn has_open_quote(text: &str) -> bool {
    text.contains('\\') || ['"', '\''].iter().any(|quote| text.matches(*quote).count() % 2 == 1)
}
