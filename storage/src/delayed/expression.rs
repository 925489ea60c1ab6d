//! The text of a cron expression: its stored spelling, how it is parsed, and the forms that are easily misread.

use std::fmt;

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};

use super::recurrence::BadRecurrence;

/// The first and the last value of each field.
const RANGES: [(u32, u32); 5] = [(0, 59), (0, 23), (1, 31), (1, 12), (0, 6)];
/// The longest interval that a schedule can have.
const MAX_INTERVAL_DAYS: u32 = 366;
static CYCLES: [Cycle; 5] = [
    Cycle { length: 60, unit: "minutes", period: "hour" },
    Cycle { length: 24, unit: "hours", period: "day" },
    Cycle { length: 31, unit: "days", period: "month" },
    Cycle { length: 12, unit: "months", period: "year" },
    Cycle { length: 7, unit: "days", period: "week" },
];

/// After how many of its units a field starts again.
#[derive(Debug, PartialEq, Eq)]
struct Cycle {
    length: u32,
    unit: &'static str,
    period: &'static str,
}

/// A step that goes beyond its field, such as `*/90` minutes, which cron takes as once an hour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub struct LongStep {
    step: u32,
    cycle: &'static Cycle,
}

impl fmt::Display for LongStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { step, cycle: Cycle { unit, period, .. } } = *self;
        write!(f, "a cron expression cannot repeat every {step} {unit}, because a step starts again each {period}; ")?;
        let suffix = match *unit {
            "minutes" => 'm',
            "hours" => 'h',
            "days" if step <= MAX_INTERVAL_DAYS => 'd',
            _ => return f.write_str("use @monthly or @daily instead, and let the handler skip occurrences by hq-due"),
        };
        write!(f, "use the option `every` instead, as in --every {step}{suffix}")
    }
}

/// Normalizes spaces and letter case. A step such as `5/15` becomes `5-59/15`. Stored schedules have this form, and a
/// repeated declaration is compared with it.
pub(super) fn normalize(typed: &str) -> Result<String, BadRecurrence> {
    let expression = typed.split_whitespace().collect::<Vec<_>>().join(" ");
    if expression.starts_with('@') {
        return Ok(expression.to_ascii_lowercase());
    }
    let expression = expression.to_ascii_uppercase();
    if fields(&expression).is_none() {
        return Err(BadRecurrence::Fields(expression));
    }
    Ok(replace_steps(&mark_last_weekdays(&expression), |start, step, (first, last)| {
        if start == first.to_string() {
            return Some(format!("*/{step}"));
        }
        let is_one_value = start.ends_with(|end: char| end.is_ascii_alphanumeric()) && !start.contains('-');
        is_one_value.then(|| format!("{start}-{last}/{step}"))
    }))
}

/// Writes the weekdays `5-6L` as `5-6#L`, which is their stored spelling.
fn mark_last_weekdays(expression: &str) -> String {
    let Some((others, weekdays)) = expression.rsplit_once(' ') else { return expression.to_owned() };
    let mark = |item: &str| match item.strip_suffix('L') {
        Some(days) if days.contains(['-', '/']) && !days.contains(['#', 'L']) => format!("{days}#L"),
        _ => item.to_owned(),
    };
    format!("{others} {}", weekdays.split(',').map(mark).collect::<Vec<_>>().join(","))
}

pub(super) fn parse(expression: &str) -> Result<Cron, BadRecurrence> {
    let parser = CronParser::builder()
        .seconds(Seconds::Disallowed)
        .year(Year::Disallowed)
        .fixed_time_rule(FixedTimeRule::NoWildcard)
        .build();
    parser.parse(&without_steps_of_one(expression)).map_err(|error| BadRecurrence::Expression {
        expression: expression.to_owned(),
        reason: format!("{}.", error.to_string().trim_end_matches('.')),
    })
}

/// Says how a valid expression differs from what its author probably meant, and what to write instead.
pub(super) fn warning(expression: &str) -> Option<String> {
    let reason = unlike_crontab(fields(&without_steps_of_one(expression))?)?;
    Some(format!("the cron expression {expression:?} {reason}"))
}

pub(super) fn long_step(expression: &str) -> Option<LongStep> {
    let mut steps = fields(expression)?.into_iter().map(longest_step).zip(&CYCLES);
    steps.find(|(step, cycle)| *step > cycle.length).map(|(step, cycle)| LongStep { step, cycle })
}

/// A crontab requires both kinds of day to match if either field starts with `*`, even if a step follows.
fn unlike_crontab([minutes, hours, days, months, weekdays]: [&str; 5]) -> Option<String> {
    let is_restricted = |field: &str| !matches!(field.split(',').next(), Some("*" | "?"));
    let matches_either = is_restricted(days) && is_restricted(weekdays) && !weekdays.starts_with('+');
    let has_star = days.starts_with('*') || weekdays.starts_with('*');
    (matches_either && has_star).then(|| {
        let both = format!("{minutes} {hours} {days} {months} +{weekdays}");
        let either = format!("{minutes} {hours} {} {months} {}", days.replace('*', "1-31"), weekdays.replace('*', "0-6"));
        format!(
            "runs when either the day of the month or the day of the week matches, while a crontab requires both; write {both:?} \
             for both, or {either:?} for either"
        )
    })
}

/// The parser takes `*/1` as a restriction, so `0 9 */1 * MON` would match every day.
fn without_steps_of_one(expression: &str) -> String {
    replace_steps(expression, |start, step, _| (matches!(start, "*" | "?") && step == 1).then(|| start.to_owned()))
}

/// Calls `replace` for each list item that has a step, with the text before the slash, the step and the range of the field.
fn replace_steps(expression: &str, replace: impl Fn(&str, u32, (u32, u32)) -> Option<String>) -> String {
    let Some(fields) = fields(expression) else { return expression.to_owned() };
    let mut replaced = Vec::new();
    for (field, range) in fields.into_iter().zip(RANGES) {
        let mut items = Vec::new();
        for item in field.split(',') {
            let new = split_step(item).and_then(|(start, step)| replace(start, step, range));
            items.push(new.unwrap_or_else(|| item.to_owned()));
        }
        replaced.push(items.join(","));
    }
    replaced.join(" ")
}

fn fields(expression: &str) -> Option<[&str; 5]> {
    expression.split(' ').collect::<Vec<_>>().try_into().ok()
}

fn longest_step(field: &str) -> u32 {
    field.split(',').filter_map(split_step).map(|(_, step)| step).max().unwrap_or(1)
}

fn split_step(item: &str) -> Option<(&str, u32)> {
    let (start, step) = item.split_once('/')?;
    Some((start, step.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_from_one_value_runs_to_the_end_of_its_field() {
        for (typed, stored) in [
            ("0/15 * * * *", "*/15 * * * *"),
            ("1,5/15 2/6 2/10 feb/3 +mon/2", "1,5-59/15 2-23/6 2-31/10 FEB-12/3 +MON-6/2"),
            ("0 0/1 1/1 * ?", "0 */1 */1 * ?"),
            ("0-30/5 */2 */1 * +*/2", "0-30/5 */2 */1 * +*/2"),
        ] {
            assert_eq!(normalize(typed).unwrap(), stored);
            parse(stored).unwrap();
        }
        for typed in ["60/5 * * * *", "0/0 * * * *", "/5 * * * *", "0 0 0/2 * *", "0 0 L/2 * *", "?/1 * * * *"] {
            assert!(normalize(typed).and_then(|stored| parse(&stored)).is_err(), "{typed}");
        }
    }

    #[test]
    fn the_last_weekdays_of_a_range_are_stored_with_a_hash_sign() {
        for (typed, stored) in [("5-6l", "5-6#L"), ("0L,1-5/2L", "0L,1-5/2#L"), ("MON-FRI#L", "MON-FRI#L")] {
            let stored = format!("0 0 * JUN-JUL {stored}");
            assert_eq!(normalize(&format!("0 0 * jun-jul {typed}")).unwrap(), stored);
            parse(&stored).unwrap();
        }
    }

    #[test]
    fn a_warning_names_forms_that_get_no_warning() {
        for (doubtful, forms) in
            [("0 9 */2 * SAT", ["0 9 */2 * +SAT", "0 9 1-31/2 * SAT"]), ("0 9 1-7 * */7", ["0 9 1-7 * +*/7", "0 9 1-7 * 0-6/7"])]
        {
            for form in forms {
                assert!(warning(doubtful).unwrap().contains(form), "{form}");
                assert_eq!(warning(form), None);
                parse(form).unwrap();
            }
        }
        for plain in ["0 9 */1 * 1-5", "0 9 */2 * */1", "0 9 */2 * ?", "0 9 1 * MON", "*/60 */24 1 */12 *"] {
            assert_eq!((warning(plain), long_step(plain)), (None, None));
        }
    }

    #[test]
    fn a_step_beyond_its_field_says_what_to_use_instead() {
        for (typed, advice) in [
            ("0/90 * * * *", "--every 90m"),
            ("*/1440 * * * *", "--every 1440m"),
            ("0 1,0-23/36 * * *", "--every 36h"),
            ("0 0 */90 * *", "--every 90d"),
            ("0 0 * * */14", "--every 14d"),
            ("0 0 */400 * *", "@daily"),
            ("0 0 1 */18 *", "@monthly"),
        ] {
            let stored = normalize(typed).unwrap();
            parse(&stored).unwrap();
            assert!(long_step(&stored).unwrap().to_string().contains(advice), "{typed}");
        }
    }
}
