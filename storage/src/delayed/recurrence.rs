//! The times at which a schedule comes due. All times are in milliseconds since 1970 UTC.

use hqueue_protocol::stored::Naming;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::expression::{LongStep, long_step, normalize, parse, warning};
use super::zones;

/// Long enough for a list of all minutes. Every listing and release reads the expressions of many schedules at once.
const MAX_TEXT_BYTES: usize = 255;
/// A time in the year 4950. The search for a match gives up in the year 5000, and the rarest date comes up every 40 years.
const LATE_MS: i64 = (4950 - 1970) * 31_556_952_000;
/// New rules move a zone's time of day by at most this much, since a larger move is a smaller one in the other direction.
const MAX_ZONE_CHANGE_MS: i64 = 12 * 3_600_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recurrence {
    Every { ms: i64 },
    Cron { expression: String, zone: String },
}

/// Where the occurrences of a new schedule begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    Now,
    After(i64),
    At(i64),
}

impl Start {
    /// A time from `now_ms` on, after which no occurrence precedes the start of a stored schedule.
    pub(super) fn passed_by(self, now_ms: i64) -> i64 {
        let start_ms = match self {
            Self::Now => now_ms,
            // The time of the declaration is not stored, so all of the delay may still be left.
            Self::After(delay_ms) => now_ms.saturating_add(delay_ms),
            Self::At(at_ms) => at_ms,
        };
        now_ms.max(start_ms.saturating_sub(1))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadRecurrence {
    #[error("the interval of a schedule must be positive")]
    Interval,
    #[error("a cron expression and a time zone can have at most {MAX_TEXT_BYTES} bytes")]
    TooLong,
    #[error(
        "invalid cron expression {0:?}: expected five fields, for the minute, hour, day of the month, month and day of the week"
    )]
    Fields(String),
    #[error(
        "invalid cron expression {expression:?}: {reason} The fields take 0-59, 0-23, 1-31, 1-12 or JAN-DEC, and 0-7 or SUN-SAT, and a \
         range must ascend"
    )]
    Expression { expression: String, reason: String },
    #[error("the cron expression {0:?} matches no future time")]
    NoMatch(String),
    #[error("unknown time zone {0:?}: expected an IANA name such as Europe/Berlin")]
    Zone(String),
}

impl Recurrence {
    /// Validates the schedule of a named put, if it has one. Its spelling is normalized.
    pub fn of(naming: &Naming) -> Result<Option<Self>, BadRecurrence> {
        let Some(expression) = &naming.cron else {
            return match naming.every_ms {
                Some(..=0) => Err(BadRecurrence::Interval),
                every_ms => Ok(every_ms.map(|ms| Self::Every { ms })),
            };
        };
        let expression = normalize(expression)?;
        let zone = naming.time_zone.as_deref().unwrap_or("UTC").trim();
        if expression.len().max(zone.len()) > MAX_TEXT_BYTES {
            return Err(BadRecurrence::TooLong);
        }
        let zone = find_zone(zone)?.iana_name().ok_or_else(|| BadRecurrence::Zone(zone.to_owned()))?.to_owned();
        // From today, an expression that never matches would be tried on a million days.
        next_match(&expression, &zone, LATE_MS)?;
        Ok(Some(Self::Cron { expression, zone }))
    }

    /// Says what to write instead, if the rule probably does not do what its author meant.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        match self {
            Self::Every { .. } => None,
            Self::Cron { expression, .. } => warning(expression),
        }
    }

    /// A rule that has one is valid only for a schedule that is stored with that rule already.
    #[must_use]
    pub fn long_step(&self) -> Option<LongStep> {
        match self {
            Self::Every { .. } => None,
            Self::Cron { expression, .. } => long_step(expression),
        }
    }

    /// The first occurrence of a new schedule.
    pub(super) fn first(&self, start: Start, now_ms: i64) -> Result<i64, BadRecurrence> {
        let start_ms = match start {
            Start::Now => None,
            Start::After(delay_ms) => Some(now_ms.saturating_add(delay_ms)),
            Start::At(at_ms) => Some(at_ms.max(0)),
        };
        match (self, start_ms) {
            (Self::Every { .. }, Some(start_ms)) if start_ms >= now_ms => Ok(start_ms),
            // A start in the past only sets the rhythm, because its occurrences may have been released already.
            (Self::Every { .. }, Some(start_ms)) => self.next(start_ms, now_ms),
            (Self::Cron { .. }, Some(start_ms)) => self.next(start_ms - 1, now_ms),
            (_, None) => self.next(now_ms, now_ms),
        }
    }

    /// The first occurrence that is later than both the one at `last_ms` and `now_ms`.
    pub(super) fn next(&self, last_ms: i64, now_ms: i64) -> Result<i64, BadRecurrence> {
        let after_ms = last_ms.max(now_ms);
        match self {
            Self::Every { ms } => {
                let past_ms = (after_ms - last_ms).checked_rem(*ms).ok_or(BadRecurrence::Interval)?;
                Ok((after_ms - past_ms).saturating_add(*ms))
            }
            Self::Cron { expression, zone } => next_match(expression, zone, after_ms),
        }
    }

    /// Like [`next`](Self::next), after an occurrence whose time may have been computed by other rules of the zone.
    pub(super) fn successor(&self, released_ms: i64, now_ms: i64) -> Result<i64, BadRecurrence> {
        self.next(self.corrected(released_ms).map_or(released_ms, |corrected_ms| corrected_ms.max(released_ms)), now_ms)
    }

    /// The time that a stored occurrence has by the present rules of its zone, if that is another one.
    pub(super) fn corrected(&self, stored_ms: i64) -> Option<i64> {
        match self {
            Self::Every { .. } => None,
            Self::Cron { expression, zone } => nearest_match(expression, zone, stored_ms),
        }
    }
}

/// A stored time whose time of day no longer matches stands for the nearest match, or the earlier of two.
fn nearest_match(expression: &str, zone: &str, stored_ms: i64) -> Option<i64> {
    let pattern = parse(expression).ok()?.pattern;
    let local = find_zone(zone).ok()?.to_datetime(Timestamp::from_millisecond(stored_ms).ok()?);
    let hour = u32::try_from(local.hour()).ok()?;
    let minute = u32::try_from(local.minute()).ok()?;
    if pattern.hour_match(hour).ok()? && pattern.minute_match(minute).ok()? {
        return None;
    }
    let after = |ms: i64| next_match(expression, zone, ms).ok();
    // At the end of a daylight saving gap, this is the stored time itself.
    let later_ms = after(stored_ms - 1)?;
    let distance_ms = later_ms - stored_ms;
    let matches = std::iter::successors(after(stored_ms - distance_ms.min(MAX_ZONE_CHANGE_MS) - 1), |ms| after(*ms));
    let earlier_ms = matches.take_while(|ms| *ms < stored_ms).last();
    earlier_ms.or_else(|| (1..=MAX_ZONE_CHANGE_MS).contains(&distance_ms).then_some(later_ms))
}

fn next_match(expression: &str, zone: &str, after_ms: i64) -> Result<i64, BadRecurrence> {
    let no_match = || BadRecurrence::NoMatch(expression.to_owned());
    let cron = parse(expression)?;
    let after = Timestamp::from_second(after_ms.div_euclid(1000)).map_err(|_| no_match())?.to_zoned_datetime(find_zone(zone)?);
    let next_ms = cron.find_next_occurrence(&after, false).map_err(|_| no_match())?.timestamp().as_millisecond();
    Some(next_ms).filter(|next_ms| *next_ms > after_ms).ok_or_else(no_match)
}

fn find_zone(name: &str) -> Result<TimeZone, BadRecurrence> {
    zones::find(name).ok_or_else(|| BadRecurrence::Zone(name.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(time: &str) -> i64 {
        format!("{time}Z").parse::<Timestamp>().unwrap().as_millisecond()
    }

    fn cron(expression: &str, zone: &str) -> Result<Recurrence, BadRecurrence> {
        let naming = Naming { cron: Some(expression.to_owned()), time_zone: Some(zone.to_owned()), ..Naming::default() };
        Recurrence::of(&naming).map(Option::unwrap)
    }

    #[test]
    fn a_fixed_time_runs_once_a_day_and_other_expressions_follow_real_time() {
        for (expression, zone, times) in [
            ("30 2 * * *", "Europe/Berlin", ["2030-03-30T01:30", "2030-03-31T01:00", "2030-04-01T00:30"]),
            ("30 2 * * *", "Europe/Berlin", ["2030-10-26T00:30", "2030-10-27T00:30", "2030-10-28T01:30"]),
            ("15,45 2 * * *", "Europe/Berlin", ["2030-03-30T01:45", "2030-03-31T01:00", "2030-04-01T00:15"]),
            ("15,45 2 * * *", "Europe/Berlin", ["2030-10-27T00:15", "2030-10-27T00:45", "2030-10-28T01:15"]),
            ("30 * * * *", "Europe/Berlin", ["2030-10-27T00:30", "2030-10-27T01:30", "2030-10-27T02:30"]),
            ("30 * * * *", "Europe/Berlin", ["2030-03-31T00:30", "2030-03-31T01:30", "2030-03-31T02:30"]),
            ("@daily", "America/Havana", ["2030-03-09T05:00", "2030-03-10T05:00", "2030-03-11T04:00"]),
            ("0 9 * * MON", "Asia/Tokyo", ["2030-01-07T00:00", "2030-01-14T00:00", "2030-01-21T00:00"]),
            ("0 9 */1 * 1-5", "UTC", ["2030-01-04T09:00", "2030-01-07T09:00", "2030-01-08T09:00"]),
            ("0 9 1-31 * 1-5", "UTC", ["2030-01-04T09:00", "2030-01-05T09:00", "2030-01-06T09:00"]),
            ("0 9 1 * */1", "UTC", ["2030-01-01T09:00", "2030-02-01T09:00", "2030-03-01T09:00"]),
            ("5/20 * * * *", "UTC", ["2030-01-01T09:25", "2030-01-01T09:45", "2030-01-01T10:05"]),
            ("30 2,3 * * *", "Europe/Berlin", ["2030-03-31T01:00", "2030-03-31T01:30", "2030-04-01T00:30"]),
            ("0 0 29 2 +MON", "UTC", ["2044-02-29T00:00", "2072-02-29T00:00", "2112-02-29T00:00"]),
        ] {
            let recurrence = cron(expression, zone).unwrap();
            let times = times.map(ms);
            for (last, next) in times.iter().zip(&times[1..]) {
                for now_ms in [0, last + 1, (last + next) / 2, next - 1] {
                    assert_eq!(recurrence.successor(*last, now_ms), Ok(*next), "{expression} after {last} at {now_ms}");
                }
                assert_eq!(recurrence.first(Start::At(*next), 0), Ok(*next), "{expression} from {next}");
                assert_eq!(recurrence.corrected(*next), None, "{expression} at {next}");
            }
        }
    }

    #[test]
    fn new_rules_of_a_zone_neither_repeat_nor_skip_an_occurrence() {
        for (expression, released, next) in [
            ("0 9 * * *", "2030-01-07T09:00", "2030-01-08T09:00"),
            ("@daily", "2030-01-07T00:00", "2030-01-08T00:00"),
            ("0 9,17 * * *", "2030-01-07T09:00", "2030-01-07T17:00"),
            ("30 23 * * MON", "2030-01-07T23:30", "2030-01-14T23:30"),
            ("@monthly", "2030-01-01T00:00", "2030-02-01T00:00"),
        ] {
            for minutes in [-180, -60, -15, 0, 30, 60, 180] {
                let stored_ms = ms(released) + minutes * 60_000;
                let recurrence = cron(expression, "UTC").unwrap();
                assert_eq!(recurrence.corrected(stored_ms), (minutes != 0).then(|| ms(released)), "{expression} {minutes}");
                assert_eq!(recurrence.successor(stored_ms, stored_ms + 1), Ok(ms(next)), "{expression} {minutes}");
            }
        }
    }

    #[test]
    fn a_stored_sunday_does_not_stand_for_monday() {
        let weekdays = cron("0 1,23 */1 * 1-5", "UTC").unwrap();
        assert_eq!(weekdays.successor(ms("2030-01-06T23:00"), 0), Ok(ms("2030-01-07T01:00")));
    }

    #[test]
    fn an_interval_keeps_its_rhythm() {
        let every = Recurrence::Every { ms: 1000 };
        assert_eq!([0, 5300, 6299, 6300, 99_999].map(|now| every.next(5300, now).unwrap()), [6300, 6300, 6300, 7300, 100_300]);
        let starts = [Start::Now, Start::After(5), Start::At(9000), Start::At(1200)];
        assert_eq!(starts.map(|start| every.first(start, 5300).unwrap()), [6300, 5305, 9000, 6200]);
    }

    #[test]
    fn spelling_is_normalized_and_mistakes_are_named() {
        assert_eq!(cron(" 0  9 * *\tmon ", "asia/tokyo"), cron("0 9 * * MON", "Asia/Tokyo"));
        cron("*/60 */24 * * *", "UTC").unwrap();
        for expression in ["0 0 30 2 *", "0 0 31 4,6 *"] {
            assert!(matches!(cron(expression, "UTC"), Err(BadRecurrence::NoMatch(_))), "{expression}");
        }
        for expression in [" ", "0 9 * *", "0 0 9 * * *"] {
            assert!(matches!(cron(expression, "UTC"), Err(BadRecurrence::Fields(_))), "{expression}");
        }
        for expression in ["60 * * * *", "*/0 * * * *", "0 9 * * é", "@reboot", "@every 5m"] {
            assert!(matches!(cron(expression, "UTC"), Err(BadRecurrence::Expression { .. })), "{expression}");
        }
        for zone in ["Europe/Berlim", "+02:00", "localtime", "../../etc/passwd", "Etc/Unknown", " "] {
            assert!(matches!(cron("0 9 * * *", zone), Err(BadRecurrence::Zone(_))), "{zone}");
        }
        assert_eq!(cron(&format!("{}0 * * * *", "0,".repeat(200)), "UTC"), Err(BadRecurrence::TooLong));
        assert!(cron("0 9 * * *", "UTC").unwrap().first(Start::At(i64::MAX), 0).is_err());
    }
}
