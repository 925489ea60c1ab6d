//! Streams the lines of a file or of standard input.

use std::io::{self, Cursor, Read};

use bytes::{Buf, Bytes, BytesMut};
use encoding_rs_io::DecodeReaderBytesBuilder;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::stderr::warn;

/// Bytes per read.
const CHUNK: usize = 64 * 1024;
/// Batches of lines that are read ahead.
const READ_AHEAD: usize = 16;
const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// How input is split into lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Lines end with LF, CRLF or CR. Byte order marks are removed and UTF-16 is converted to UTF-8; all other bytes are kept.
    /// Once a line has ended with LF or CRLF, a CR inside a line is data.
    Text,
    /// Lines end with LF, and every other byte is kept.
    Raw,
}

type Batch = io::Result<Vec<Bytes>>;

/// Reads lines on a blocking thread until the input ends, an error occurs or the receiver is dropped.
pub(crate) fn read_lines(
    source: impl Read + Send + 'static,
    mode: Mode,
    max_line: usize,
) -> (mpsc::Receiver<Batch>, JoinHandle<()>) {
    let (sender, receiver) = mpsc::channel(READ_AHEAD);
    let task = tokio::task::spawn_blocking(move || {
        if let Err(error) = send_lines(source, mode, max_line, &sender) {
            let _ = sender.blocking_send(Err(error));
        }
    });
    (receiver, task)
}

fn send_lines(source: impl Read + 'static, mode: Mode, max_line: usize, sender: &mpsc::Sender<Batch>) -> io::Result<()> {
    let (mut source, mut check_decoding) = match mode {
        Mode::Text => decode(source)?,
        Mode::Raw => (Box::new(source) as Box<dyn Read>, false),
    };
    let mut splitter =
        Splitter { mode, buffer: BytesMut::new(), searched: 0, after_cr: false, cr_ends_lines: mode == Mode::Text };
    let mut check_endings = mode == Mode::Text;
    let mut send = |lines: Vec<Bytes>| {
        if check_endings && lines.iter().any(|line| line.contains(&b'\r')) {
            check_endings = false;
            warn("the input's lines end with LF, so a CR inside a line is kept as part of it");
        }
        if check_decoding && lines.iter().any(|line| String::from_utf8_lossy(line).contains(char::REPLACEMENT_CHARACTER)) {
            check_decoding = false;
            warn("the UTF-16 input has invalid characters, which become U+FFFD; put --raw or --whole keeps binary data");
        }
        sender.blocking_send(Ok(lines)).is_ok()
    };
    while read_chunk(&mut source, &mut splitter.buffer)? > 0 {
        let lines: Vec<Bytes> = std::iter::from_fn(|| splitter.next_line()).collect();
        if !lines.is_empty() && !send(lines) {
            return Ok(());
        }
        if splitter.buffer.len() > max_line {
            return Err(io::Error::other(format!("a line of more than {max_line} bytes is too large")));
        }
    }
    let last = splitter.take(splitter.buffer.len());
    if !last.is_empty() {
        send(vec![last]);
    }
    Ok(())
}

/// Picks a decoder by the byte order mark. Waits for more input only while a mark is possible, so a short typed line is not held back.
/// Also returns whether the input is UTF-16.
fn decode(mut source: impl Read + 'static) -> io::Result<(Box<dyn Read>, bool)> {
    let mut head = BytesMut::new();
    loop {
        if read_chunk(&mut source, &mut head)? == 0 {
            // A terminal reports the end of input only once.
            let is_only_a_mark = matches!(*head, [0xff, 0xfe] | [0xfe, 0xff]);
            return Ok((if is_only_a_mark { Box::new(io::empty()) } else { Box::new(Cursor::new(head)) }, false));
        }
        if head.len() >= 4 || !matches!(*head, [0 | 0xfe | 0xff, ..]) {
            break;
        }
    }
    let is_utf16 = match *head {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            return Err(io::Error::other("the input is UTF-32, which is not supported; save it as UTF-8"));
        }
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => true,
        [1..=0x7f, 0, 1..=0x7f, 0, ..] | [0, 1..=0x7f, 0, 1..=0x7f, ..] => {
            warn("the input looks like UTF-16 without a byte order mark and is not converted; save it as UTF-8");
            false
        }
        _ => false,
    };
    let input = Read::chain(Cursor::new(head), source);
    Ok((if is_utf16 { Box::new(DecodeReaderBytesBuilder::new().build(input)) } else { Box::new(input) }, is_utf16))
}

struct Splitter {
    mode: Mode,
    buffer: BytesMut,
    /// Length of the buffer's prefix that is known to contain no line ending.
    searched: usize,
    /// The previous line ended with CR, so a leading LF belongs to it.
    after_cr: bool,
    cr_ends_lines: bool,
}

impl Splitter {
    /// The next complete line, without its ending.
    fn next_line(&mut self) -> Option<Bytes> {
        let first = *self.buffer.first()?;
        if std::mem::take(&mut self.after_cr) && first == b'\n' {
            self.buffer.advance(1);
            self.cr_ends_lines = false;
        }
        let is_ending = |byte: &u8| *byte == b'\n' || (*byte == b'\r' && self.cr_ends_lines);
        let Some(found) = self.buffer.get(self.searched..)?.iter().position(is_ending) else {
            self.searched = self.buffer.len();
            return None;
        };
        let line = self.take(self.searched + found);
        // CSV writers on Windows can produce this ending.
        if self.buffer.starts_with(b"\r\r\n") {
            self.buffer.advance(1);
        }
        self.after_cr = self.buffer.get_u8() == b'\r';
        self.cr_ends_lines &= self.after_cr;
        Some(line)
    }

    fn take(&mut self, length: usize) -> Bytes {
        self.searched = 0;
        let mut line = self.buffer.split_to(length).freeze();
        while self.mode == Mode::Text && line.ends_with(b"\r") {
            line.truncate(line.len() - 1);
        }
        // On any line, because concatenated files each bring their own mark.
        if self.mode == Mode::Text && line.starts_with(UTF8_BOM) {
            line.advance(UTF8_BOM.len());
        }
        line
    }
}

/// Appends the result of one read.
fn read_chunk(source: &mut impl Read, into: &mut BytesMut) -> io::Result<usize> {
    let had = into.len();
    into.resize(had + CHUNK, 0);
    let read = loop {
        match source.read(into.get_mut(had..).unwrap_or_default()) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            other => break other,
        }
    };
    into.truncate(had + read.as_ref().copied().unwrap_or(0));
    read
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a few bytes per read.
    struct Slow(Cursor<Vec<u8>>, u64);

    impl Read for Slow {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            Read::take(&mut self.0, self.1).read(buffer)
        }
    }

    async fn lines(input: &[u8], mode: Mode, per_read: u64) -> io::Result<Vec<Bytes>> {
        let (mut receiver, task) = read_lines(Slow(Cursor::new(input.to_vec()), per_read), mode, 99);
        let mut lines = Vec::new();
        while let Some(batch) = receiver.recv().await {
            lines.extend(batch?);
        }
        task.await.unwrap();
        Ok(lines)
    }

    fn encodings(text: &str) -> [Vec<u8>; 4] {
        let marked = format!("\u{feff}{text}");
        let utf16 = |order: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(order).collect();
        [text.into(), marked.clone().into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
    }

    #[tokio::test]
    async fn text_is_the_same_in_every_encoding_line_ending_and_read_size() {
        for clean in ["Zoë\n\n 🦀 \u{a0d}\nlast", "a\n", "\n", ""] {
            for input in ["\n", "\r\n", "\r"].into_iter().flat_map(|ending| encodings(&clean.replace('\n', ending))) {
                for per_read in [1, 2, 3, 1000] {
                    let read = lines(&input, Mode::Text, per_read).await.unwrap();
                    assert_eq!(read, clean.lines().collect::<Vec<_>>(), "{input:?}, {per_read} per read");
                }
            }
        }
    }

    #[tokio::test]
    async fn other_bytes_are_kept() {
        for input in [&b"a\nb\rc\nd\r\n"[..], b"a\r\r\nb\rc\r\r\nd\r"] {
            assert_eq!(lines(input, Mode::Text, 1000).await.unwrap(), ["a", "b\rc", "d"]);
        }
        assert_eq!(lines(b"\xffZo\xeb\n\0", Mode::Text, 1).await.unwrap(), [&b"\xffZo\xeb"[..], b"\0"]);
        let raw = lines(b"\xff\xfea\r\n\n\xef\xbb\xbfb\rc", Mode::Raw, 1).await.unwrap();
        assert_eq!(raw, [&b"\xff\xfea\r"[..], b"", b"\xef\xbb\xbfb\rc"]);
    }

    #[tokio::test]
    async fn a_short_line_arrives_before_the_input_ends() {
        let (reader, mut writer) = io::pipe().unwrap();
        let (mut receiver, _task) = read_lines(reader, Mode::Text, 99);
        io::Write::write_all(&mut writer, b"a\n").unwrap();
        assert_eq!(receiver.recv().await.unwrap().unwrap(), ["a"]);
    }

    #[tokio::test]
    async fn endless_lines_and_utf32_are_rejected() {
        for (input, says) in [(&[b'x'; 1000][..], "99"), (b"\xff\xfe\0\0a\0\0\0", "UTF-32")] {
            let error = lines(input, Mode::Text, 1).await.unwrap_err();
            assert!(error.to_string().contains(says), "{error}");
        }
    }
}
