//! Marks a dead letter as *pending*, which means that its job is being retried.
//!
//! ```text
//! hq-attempts: +5
//! hq-retry:    02 1700000000000 1690000000000 [the producer's own hq-retry]
//!              || |             the `created` of the subscriber that is to run it
//!              || when the next attempt is due
//!              |the failed attempts since the command
//!              a leading zero for each worker that was lost with the job
//! ```
//!
//! Producers can set `hq-retry` too, so it counts only with the plus sign. The broker overwrites `hq-attempts` whenever it stores
//! a letter, so a producer cannot supply that sign. The lost workers have no field of their own, because that would be taken for the
//! producer's value in the letters of the last release.

use hqueue_protocol::generated::TMessage;

use super::letter_format::ATTEMPTS;

pub(super) const RETRY: &str = "hq-retry";
const SIGN: u8 = b'+';
/// The numbers in `hq-retry`.
const FIELDS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryMark {
    pub attempts: u32,
    pub crashes: u8,
    pub due_ms: i64,
    pub subscriber_created: i64,
}

impl RetryMark {
    /// The due time of a retry that was cancelled while an attempt was running. Its letter stays until that attempt has ended.
    pub const NEVER: i64 = i64::MAX;

    /// The due time of a retry that no attempt has followed yet. With the time of the command, a clock that steps back would delay it.
    pub const AT_ONCE: i64 = 0;

    pub const fn is_cancelled(self) -> bool {
        self.due_ms == Self::NEVER
    }

    /// Returns `None` unless these are the headers of a pending letter.
    pub fn read<'a>(header: impl Fn(&str) -> Option<&'a [u8]>) -> Option<Self> {
        header(ATTEMPTS).filter(|attempts| attempts.first() == Some(&SIGN))?;
        let mut words = header(RETRY)?.split(|byte| *byte == b' ').map(str::from_utf8);
        let counts = words.next()?.ok()?;
        let attempts = counts.parse().ok()?;
        let crashes = (counts.len() - counts.trim_start_matches('0').len().max(1)).try_into().ok()?;
        let due_ms = words.next()?.ok()?.parse().ok()?;
        let subscriber_created = words.next()?.ok()?.parse().ok()?;
        Some(Self { attempts, crashes, due_ms, subscriber_created })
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
        let mut value =
            format!("{}{} {} {}", "0".repeat(self.crashes.into()), self.attempts, self.due_ms, self.subscriber_created)
                .into_bytes();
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
    fn leading_zeros_count_the_crashes() {
        for (value, attempts, crashes) in [("0 7 3", 0, 0), ("000 7 3", 0, 2), ("10 7 3", 10, 0), ("010 7 3", 10, 1)] {
            let mark = RetryMark { attempts, crashes, due_ms: 7, subscriber_created: 3 };
            let mut letter = TMessage::default();
            mark.put_on(&mut letter);
            assert_eq!(letter.headers.as_ref().unwrap()[RETRY], value.as_bytes());
            assert_eq!(RetryMark::of(&letter), Some(mark));
        }
    }

    #[test]
    fn a_producers_own_header_means_nothing_and_is_kept() {
        let mark = RetryMark { attempts: 2, crashes: 0, due_ms: 7, subscriber_created: 3 };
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
