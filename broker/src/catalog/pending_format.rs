//! Marks a dead letter as *pending*, which means that its job is being retried.
//!
//! ```text
//! hq-attempts: +5
//! hq-retry:    2 1700000000000 1690000000000 [the producer's own hq-retry]
//!              | |             the `created` of the subscriber that is to run it
//!              | when the next attempt is due
//!              the failed attempts since the command
//! ```
//!
//! Producers can set `hq-retry` too, so it counts only with the plus sign. The broker overwrites `hq-attempts` whenever it stores
//! a letter, so a producer cannot supply that sign.

use hqueue_protocol::generated::TMessage;

use super::letter_format::ATTEMPTS;

pub(super) const RETRY: &str = "hq-retry";
const SIGN: u8 = b'+';
/// The numbers in `hq-retry`.
const FIELDS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryMark {
    pub attempts: u32,
    pub due_ms: i64,
    pub subscriber_created: i64,
}

impl RetryMark {
    /// Returns `None` unless these are the headers of a pending letter.
    pub fn read<'a>(header: impl Fn(&str) -> Option<&'a [u8]>) -> Option<Self> {
        header(ATTEMPTS).filter(|attempts| attempts.first() == Some(&SIGN))?;
        let mut words = header(RETRY)?.split(|byte| *byte == b' ').map(str::from_utf8);
        let attempts = words.next()?.ok()?.parse().ok()?;
        let due_ms = words.next()?.ok()?.parse().ok()?;
        let subscriber_created = words.next()?.ok()?.parse().ok()?;
        Some(Self { attempts, due_ms, subscriber_created })
    }

    pub fn of(letter: &TMessage) -> Option<Self> {
        Self::read(|name| letter.headers.as_ref()?.get(name).map(Vec::as_slice))
    }

    /// Makes an ordinary letter of a pending one.
    pub fn take(letter: &mut TMessage) -> Option<Self> {
        let mark = Self::of(letter)?;
        let headers = letter.headers.as_mut()?;
        headers.get_mut(ATTEMPTS)?.remove(0);
        let value = headers.remove(RETRY)?;
        headers.extend(value.splitn(FIELDS + 1, |byte| *byte == b' ').nth(FIELDS).map(|own| (RETRY.to_owned(), own.to_vec())));
        Some(mark)
    }

    /// Makes a pending letter of an ordinary one.
    pub fn put_on(self, letter: &mut TMessage) {
        let headers = letter.headers.get_or_insert_default();
        let mut value = format!("{} {} {}", self.attempts, self.due_ms, self.subscriber_created).into_bytes();
        if let Some(own) = headers.get(RETRY) {
            value.push(b' ');
            value.extend_from_slice(own);
        }
        headers.insert(RETRY.to_owned(), value);
        headers.entry(ATTEMPTS.to_owned()).or_default().insert(0, SIGN);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::catalog::letter_format::attempts_and_error;

    #[test]
    fn a_producers_own_header_means_nothing_and_is_kept() {
        let mark = RetryMark { attempts: 2, due_ms: 7, subscriber_created: 3 };
        for own in [None, Some(&b""[..]), Some(b"0 0 0"), Some(b" \xff ")] {
            let mut headers = BTreeMap::from([(ATTEMPTS.to_owned(), b"5".to_vec())]);
            headers.extend(own.map(|own| (RETRY.to_owned(), own.to_vec())));
            let ordinary = TMessage::new(None, None, None, None, headers);
            assert_eq!(RetryMark::of(&ordinary), None);
            let mut letter = ordinary.clone();
            mark.put_on(&mut letter);
            assert_eq!(attempts_and_error(&letter).0, 5);
            assert_eq!(RetryMark::take(&mut letter), Some(mark));
            assert_eq!(letter, ordinary);
        }
    }
}
