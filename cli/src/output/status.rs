//! Queues and subscriptions, as tables.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use hqueue::{ClusterStatus, Error, MessageId, QueueDescription, QueueStatus, SubscriptionStatus};
use hqueue_json::rfc3339;
use hqueue_protocol::generated::TSubscriptionStatus;

use super::escaped;
use super::problems::{Problems, is_notice};
use super::table::Table;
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
pub(crate) type Subscribers = BTreeMap<String, Result<Vec<TSubscriptionStatus>, Error>>;

/// `status` without a queue.
pub(crate) fn print_cluster_text(status: &ClusterStatus, subscribers: &Subscribers, problems: &Problems) -> Result<(), Failure> {
    let mut out = stdout();
    if let Some(trouble) = &status.trouble {
        say(format_args!("hqueue: {}", escaped(trouble.as_bytes())));
    }
    if status.is_partial && !status.queues.is_empty() {
        note("only the queues that you may monitor are shown and checked; the whole cluster needs the grant monitor:*");
    }
    let mut brokers = Table::new(&["BROKER", "ADDRESS", "STATE", ">PARTITIONS", "SESSION", "VERSION", ""]);
    for b in &status.brokers {
        let partitions = b.partitions.map_or_else(|| "all".to_owned(), |n| n.to_string());
        let session = or_dash(b.session.as_deref().unwrap_or_default());
        let version = or_dash(&escaped(b.version.as_deref().unwrap_or_default().as_bytes()));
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
                let is_in_trouble = |status: &&TSubscriptionStatus| {
                    let name = String::from_utf8_lossy(status.name.as_deref().unwrap_or_default());
                    let has_letters = q.dead_letters.contains_key(&*name);
                    let notifies = status.options.as_ref().is_some_and(|options| options.contains_key("notify"));
                    let is_customer = notifies && status.tasks.is_none();
                    (has_letters && !is_customer) || !status.problems.iter().flatten().all(is_notice)
                };
                let dead_lettered: i64 = all.iter().filter_map(|status| status.dead_lettered).sum();
                (all.iter().filter(is_in_trouble).count().to_string(), dead_lettered.to_string())
            }
            Some(Err(_)) => ("?".to_owned(), "?".to_owned()),
        };
        let mark = if q.lag_partial { "~" } else { "" };
        let lag = format!("{mark}{}", q.lag_messages);
        queues.row(vec![q.name.clone(), partitions, offline, subscriptions, in_trouble, lag, dead_lettered]);
    }
    writeln!(out)?;
    queues.write(&mut out)?;
    Ok(problems.write(&mut out)?)
}

/// `status QUEUE`.
pub(crate) fn print_queue_status(queue: &QueueStatus, problems: &Problems) -> Result<(), Failure> {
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
    writeln!(out, "queue {}, {}{delayed}{schedules}", queue.name, queue.state)?;
    super::tasks::write(&mut out, &queue.subscriptions)?;
    writeln!(out)?;
    let mut table = Table::new(&[">PARTITION", "OWNER", "STATE", "FIRST ID", "LAST ID", ">MESSAGES", ">BYTES"]);
    let id = |id: Option<MessageId>| id.map_or_else(|| "-".to_owned(), |id| id.to_string());
    for p in &queue.partitions {
        let (first, last) = (id(p.first_id), id(p.last_id));
        let (messages, bytes) = (p.messages.to_string(), p.bytes.to_string());
        table.row(vec![p.partition.to_string(), p.owner.clone(), p.state.clone(), first, last, messages, bytes]);
    }
    table.write(&mut out)?;
    writeln!(out)?;
    write_subscriptions(&mut out, &queue.subscriptions, problems)?;
    write_keys(&mut out, &queue.subscriptions)?;
    Ok(problems.write(&mut out)?)
}

/// `list_subscribers`.
pub(crate) fn print_subscribers(subscribers: &[SubscriptionStatus], problems: &Problems) -> Result<(), Failure> {
    let mut out = stdout();
    write_subscriptions(&mut out, subscribers, problems)?;
    super::tasks::write(&mut out, subscribers)?;
    write_keys(&mut out, subscribers)?;
    Ok(problems.write(&mut out)?)
}

fn write_subscriptions(out: &mut impl Write, subscriptions: &[SubscriptionStatus], problems: &Problems) -> io::Result<()> {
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
        ">READY",
        ">RUNNING",
        ">WAITING",
        ">READY FOR",
    ]);
    for s @ SubscriptionStatus { filter, workload, .. } in subscriptions {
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
            s.total_expired.to_string(),
            s.dead_lettered.to_string(),
            s.connections.to_string(),
            workload.ready.to_string(),
            workload.running.to_string(),
            workload.waiting.to_string(),
            format!("{:.1} s", workload.ready_seconds),
        ]);
    }
    table.write(out)?;
    let quoted: BTreeSet<_> = problems.with_errors().collect();
    for s in subscriptions.iter().filter(|s| !quoted.contains(s.name.as_str())) {
        if let Some(error) = &s.last_error {
            let time = s.last_error_time.as_deref().unwrap_or("at an unknown time");
            writeln!(out, "last error of {}, {time}: {}", s.name, super::error_text(error))?;
        }
    }
    for status in subscriptions.iter().filter(|status| !status.paused_topics.is_empty()) {
        writeln!(out, "paused topics of {}: {}", status.name, super::topic_list(&status.paused_topics))?;
    }
    for status in subscriptions.iter().filter(|status| status.total_skipped > 0) {
        writeln!(out, "skipped for {} by commands or task policies: {}", status.name, status.total_skipped)?;
    }
    Ok(())
}

fn write_keys(out: &mut impl Write, subscriptions: &[SubscriptionStatus]) -> io::Result<()> {
    if subscriptions.iter().all(|status| status.keys.is_empty()) {
        return Ok(());
    }
    let mut table = Table::new(&["SUBSCRIBER", "KEY", ">BACKLOG", "HELD BACK", ">NEXT IN"]);
    for status in subscriptions {
        for key in &status.keys {
            table.row(vec![
                status.name.clone(),
                if key.key.is_empty() { "(no key)".into() } else { escaped(&key.key).into_owned() },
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
