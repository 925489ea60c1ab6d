//! What is wrong, a line each: an operator sees it at a glance, below the tables.

use std::collections::BTreeMap;
use std::io::{self, Write};

use hqueue::{BlockedPartition, ClusterStatus, PartitionReport, QueueReport, SubscriptionReport, SubscriptionStatus};
use hqueue_json::rfc3339;

use super::{escaped, partitions};

/// Prints the lines under a heading; nothing if there are none.
pub(super) fn write(out: &mut impl Write, lines: &[String]) -> io::Result<()> {
    if lines.is_empty() {
        return Ok(());
    }
    writeln!(out, "\nin trouble:")?;
    lines.iter().try_for_each(|line| writeln!(out, "  {line}"))
}

/// Partitions that are offline or reject puts, grouped by owner and reason.
pub(super) fn of_partitions(all: &[PartitionReport]) -> Vec<String> {
    let mut groups: BTreeMap<_, Vec<i16>> = BTreeMap::new();
    for PartitionReport { status, reason, .. } in all.iter().filter(|p| p.status.state != "online" || p.reason.is_some()) {
        groups.entry((&status.owner, &status.state, reason)).or_default().push(status.partition);
    }
    let lines = groups.into_iter().map(|((owner, state, reason), numbers)| {
        let reason = reason.as_ref().map(|reason| format!(": {}", super::error_text(reason))).unwrap_or_default();
        format!("{}: {state}, {}{reason}", partitions(&numbers), whose(owner))
    });
    lines.collect()
}

/// A broker's warnings, made safe for a terminal.
pub(super) fn of_warnings(warnings: &[String]) -> Vec<String> {
    warnings.iter().map(|warning| super::error_text(warning)).collect()
}

/// Who has a partition that is offline.
pub(crate) fn whose(owner: &str) -> String {
    if owner.is_empty() { "no broker owns it yet".to_owned() } else { format!("with broker {}", escaped(owner.as_bytes())) }
}

/// Brokers that are away, and queues with partitions that nobody serves.
pub(super) fn of_cluster(status: &ClusterStatus) -> Vec<String> {
    let away = status.brokers.iter().filter(|broker| broker.state != "online");
    let brokers = away.map(|broker| format!("broker {}: {}", broker.name, broker.state));
    let offline = status.queues.iter().filter(|queue| queue.offline > 0);
    let queues =
        offline.map(|queue| format!("queue {}: {} of {} partitions offline", queue.name, queue.offline, queue.partitions));
    brokers.chain(queues).collect()
}

/// The problems of each subscriber. `place` follows its name.
pub(super) fn of_subscribers(subscribers: &[SubscriptionReport], place: &str) -> Vec<String> {
    let problems = subscribers.iter().flat_map(|s| problems(s).map(move |problem| (&s.status.name, problem)));
    problems.map(|(name, problem)| format!("subscriber {name}{place}: {problem}")).collect()
}

fn problems(report: &SubscriptionReport) -> impl Iterator<Item = String> {
    let keys: Vec<_> = report.blocked_keys.iter().map(|key| key_name(key)).collect();
    let blocked = (!keys.is_empty()).then(|| format!("blocked keys: {}", keys.join(", ")));
    let partitions = report.blocked_partitions.iter().map(of_blocked_partition);
    of_state(&report.status).into_iter().chain(partitions).chain(blocked).chain(of_warnings(&report.warnings))
}

pub(super) fn key_name(key: &[u8]) -> String {
    if key.is_empty() { "(no key)".into() } else { escaped(key).into_owned() }
}

fn of_blocked_partition(BlockedPartition { partition, id, cause, messages, .. }: &BlockedPartition) -> String {
    let others = if *messages > 1 { format!(" (and {} more)", messages - 1) } else { String::new() };
    format!("partition {partition} is blocked by message {id}{others}: {}", super::error_text(cause))
}

/// Dead letters, which wait for somebody to redrive or to drop them.
pub(super) fn of_letters(queue: &QueueReport, ttl_seconds: Option<i64>) -> Vec<String> {
    let line = |(name, count): (&String, &i64)| {
        let oldest = queue.oldest_dead_letters.get(name).map(|since| {
            let expiry = ttl_seconds.map(|ttl| format!(" (expires {})", rfc3339(since.saturating_add(ttl.saturating_mul(1000)))));
            format!("; the oldest since {}{}", rfc3339(*since), expiry.unwrap_or_default())
        });
        format!(
            "subscriber {name}: has dead letters, see dlq list {} {name}{}; {count} stored",
            queue.name,
            oldest.unwrap_or_default()
        )
    };
    queue.dead_letters.iter().map(line).collect()
}

/// Whether the subscriber needs an operator's attention.
pub(super) fn is_in_trouble(report: &SubscriptionReport) -> bool {
    problems(report).next().is_some()
}

/// Describes a state in which the subscriber makes no progress, with its last error.
pub(super) fn of_state(s: &SubscriptionStatus) -> Option<String> {
    let (lag, attempts) = (s.lag_messages, s.attempts);
    let backlog = if lag == 1 { "1 message waits".to_owned() } else { format!("{lag} messages wait") };
    let state = match s.state.as_str() {
        // The attempts are those of the oldest message, which may be another one.
        "blocked" if attempts == 0 => format!("blocked by a message, {backlog}; use resume to retry"),
        "blocked" => format!("blocked by a message after {attempts} attempts, {backlog}; use resume to retry"),
        "failing" => format!("failing on every message, attempt {attempts}, {backlog}"),
        "retrying" if attempts > 0 => format!("retrying, attempt {attempts}, {backlog}"),
        "retrying" if lag > 0 => format!("retrying, {backlog}"),
        "retrying" => "an endpoint does not answer".to_owned(),
        "broken" => "broken: its registration, checkpoint or record of waiting messages is missing or invalid".to_owned(),
        "waiting" if lag > 0 && s.endpoints.is_empty() => return Some(format!("no endpoint, {backlog}")),
        "waiting" if lag > 0 => return Some(format!("no endpoint for some partitions, {backlog}")),
        _ if s.expired_messages > 0 && s.delivered == 0 => {
            format!("nothing delivered, and {} expired unread", s.expired_messages)
        }
        _ => return None,
    };
    Some(match &s.last_error {
        Some(error) => format!("{state}; last error {}: {}", time_of_error(s), super::error_text(error)),
        None => state,
    })
}

/// When the last error was.
pub(super) fn time_of_error(s: &SubscriptionStatus) -> &str {
    s.last_error_time.as_deref().unwrap_or("at an unknown time")
}

#[cfg(test)]
mod tests {
    use hqueue::{BrokerStatus, QueueSummary};

    use super::*;

    fn subscriber(state: &str, error: Option<&str>) -> SubscriptionReport {
        let mut report = SubscriptionReport::default();
        report.status = SubscriptionStatus {
            name: "s".to_owned(),
            state: state.to_owned(),
            lag_messages: 7,
            attempts: 16,
            last_error: error.map(str::to_owned),
            last_error_time: error.map(|_| "2026-03-29T02:30:00Z".to_owned()),
            ..SubscriptionStatus::default()
        };
        report
    }

    #[test]
    fn every_state_that_needs_somebody_has_its_line() {
        for (state, says) in [
            ("blocked", "blocked by a message after 16 attempts, 7 messages wait"),
            ("failing", "failing on every message, attempt 16, 7 messages wait"),
            ("retrying", "retrying, attempt 16, 7 messages wait"),
            ("broken", "broken: its registration, checkpoint or record of waiting messages is missing or invalid"),
        ] {
            let lines = of_subscribers(&[subscriber(state, Some("not\ntoday"))], " of queue q");
            assert!(lines[0].starts_with(&format!("subscriber s of queue q: {says}")), "{lines:?}");
            assert!(lines[0].ends_with("; last error 2026-03-29T02:30:00Z: not\\ntoday"), "{lines:?}");
            assert!(!of_subscribers(&[subscriber(state, None)], "")[0].contains("last error"));
        }
        assert_eq!(of_subscribers(&[subscriber("waiting", Some("old"))], ""), ["subscriber s: no endpoint, 7 messages wait"]);
        for state in ["active", "paused"] {
            assert!(of_subscribers(&[subscriber(state, Some("old"))], "").is_empty());
        }
        let mut idle = subscriber("waiting", None);
        idle.status.lag_messages = 0;
        assert!(!is_in_trouble(&idle));
        (idle.status.state, idle.status.attempts) = ("retrying".to_owned(), 0);
        assert_eq!(of_subscribers(&[idle], ""), ["subscriber s: an endpoint does not answer"]);
    }

    #[test]
    fn what_is_offline_stands_with_its_broker() {
        let partition = |partition, owner: &str, state: &str| {
            let mut report = PartitionReport::default();
            (report.status.partition, report.status.owner, report.status.state) = (partition, owner.to_owned(), state.to_owned());
            report
        };
        let all = [("a", "offline"), ("a", "offline"), ("b", "online"), ("", "offline"), ("a", "offline")];
        let mut all: Vec<_> = (0..).zip(all).map(|(n, (owner, state))| partition(n, owner, state)).collect();
        let lines = of_partitions(&all);
        assert_eq!(lines, ["partition 3: offline, no broker owns it yet", "partitions 0-1, 4: offline, with broker a"]);
        all[2].reason = Some("disk\nfull".to_owned());
        assert_eq!(of_partitions(&all)[2], "partition 2: online, with broker b: disk\\nfull");
    }

    #[test]
    fn an_active_subscriber_shows_blocked_keys_and_warnings() {
        let mut report = subscriber("active", None);
        (report.blocked_keys, report.warnings) = (vec!["a".into(), "".into()], vec!["topics differ".to_owned()]);
        assert!(is_in_trouble(&report));
        assert_eq!(of_subscribers(&[report], ""), ["subscriber s: blocked keys: a, (no key)", "subscriber s: topics differ"]);
    }

    #[test]
    fn a_cluster_names_brokers_and_queues() {
        let status = ClusterStatus {
            brokers: ["online", "offline"]
                .map(|state| BrokerStatus { name: format!("is-{state}"), state: state.to_owned(), ..BrokerStatus::default() })
                .to_vec(),
            queues: [0, 2]
                .map(|offline| QueueSummary { name: format!("q{offline}"), partitions: 4, offline, ..QueueSummary::default() })
                .to_vec(),
            trouble: None,
        };
        assert_eq!(of_cluster(&status), ["broker is-offline: offline", "queue q2: 2 of 4 partitions offline"]);
    }

    #[test]
    fn nothing_wrong_prints_nothing() {
        let mut out = Vec::new();
        write(&mut out, &[]).unwrap();
        assert!(out.is_empty());
        write(&mut out, &["x".to_owned()]).unwrap();
        assert_eq!(out, b"\nin trouble:\n  x\n");
    }
}
