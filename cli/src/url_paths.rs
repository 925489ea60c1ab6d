//! Hides the paths of URLs in a broker's log, because many webhook URLs have a token there.
//!
//! A URL reaches the log inside errors, problems and audit lines, whose texts `status` shows in full. So this filters finished lines.

use std::io::{self, Write};

const MASK: &str = "***";

/// Each write must be a whole line, of text or of JSON.
pub(crate) struct WithoutUrlPaths<W>(pub(crate) W);

impl<W: Write> Write for WithoutUrlPaths<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.write_all(hide(&String::from_utf8_lossy(line)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

fn hide(line: &str) -> String {
    let mut shown = String::with_capacity(line.len());
    let mut rest = line;
    while let Some((before, after)) = rest.split_once("://") {
        shown.push_str(before);
        shown.push_str("://");
        rest = after;
        let scheme = before.rsplit(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default().to_ascii_lowercase();
        let (url, tail) = after.split_at(url_length(after));
        // An escape such as `\n` may precede the scheme.
        if (scheme.ends_with("http") || scheme.ends_with("https"))
            && let Some((host, path)) = url.split_once('/')
            && !matches!(path, "" | "?***")
        {
            shown.extend([host, "/", MASK]);
            rest = tail;
        }
    }
    shown + rest
}

/// The length of the URL at the start of `text`, without the punctuation that follows it or the quote that closes a string.
fn url_length(text: &str) -> usize {
    let mut length = 0;
    let mut is_escaped = false;
    let mut bytes = text.bytes().peekable();
    while let Some(byte) = bytes.next_if(u8::is_ascii_graphic) {
        if byte == b'"' && !is_escaped && !bytes.peek().is_some_and(u8::is_ascii_alphanumeric) {
            break;
        }
        is_escaped = byte == b'\\' && !is_escaped;
        length += 1;
    }
    text.split_at(length).0.trim_end_matches([':', ';', ',', '.', ')']).len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_hidden_in_text_and_in_json() {
        for (line, shown) in [
            ("https://a.test/T0/k3y: refused\n", "https://a.test/***: refused\n"),
            ("(HTTP://***@[::1]:80/k3y?***), é http://b/k\"3y", "(HTTP://***@[::1]:80/***), é http://b/***"),
            (r#"{"a":"http://a/k\"3\\","b":"x\nhttp://b/k3y"}"#, r#"{"a":"http://a/***","b":"x\nhttp://b/***"}"#),
            (r#"to=["http://a/","http://b/k3y"] http://c/,http://d/k3y"#, r#"to=["http://a/","http://b/***"] http://c/***"#),
            ("http://a/r?to=http://b/k3y\x1b[0m", "http://a/***\x1b[0m"),
        ] {
            assert_eq!(hide(line), shown);
        }
    }

    #[test]
    fn other_addresses_stay() {
        let line = "postgres://u@db/app zk://z:2181/root http://a:1 and/or https://b/: no, https://c/?*** ://";
        assert_eq!(hide(line), line);
    }
}
