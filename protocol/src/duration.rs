//! Durations: `50ms`, `1.5s`, `1h30m`, `7d`, `2 weeks`, `PT5M`.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};

use crate::text;

/// The units that [`format()`] writes and their milliseconds, longest first.
const UNITS: [(&str, u64); 5] = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)];

/// The text is not a valid duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid duration {0:?}: expected a number with a unit (ms, s, m, h or d), such as 50ms, 30s or 1h30m")]
pub struct BadDuration(pub String);

/// Parses a duration of whole milliseconds. A day is 24 hours, and only `0` needs no unit.
///
/// Rejects months and years, and forms with two readings: `1M` (minute or month) and `1,500s` (1.5 or 1500).
pub fn parse(text: &str) -> Result<Duration, BadDuration> {
    let trimmed = text::trim(text);
    let duration = if trimmed == "0" { Some(Duration::ZERO) } else { canonical(trimmed).or_else(|| friendly(trimmed)) };
    duration.filter(|duration| duration.subsec_nanos().is_multiple_of(1_000_000)).ok_or_else(|| BadDuration(text.to_owned()))
}

/// Like [`parse`], but a whole number without a unit means seconds.
pub fn parse_seconds(text: &str) -> Result<Duration, BadDuration> {
    text::trim(text).parse().map(Duration::from_secs).or_else(|_| parse(text))
}

/// The inverse of [`format()`], whose range exceeds that of a [`Span`].
fn canonical(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let (_, factor) = UNITS.iter().find(|(name, _)| *name == unit)?;
    digits.parse::<u64>().ok()?.checked_mul(*factor).map(Duration::from_millis)
}

fn friendly(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.')?);
    let has_decimal_comma = text.split(',').skip(1).any(|rest| !rest.starts_with(' '));
    if text.starts_with(['+', '-']) || has_decimal_comma || unit.trim() == "M" {
        return None;
    }
    // jiff allows a fraction only on hours and smaller units.
    let hours = text::keyword(unit, &[("d", 24), ("day", 24), ("days", 24), ("w", 168), ("week", 168), ("weeks", 168)]);
    let (text, factor) = hours.map_or_else(|| (text.to_ascii_lowercase(), 1), |hours| (format!("{number}h"), hours));
    let signed = text.parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    Duration::try_from(signed).ok()?.checked_mul(factor)
}

/// Formats a duration in the longest unit that divides it, dropping fractions of a millisecond.
#[must_use]
pub fn format(duration: Duration) -> String {
    let millis = duration.as_millis();
    let fits = |(_, factor): &&(&str, u64)| millis > 0 && millis.is_multiple_of(u128::from(*factor));
    match UNITS.iter().find(fits) {
        Some((name, factor)) => format!("{}{name}", millis / u128::from(*factor)),
        None => "0s".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        for (text, millis) in
            [("50ms", 50), ("30s", 30_000), ("5m", 300_000), ("2h", 7_200_000), ("7d", 604_800_000), ("90s", 90_000)]
        {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)));
            assert_eq!(format(Duration::from_millis(millis)), text);
        }
        assert_eq!(format(Duration::from_millis(60_000)), "1m");
        assert_eq!(format(Duration::from_millis(1500)), "1500ms");
        assert_eq!(format(parse("0ms").unwrap()), "0s");
        assert_eq!(parse(&format(Duration::from_millis(u64::MAX))), Ok(Duration::from_millis(u64::MAX)));
    }

    #[test]
    fn common_spellings_are_accepted() {
        for (text, millis) in [
            ("0", 0),
            ("1.5s", 1500),
            (" 5 s\r\n", 5000),
            ("5S", 5000),
            ("5min", 300_000),
            ("PT5M", 300_000),
            ("1h30m", 5_400_000),
            ("1H30M", 5_400_000),
            ("1 hour, 30 minutes", 5_400_000),
            ("1.5d", 129_600_000),
            ("1d 12h", 129_600_000),
            ("2 Weeks", 1_209_600_000),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text:?}");
        }
        assert_eq!(parse_seconds("86400"), Ok(Duration::from_secs(86_400)));
        assert_eq!(parse_seconds("1d"), Ok(Duration::from_secs(86_400)));
    }

    #[test]
    fn invalid_and_ambiguous_durations_are_rejected() {
        for bad in [
            "",
            "5",
            "s",
            "-5s",
            "+5s",
            "5s ago",
            "1M",
            "1mo",
            "P1M",
            "1y",
            "1,500s",
            "500us",
            "1:30",
            "1h30",
            "99999999999999999999s",
            "9999999999999999d",
            "５s",
        ] {
            let text = parse(bad).unwrap_err().to_string();
            assert!(text.contains(&format!("{bad:?}")) && text.contains("30s"), "{text}");
        }
    }
}
