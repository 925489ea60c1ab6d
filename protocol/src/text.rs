//! Keywords and lists, parsed the same way in flags, the shell, IDL strings and hand-written znodes.

pub use crate::untrusted::{EXCERPT_SEPARATOR, GAP, MAX_ERROR_BYTES, escaped, printable, sanitized, shortened, start_and_end};

/// Removes surrounding whitespace and the byte order mark that some editors add.
#[must_use]
pub fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}')
}

/// Whether `text` spells `keyword`. Ignores letter case and surrounding whitespace, and treats `-` and `_` as equal.
#[must_use]
pub fn is_keyword(text: &str, keyword: &str) -> bool {
    let fold = |byte: u8| if byte == b'_' { b'-' } else { byte.to_ascii_lowercase() };
    trim(text).bytes().map(fold).eq(keyword.bytes().map(fold))
}

/// Returns the value of the keyword that `text` spells, as defined by [`is_keyword`].
#[must_use]
pub fn keyword<T: Copy>(text: &str, choices: &[(&str, T)]) -> Option<T> {
    choices.iter().find(|(name, _)| is_keyword(text, name)).map(|(_, value)| *value)
}

/// Splits a comma-separated list, trimming each item and skipping empty ones.
pub fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(trim).filter(|item| !item.is_empty())
}

/// Returns the known word with the smallest edit distance to `word`, for "did you mean" hints.
pub fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    // The cost is the product of both lengths, and the word comes from a client.
    let word = word.chars().take(64).collect::<String>().to_ascii_lowercase();
    known.into_iter().min_by_key(|known| strsim::osa_distance(&word, &known.to_ascii_lowercase()))
}

/// Text to append to an error about `address`: a hint if it has an IPv6 address without brackets, and otherwise nothing.
#[must_use]
pub fn bracket_hint(address: &str) -> &'static str {
    let address = address.split_once("://").map_or(address, |(_, rest)| rest);
    let is_ipv6 = |host: &str| host.split('%').next().is_some_and(|ip| ip.parse::<std::net::Ipv6Addr>().is_ok());
    let is_bare = |item: &str| is_ipv6(item) || item.rsplit_once(':').is_some_and(|(host, _)| is_ipv6(host));
    if list(address).any(is_bare) { "; put an IPv6 address in brackets, as in [::1]:9190" } else { "" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keywords_ignore_case_separator_and_padding() {
        let choices = [("reject", 1), ("drop_oldest", 2)];
        for text in ["drop_oldest", "drop-oldest", "DROP_OLDEST", "\u{feff}Drop-Oldest\r\n"] {
            assert_eq!(keyword(text, &choices), Some(2), "{text:?}");
        }
        for text in ["", "drop", "drop_oldest_", "rejected"] {
            assert_eq!(keyword(text, &choices), None, "{text:?}");
        }
    }

    #[test]
    fn only_bare_ipv6_addresses_get_the_hint() {
        for bare in ["::1", "::", "::1:19190", "fe80::1%eth0:80", "hqueue://a:1, 2001:db8::1"] {
            assert!(bracket_hint(bare).contains("brackets"), "{bare}");
        }
        for other in ["", "a:1", "[::1]", "[::1]:0", "a:b:c", "tls://a"] {
            assert_eq!(bracket_hint(other), "", "{other}");
        }
    }

    #[test]
    fn list_items_are_trimmed() {
        assert_eq!(list(" a, b c ,\u{a0}d,\n").collect::<Vec<_>>(), ["a", "b c", "d"]);
        assert_eq!(list(" , ").count(), 0);
    }

    #[test]
    fn typos_find_the_intended_word() {
        let known = ["create", "list", "describe", "hbase.hqueue.partitionsPerRegion"];
        for (typo, intended) in ["craete", "lst", "DESCRIBE", "hqueue.partitionsPerRegion"].into_iter().zip(known) {
            assert_eq!(nearest(typo, known), Some(intended));
        }
    }
}
