//! Hides the paths of URLs in a broker's log, because many webhook URLs have a token there.
//!
//! A URL reaches the log inside errors, problems and audit lines, whose texts `status` shows in full. So this filters finished lines.

use std::io::{self, Write};

use hqueue_protocol::text::GAP;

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
    let is_json = line.starts_with('{');
    let mut rest = line;
    while let Some((before, after)) = rest.split_once("://") {
        shown.push_str(before);
        shown.push_str("://");
        rest = after;
        let before_scheme = before.trim_end_matches(|c: char| c.is_ascii_alphabetic());
        let scheme = before.split_at(before_scheme.len()).1.to_ascii_lowercase();
        let (url, tail) = after.split_at(url_length(after, is_json, before_scheme.ends_with('"')));
        // An escape such as `\n` may precede the scheme. In a shortened URL, the path may begin within the gap.
        if (scheme.ends_with("http") || scheme.ends_with("https"))
            && let Some((host, path)) = url.split_once(['/', GAP])
            && !matches!(path, "" | "?***")
        {
            shown.extend([host, "/", MASK]);
            rest = tail;
        }
    }
    shown + rest
}

/// The length of the URL at the start of `text`, without the punctuation that follows it or the quote that closes a string.
///
/// A path may contain quotes, which only JSON always escapes. In text, a quote ends a URL only between the strings of a list.
fn url_length(text: &str, is_json: bool, is_quoted: bool) -> usize {
    let mut length = 0;
    let mut is_escaped = false;
    for c in text.chars().take_while(|c| c.is_ascii_graphic() || *c == GAP) {
        if c == '"' && !is_escaped && (is_json || is_quoted && text.split_at(length).1.starts_with(r#"",""#)) {
            break;
        }
        is_escaped = c == '\\' && !is_escaped;
        length += c.len_utf8();
    }
    let is_closing = |c: char| ":;,.)".contains(c) || !is_json && "\"]}".contains(c);
    text.split_at(length).0.trim_end_matches(is_closing).len()
}

#[cfg(test)]
mod tests {
    use hqueue_protocol::text::shortened;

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
    fn no_cut_or_quote_reveals_a_path() {
        for path in ["Z".repeat(60), r#"Z"-Z","Z\"Z\\"Z'Z`Z/Z"#.repeat(3)] {
            let error = format!("it failed: http://a.test/{path} answered 500; last error: https://b.test:8443/{path}: refused");
            for max_bytes in 0..=error.len() {
                let once = shortened(&error, max_bytes);
                for cut in [&*once, &shortened(&format!("dead-lettered: {once}"), max_bytes * 2 / 3)] {
                    let text = hide(&format!("WARN failed: {cut} error={cut:?} queue=q"));
                    assert!(!text.contains('Z') && text.ends_with(" queue=q"), "{text}");
                    let json = hide(&serde_json::json!({"error": cut, "queue": "q"}).to_string());
                    assert!(!json.contains('Z'), "{json}");
                    assert_eq!(serde_json::from_str::<serde_json::Value>(&json).unwrap()["queue"], "q");
                }
            }
        }
    }

    #[test]
    fn other_addresses_stay() {
        let line = "postgres://u@db/app zk://z:2181/root http://a:1 and/or https://b/: no, https://c/?*** ://";
        assert_eq!(hide(line), line);
    }
}
