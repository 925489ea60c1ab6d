//! Makes text that came from a user safe to repeat in an error, a log line or a terminal.

use std::borrow::Cow;
use std::fmt::Write;

/// The limit of an error's text.
pub const MAX_ERROR_BYTES: usize = 2000;

/// Separates an error from the excerpt of a webhook's response, which is its last part, and which not every caller may read.
pub const EXCERPT_SEPARATOR: &str = "; response body: ";

/// Stands for the middle of a shortened text.
pub const GAP: char = '…';
/// How much of an error's end [`start_and_end`] keeps, which is enough for a last line.
const END_BYTES: usize = 150;
const MASK: &str = "***";
/// The prefix of a signing secret and of a token, each with the least number of characters that follow it.
const SECRETS: [(&str, usize); 2] = [("whsec_", 1), ("hq_", 43)];

/// Returns `text` as one printable line without secrets. Beyond `max_bytes` the middle is left out, because an error often ends with
/// what was expected. Backslashes are kept, so text can pass through this more than once.
pub fn sanitized(text: &str, max_bytes: usize) -> String {
    let masked = SECRETS.iter().fold(mask_urls(text), |text, (prefix, least)| mask_after(&text, prefix, *least));
    shortened(&printable(&shortened(&masked, max_bytes)), max_bytes).into_owned()
}

/// Escapes the characters that are not printable. Backslashes are kept, so text can pass through this more than once.
pub fn printable(text: &str) -> Cow<'_, str> {
    if text.chars().all(is_printable) {
        return Cow::Borrowed(text);
    }
    let mut out = String::new();
    text.chars().for_each(|c| push_printable(&mut out, c));
    Cow::Owned(out)
}

/// Makes bytes safe for a terminal and for line-based tools. Printable UTF-8 is kept, and the rest is escaped: `\t`, `\n`, `\r`, `\\`,
/// `\xff` for a byte and `\u{200b}` for a character.
pub fn escaped(bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = std::str::from_utf8(bytes)
        && text.chars().all(|c| c != '\\' && is_printable(c))
    {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(bytes.len() + 16);
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            out.extend((c == '\\').then_some(c));
            push_printable(&mut out, c);
        }
        for byte in chunk.invalid() {
            let _ = write!(out, "\\x{byte:02x}");
        }
    }
    Cow::Owned(out)
}

fn push_printable(out: &mut String, c: char) {
    let _ = match c {
        '\t' | '\n' | '\r' => write!(out, "{}", c.escape_default()),
        c if is_printable(c) => out.write_char(c),
        c if c.is_ascii() => write!(out, "\\x{:02x}", u32::from(c)),
        c => write!(out, "{}", c.escape_unicode()),
    };
}

/// Neither a control character, nor invisible, nor a bidirectional control.
fn is_printable(c: char) -> bool {
    !c.is_control() && !matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// Fits an error into `max_bytes` by leaving out its middle, because the start says what has failed and the end often says why.
///
/// Both ends get the same room, so a later cut to fewer bytes keeps both again. An excerpt is shortened apart from its error, because it
/// could not be hidden without its separator.
#[must_use]
pub fn shortened(error: &str, max_bytes: usize) -> Cow<'_, str> {
    match error.split_once(EXCERPT_SEPARATOR) {
        Some((start, excerpt)) if error.len() > max_bytes => {
            let Some(room) = max_bytes.checked_sub(EXCERPT_SEPARATOR.len()) else { return ends(start, max_bytes) };
            let start = ends(start, room - excerpt.len().min(room / 2));
            Cow::Owned(format!("{start}{EXCERPT_SEPARATOR}{}", ends(excerpt, room - start.len())))
        }
        _ => ends(error, max_bytes),
    }
}

/// Cuts an error that is stored. It keeps all of the first `start_bytes`, because programs select failures by that text, and the last
/// 150 bytes, which often give the cause. The result has at most 153 bytes more than `start_bytes`.
///
/// An excerpt is left out if its separator is, because it could not be hidden without it.
#[must_use]
pub fn start_and_end(error: &str, start_bytes: usize) -> Cow<'_, str> {
    let max_bytes = start_bytes + GAP.len_utf8() + END_BYTES;
    if error.len() <= max_bytes {
        return Cow::Borrowed(error);
    }
    let text = match error.split_once(EXCERPT_SEPARATOR) {
        Some((own, _)) if own.len() + EXCERPT_SEPARATOR.len() > start_bytes => own,
        _ => error,
    };
    if text.len() <= max_bytes { Cow::Borrowed(text) } else { without_middle(text, start_bytes, END_BYTES) }
}

fn ends(text: &str, max_bytes: usize) -> Cow<'_, str> {
    if text.len() <= max_bytes {
        return Cow::Borrowed(text);
    }
    let Some(room) = max_bytes.checked_sub(GAP.len_utf8()) else { return Cow::Borrowed("") };
    without_middle(text, room / 2, room / 2)
}

/// The text must be longer than both parts together.
fn without_middle(text: &str, head_bytes: usize, tail_bytes: usize) -> Cow<'_, str> {
    let head = (0..=head_bytes).rev().find_map(|end| text.get(..end)).unwrap_or_default();
    let last = |bytes: usize| (text.len() - bytes..text.len()).find_map(|start| text.get(start..)).unwrap_or_default();
    let tail = last(tail_bytes);
    let Some(scheme) = lost_scheme(text, head.len(), text.len() - tail.len()) else {
        return Cow::Owned(format!("{head}{GAP}{tail}"));
    };
    let left = tail_bytes.checked_sub(scheme.len() + GAP.len_utf8());
    Cow::Owned(left.map_or_else(|| format!("{head}{GAP}"), |left| format!("{head}{GAP}{scheme}{GAP}{}", last(left))))
}

/// The scheme of the HTTP URL in which the tail starts, unless the head has it. A broker's log hides a URL's path, which may hold a
/// token, so the rest of a URL must remain recognizable.
fn lost_scheme(text: &str, head_end: usize, tail_start: usize) -> Option<&'static str> {
    let (before, tail) = text.split_at(tail_start);
    let word_start = before.trim_end_matches(|c: char| !c.is_ascii_whitespace()).len();
    let word = text.get(word_start..tail_start + tail.find(|c: char| c.is_ascii_whitespace()).unwrap_or(tail.len()))?;
    let word = word.to_ascii_lowercase();
    ["https://", "http://"].into_iter().find(|scheme| {
        word.match_indices(scheme).any(|(at, _)| word_start + at < tail_start && word_start + at + scheme.len() > head_end)
    })
}

fn mask_after(text: &str, prefix: &str, least: usize) -> String {
    let (mut out, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once(prefix) {
        let next = after.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "+/=-_".contains(c));
        let secret = after.strip_suffix(next).unwrap_or_default();
        let is_secret = secret.len() >= least && !before.ends_with(|c: char| c.is_ascii_alphanumeric());
        out.extend([before, prefix, if is_secret { MASK } else { secret }]);
        rest = next;
    }
    out + rest
}

/// Masks the credentials and the query of each URL. A [`GAP`] in either is kept, because a broker hides the text after it.
fn mask_urls(text: &str) -> String {
    let (mut out, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once("://") {
        let word = after.split(|c: char| c.is_whitespace() || "\"`\\".contains(c)).next().unwrap_or_default();
        let url = word.trim_end_matches([':', ';', ',', '.', ')', '\'']);
        let (location, query) = url.split_once('?').map_or((url, None), |(location, query)| (location, Some(query)));
        let authority = location.split('/').next().unwrap_or_default();
        let (credentials, from_host) = location.split_at(authority.rfind('@').unwrap_or(0));
        out.extend([before, "://"]);
        if from_host.starts_with('@') {
            push_mask(&mut out, credentials);
        }
        out.push_str(from_host);
        if let Some(query) = query {
            out.push('?');
            push_mask(&mut out, query);
        }
        rest = after.strip_prefix(url).unwrap_or_default();
    }
    out + rest
}

fn push_mask(out: &mut String, secret: &str) {
    out.push_str(MASK);
    out.extend(secret.contains(GAP).then_some(GAP));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_and_control_characters_are_replaced_once() {
        let token = format!("no file hq_{}.", "a".repeat(43));
        for (text, shown) in [
            ("a\nb\r\x1b[31m\u{202e} \\n é", "a\\nb\\r\\x1b[31m\\u{202e} \\n é"),
            ("string \"whsec_AB+/c=\", expected whsec_ or whsec_...", "string \"whsec_***\", expected whsec_ or whsec_..."),
            (&token, "no file hq_***."),
            ("queue hq_orders", "queue hq_orders"),
            ("https://h/?t=x…y z, http://u…p@h", "https://h/?***… z, http://***…@h"),
            ("\"http://u:p@ss@h:1/a@b?t=x\": no", "\"http://***@h:1/a@b?***\": no"),
            ("https://h/?t=x: refused; use tls://h:1 or http://", "https://h/?***: refused; use tls://h:1 or http://"),
        ] {
            assert_eq!([text, shown].map(|text| sanitized(text, 100)), [shown; 2]);
        }
    }

    #[test]
    fn long_text_keeps_its_start_and_its_end() {
        for filler in ["é", "\0", "x"] {
            let shown = sanitized(&format!("invalid {}: expected a name", filler.repeat(100_000)), 101);
            assert!(shown.len() <= 101 && shown.starts_with("invalid ") && shown.ends_with(": expected a name"), "{shown}");
        }
    }

    #[test]
    fn the_rest_of_a_url_keeps_its_scheme() {
        let url = format!("https://a.test/{}/k3y: no", "x".repeat(100));
        assert_eq!(shortened(&url, 43), "https://a.test/xxxxx…xxxxxxxxxxxx/k3y: no");
        let error = format!("the last error of this message: {url}");
        assert_eq!(shortened(&error, 43), "the last error of th…https://…x/k3y: no");
        assert!((0..error.len()).all(|max_bytes| shortened(&error, max_bytes).len() <= max_bytes));
    }

    #[test]
    fn a_stored_error_keeps_its_whole_start_and_no_excerpt_without_its_separator() {
        for own_bytes in 0..600 {
            let own = "x".repeat(own_bytes);
            let error = format!("{own}{EXCERPT_SEPARATOR}{}", "#".repeat(400));
            let kept = start_and_end(&error, 300);
            assert!(kept.len() <= 453 && kept.starts_with(&own[..own_bytes.min(300)]), "{kept}");
            assert!(!kept.split(EXCERPT_SEPARATOR).next().unwrap().contains('#'), "{kept}");
            assert_eq!(start_and_end(&kept, 300), kept);
        }
    }

    #[test]
    fn a_second_cut_is_like_a_single_one() {
        for filler in ["x", "é", "€", "\u{1f980}"] {
            let error = format!("query {} cause", filler.repeat(2000));
            for max_bytes in 16..=300 {
                let short = shortened(&error, max_bytes);
                assert!((max_bytes - 7..=max_bytes).contains(&short.len()), "{short}");
                assert!(short.starts_with("query ") && short.ends_with(" cause") && short.contains(GAP), "{short}");
                assert_eq!(shortened(&shortened(&error, 1024), max_bytes), short);
                assert_eq!(shortened(&short, max_bytes), short);
            }
        }
    }

    #[test]
    fn no_cut_takes_an_excerpt_out_from_behind_its_separator() {
        for (error_chars, excerpt_chars) in [(5, 200), (200, 5), (200, 200)] {
            let error = format!("{}{EXCERPT_SEPARATOR}{}", "é".repeat(error_chars), "#".repeat(excerpt_chars));
            for max_bytes in 0..=error.len() {
                let short = shortened(&error, max_bytes);
                let public = short.split(EXCERPT_SEPARATOR).next().unwrap();
                assert!(short.len() <= max_bytes && !public.contains('#'), "{max_bytes}: {short}");
                assert!(max_bytes < 40 || (public.starts_with('é') && public.ends_with('é') && short.ends_with('#')), "{short}");
            }
        }
    }

    #[test]
    fn printable_text_stays_as_it_is() {
        for text in ["", "plain text", "héllo ✓", "\"quoted\" it's", "e\u{301}"] {
            assert!(matches!(escaped(text.as_bytes()), Cow::Borrowed(t) if t == text), "{text}");
        }
    }

    #[test]
    fn everything_else_is_escaped() {
        for (bytes, shown) in [
            (&b"a\tb\nc\r"[..], "a\\tb\\nc\\r"),
            (b"\\", "\\\\"),
            (b"\x1b[31m\0\x7f", "\\x1b[31m\\x00\\x7f"),
            (b"\xff\xfeok\xc3", "\\xff\\xfeok\\xc3"),
            ("\u{202e}x\u{85}".as_bytes(), "\\u{202e}x\\u{85}"),
        ] {
            assert_eq!(escaped(bytes), shown);
        }
    }
}
