//! The kinds of typographic characters. A fuzz target includes this file, so it imports nothing.

/// Single quotes: straight, curly and the prime.
pub(crate) const SINGLE_QUOTES: [char; 4] = ['\'', '\u{2018}', '\u{2019}', '\u{2032}'];
pub(crate) const DOUBLE_QUOTES: [char; 4] = ['"', '\u{201c}', '\u{201d}', '\u{2033}'];

pub(crate) fn is_quote(c: char) -> bool {
    SINGLE_QUOTES.contains(&c) || DOUBLE_QUOTES.contains(&c)
}

/// A character that looks like a hyphen but is not one.
pub(crate) const fn is_dash(c: char) -> bool {
    matches!(c, '\u{2010}'..='\u{2015}' | '\u{2212}' | '\u{ff0d}')
}

/// A space that shells do not split at, or a character without width. Joiners are left out, because emoji and many scripts need them.
pub(crate) const fn is_invisible(c: char) -> bool {
    matches!(c, '\u{a0}' | '\u{ad}' | '\u{2000}'..='\u{200b}' | '\u{202f}' | '\u{2060}' | '\u{feff}')
}
