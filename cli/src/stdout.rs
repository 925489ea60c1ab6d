//! Standard output for text. It escapes what is written, so that no field can control the terminal or forge a line.

use std::fmt;
use std::io::{self, Write};

use hqueue_protocol::text::printable;

pub(crate) fn stdout() -> Escaping<io::Stdout> {
    Escaping(io::stdout())
}

/// Each `writeln!` is one line: it keeps its tabs and the line breaks around it, and other unprintable characters are escaped.
/// Encoded output, such as JSON, is written as bytes and passes unchanged.
#[derive(Debug)]
pub(crate) struct Escaping<W>(W);

impl<W: Write> Write for Escaping<W> {
    fn write_fmt(&mut self, arguments: fmt::Arguments<'_>) -> io::Result<()> {
        let text = arguments.to_string();
        let (before, rest) = text.split_at(text.len() - text.trim_start_matches('\n').len());
        let (line, after) = rest.split_at(rest.trim_end_matches('\n').len());
        write!(self.0, "{before}{}{after}", line.split('\t').map(printable).collect::<Vec<_>>().join("\t"))
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
