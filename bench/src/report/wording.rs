//! Names and numbers as the results page prints them.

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_two_significant_digits() {
        let values = [0.0, 0.0478, 0.478, 2.04, 9.97, 238.0, 999.0, 569_564.0, 2_438_387.0];
        assert_eq!(values.map(rounded), ["0", "0.048", "0.48", "2.0", "10", "240", "1,000", "570,000", "2,400,000"]);
    }
}
