//! Names and numbers as the results page prints them.

use super::summary::Summary;

/// A ratio is printed if its rounds are within this factor of each other.
const MAX_SPREAD: f64 = 1.5;
/// The same for a range that includes 1, which can only mean that two sides are level.
const MAX_SPREAD_WHEN_LEVEL: f64 = 1.25;

pub(super) fn side(name: &str) -> &str {
    match name {
        "hqueue-sdk" | "hqueue on PostgreSQL" => "HQueue",
        "hqueue" => "HQueue broker",
        "floor" => "Baseline",
        "other" => "Other build",
        "kafka" => "Kafka",
        "nats" => "NATS",
        "rabbitmq" => "RabbitMQ",
        "redis" => "Redis",
        "rocketmq" => "RocketMQ",
        "stock Java" => "HQueue with a Java Thrift server",
        "plain" => "Plain puts",
        "idempotent" => "Idempotency keys",
        "webhooks" => "Webhooks",
        "blocks inserted directly" | "bare committed insert" => "Plain inserts",
        _ => name,
    }
}

/// Rounds to two significant digits, and separates thousands.
pub(super) fn rounded(value: f64) -> String {
    if !value.is_normal() {
        return value.to_string();
    }
    let unit = 10_f64.powf(value.abs().log10().floor() - 1.0);
    let value = (value / unit).round() * unit;
    if value < 1000.0 {
        let decimals = (1.0 - value.abs().log10().floor()).max(0.0) as usize;
        return format!("{value:.decimals$}");
    }
    let mut text = format!("{value:.0}");
    for position in (1..text.len() - 2).rev().step_by(3) {
        text.insert(position, ',');
    }
    text
}

/// Describes one ratio per round. Of five or more, the range leaves out the lowest and the highest. Fewer than three say nothing.
pub(super) fn ratio(mut values: Vec<f64>) -> Option<String> {
    values.sort_by(f64::total_cmp);
    let inner = match values.len() {
        0..3 => return None,
        3..5 => values.as_slice(),
        count => values.get(1..count - 1)?,
    };
    let Summary { median, least, most } = Summary::of(inner.to_vec())?;
    let max_spread = if (least..=most).contains(&1.0) { MAX_SPREAD_WHEN_LEVEL } else { MAX_SPREAD };
    Some(if most <= least * max_spread {
        format!("{} ({} to {})", rounded(median), rounded(least), rounded(most))
    } else if least > 1.0 {
        "higher; the rounds disagree by how much".to_owned()
    } else if most < 1.0 {
        "lower; the rounds disagree by how much".to_owned()
    } else {
        "the rounds disagree".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_two_significant_digits() {
        let values = [0.0, 0.0478, 0.478, 2.04, 9.97, 238.0, 999.0, 569_564.0, 2_438_387.0];
        assert_eq!(values.map(rounded), ["0", "0.048", "0.48", "2.0", "10", "240", "1,000", "570,000", "2,400,000"]);
    }

    #[test]
    fn a_ratio_is_printed_only_if_its_rounds_agree() {
        assert_eq!(ratio(vec![6.0, 0.1, 5.5, 6.5, 7.0]).unwrap(), "6.0 (5.5 to 6.5)");
        assert_eq!(ratio(vec![0.95, 1.0, 1.1]).unwrap(), "1.0 (0.95 to 1.1)");
        assert_eq!(ratio(vec![0.85, 1.0, 1.2]).unwrap(), "the rounds disagree");
        assert!(ratio(vec![2.0, 4.0, 8.0]).unwrap().starts_with("higher;"));
        assert_eq!(ratio(vec![2.0, 2.0]), None);
    }
}
