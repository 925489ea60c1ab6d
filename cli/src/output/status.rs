//! Queues and subscriptions, as tables.

use std::collections::BTreeMap;
use std::io::{self, Write};

use hqueue::{ClusterReport, Error, MessageId, QueueDescription, QueueReport, SubscriptionReport};
use hqueue_json::rfc3339;

use super::table::Table;
use super::{escaped, trouble};
use crate::failure::Failure;
use crate::stderr::{note, say};
use crate::stdout::stdout;

/// `list`.
pub(crate) fn print_queues(queues: &[QueueDescription]) -> Result<(), Failure> {
    let mut table = Table::new(&["NAME", ">PARTITIONS", ">TTL SECONDS", "STATE"]);
    for q in queues {
        table.row(vec![q.name.clone(), q.partitions.to_string(), q.ttl_seconds.to_string(), q.state.clone()]);
    }
    Ok(table.write(&mut stdout())?)
}

/// `describe`.
pub(crate) fn print_description(
    queue: &QueueDescription,
    dedup_window_ms: Option<i64>,
    compression: Option<&str>,
) -> Result<(), Failure> {
    let mut out = stdout();
    writeln!(out, "name         {}", queue.name)?;
    writeln!(out, "partitions   {}", queue.partitions)?;
    writeln!(out, "ttl seconds  {}", queue.ttl_seconds)?;
    writeln!(out, "state        {}", queue.state)?;
    writeln!(out, "created      {}", rfc3339(queue.created_ms))?;
    if let Some(ms) = dedup_window_ms {
        writeln!(out, "dedup window {}", hqueue_protocol::duration::format(std::time::Duration::from_millis(ms.unsigned_abs())))?;
    }
    if let Some(codec) = compression.filter(|codec| *codec != "none") {
        writeln!(out, "compression  {codec}")?;
    }
    if let Some(max_bytes) = queue.max_bytes {
        let kept = if queue.keep_unread == Some(true) { ", unread messages are kept" } else { "" };
        writeln!(out, "max bytes    {max_bytes}, when full: {}{kept}", queue.when_full.as_deref().unwrap_or("reject"))?;
    }
    for (key, value) in queue.configuration.iter().chain(&queue.stored) {
        writeln!(out, "{key} = {}", escaped(value.as_bytes()))?;
    }
    Ok(())
}

/// The subscribers of each queue, or why they are not known.
pub(crate) type Subscribers = BTreeMap<String, Result<Vec<SubscriptionReport>, Error>>;

/// `status` without a queue.
pub(crate) fn print_cluster_text(report: &ClusterReport, subscribers: &Subscribers) -> Result<(), Failure> {
    let status = &report.status;
    let mut out = stdout();
    if let Some(trouble) = &status.trouble {
        say(format_args!("hqueue: {}", escaped(trouble.as_bytes())));
    }
    if report.is_partial && !status.queues.is_empty() {
        note("only the queues that you may monitor are shown and checked; the whole cluster needs the grant monitor:*");
    }
    let mut brokers = Table::new(&["BROKER", "ADDRESS", "STATE", ">PARTITIONS", "SESSION", "VERSION", ""]);
    for b in &status.brokers {
        let partitions = b.partitions.map_or_else(|| "all".to_owned(), |n| n.to_string());
        let session = or_dash(b.session.as_deref().unwrap_or_default());
        let version = or_dash(&escaped(report.versions.get(&b.name).map_or("", String::as_str).as_bytes()));
        let role = if b.balancer { "balancer" } else { "" };
        brokers.row(vec![b.name.clone(), or_dash(&b.address), b.state.clone(), partitions, session, version, role.to_owned()]);
    }
    brokers.write(&mut out)?;
    let mut queues = Table::new(&["QUEUE", ">PARTITIONS", ">OFFLINE", ">SUBSCRIPTIONS", ">IN TROUBLE", ">LAG", ">DEAD-LETTERED"]);
    for q in &status.queues {
        let [partitions, offline, subscriptions] = [q.partitions, q.offline, q.subscriptions].map(|n| n.to_string());
        let (in_trouble, dead_lettered) = match subscribers.get(&q.name) {
            None => ("0".to_owned(), "0".to_owned()),
            Some(Ok(all)) => {
                let has_letters = |name| report.dead_letters.get(&q.name).is_some_and(|counts| counts.contains_key(name));
                let in_trouble = all.iter().filter(|s| trouble::is_in_trouble(s) || has_letters(&s.status.name)).count();
                (in_trouble.to_string(), all.iter().map(|s| s.status.dead_lettered).sum::<i64>().to_string())
            }
            Some(Err(_)) => ("?".to_owned(), "?".to_owned()),
        };
        let lag = q.lag_messages.to_string();
        queues.row(vec![q.name.clone(), partitions, offline, subscriptions, in_trouble, lag, dead_lettered]);
    }
    writeln!(out)?;
    queues.write(&mut out)?;
    Ok(trouble::write(&mut out, &cluster_problems(report, subscribers))?)
}

/// What `status` lists as trouble.
pub(crate) fn cluster_problems(report: &ClusterReport, subscribers: &Subscribers) -> Vec<String> {
    let mut lines = trouble::of_cluster(&report.status);
    lines.extend(trouble::of_warnings(&report.warnings));
    for (queue, known) in subscribers {
        match known {
            Ok(all) => lines.extend(trouble::of_subscribers(all, &format!(" of queue {queue}"))),
            Err(error) => {
                lines.push(format!("queue {queue}: cannot list its subscribers: {}", escaped(error.to_string().as_bytes())))
            }
        }
    }
    for (queue, counts) in &report.dead_letters {
        for (name, count) in counts {
            lines.push(format!(
                "subscriber {name} of queue {queue}: has dead letters, see dlq list {queue} {name}; {count} stored"
            ));
        }
    }
    lines
}

/// What `status QUEUE` lists as trouble.
pub(crate) fn queue_problems(queue: &QueueReport, ttl_seconds: Option<i64>) -> Vec<String> {
    let mut lines = trouble::of_partitions(&queue.partitions);
    lines.extend(trouble::of_warnings(&queue.warnings));
    lines.extend(trouble::of_subscribers(&queue.subscriptions, ""));
    lines.extend(trouble::of_letters(queue, ttl_seconds));
    lines
}

/// `status QUEUE`.
pub(crate) fn print_queue_status(queue: &QueueReport, ttl_seconds: Option<i64>) -> Result<(), Failure> {
    let mut out = stdout();
    let delayed = match queue.delayed_messages {
        0 => String::new(),
        1 => format!(", 1 delayed message ({} bytes)", queue.delayed_bytes),
        count => format!(", {count} delayed messages ({} bytes)", queue.delayed_bytes),
    };
    let schedules = match queue.schedules {
        0 => String::new(),
        1 => ", including 1 schedule".to_owned(),
        count => format!(", including {count} schedules"),
    };
    writeln!(out, "queue {}, {}{delayed}{schedules}\n", queue.name, queue.state)?;
    let mut table = Table::new(&[">PARTITION", "OWNER", "STATE", "FIRST ID", "LAST ID", ">MESSAGES", ">BYTES"]);
    let id = |id: Option<MessageId>| id.map_or_else(|| "-".to_owned(), |id| id.to_string());
    for p in queue.partitions.iter().map(|report| &report.status) {
        let (first, last) = (id(p.first_id), id(p.last_id));
        let (messages, bytes) = (p.messages.to_string(), p.bytes.to_string());
        table.row(vec![p.partition.to_string(), p.owner.clone(), p.state.clone(), first, last, messages, bytes]);
    }
    table.write(&mut out)?;
    writeln!(out)?;
    Ok(write_subscriptions(&mut out, &queue.subscriptions, &queue_problems(queue, ttl_seconds))?)
}

/// `list_subscribers`.
pub(crate) fn print_subscribers(subscribers: &[SubscriptionReport]) -> Result<(), Failure> {
    Ok(write_subscriptions(&mut stdout(), subscribers, &trouble::of_subscribers(subscribers, ""))?)
}

fn write_subscriptions(out: &mut impl Write, subscriptions: &[SubscriptionReport], problems: &[String]) -> io::Result<()> {
    let mut table = Table::new(&[
        "SUBSCRIBER",
        "STATE",
        "ENDPOINTS",
        "TOPICS",
        ">LAG",
        ">OLDEST",
        ">ATTEMPTS",
        ">DELIVERED",
        ">FAILED",
        ">EXPIRED",
        ">DEAD-LETTERED",
        ">CONNECTIONS",
    ]);
    for SubscriptionReport { status: s, connections, filter, total_expired, .. } in subscriptions {
        let topics: Vec<_> = s.topics.iter().map(|topic| escaped(topic)).collect();
        let topics = if topics.is_empty() && filter.topic_prefixes.is_empty() { "all".to_owned() } else { topics.join(",") };
        // A filter can make an inexact lag too high, and an offline partition too low.
        let bound = if s.lag_exact { "" } else { "~" };
        table.row(vec![
            s.name.clone(),
            s.state.clone(),
            or_dash(&s.endpoints.join(",")),
            if topics.is_empty() || filter.is_empty() { format!("{topics}{filter}") } else { format!("{topics} {filter}") },
            format!("{bound}{}", s.lag_messages),
            format!("{:.1} s", s.lag_seconds),
            s.attempts.to_string(),
            s.delivered.to_string(),
            s.failed.to_string(),
            total_expired.to_string(),
            s.dead_lettered.to_string(),
            connections.map_or_else(|| "-".to_owned(), |count| count.to_string()),
        ]);
    }
    table.write(out)?;
    // Of those in trouble it stands there.
    for s in subscriptions.iter().map(|report| &report.status).filter(|s| trouble::of_state(s).is_none()) {
        if let Some(error) = &s.last_error {
            writeln!(out, "last error of {}, {}: {}", s.name, trouble::time_of_error(s), super::error_text(error))?;
        }
    }
    for report in subscriptions.iter().filter(|report| !report.paused_topics.is_empty()) {
        writeln!(out, "paused topics of {}: {}", report.status.name, super::topic_list(&report.paused_topics))?;
    }
    for report in subscriptions.iter().filter(|report| report.total_skipped > 0) {
        writeln!(out, "skipped for {} by commands or task policies: {}", report.status.name, report.total_skipped)?;
    }
    super::tasks::write(out, subscriptions)?;
    write_keys(out, subscriptions)?;
    trouble::write(out, problems)
}

fn write_keys(out: &mut impl Write, subscriptions: &[SubscriptionReport]) -> io::Result<()> {
    if subscriptions.iter().all(|report| report.keys.is_empty()) {
        return Ok(());
    }
    let mut table = Table::new(&["SUBSCRIBER", "KEY", ">BACKLOG", "HELD BACK", ">NEXT IN"]);
    for report in subscriptions {
        for key in &report.keys {
            table.row(vec![
                report.status.name.clone(),
                trouble::key_name(&key.key),
                format!("{}{}", key.backlog, if key.backlog_exact { "" } else { "+" }),
                or_dash(key.held.as_deref().unwrap_or_default()),
                key.wait.map_or_else(|| "-".to_owned(), |wait| format!("{:.1} s", wait.as_secs_f64())),
            ]);
        }
    }
    writeln!(out)?;
    table.write(out)
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-".to_owned() } else { text.to_owned() }
}
