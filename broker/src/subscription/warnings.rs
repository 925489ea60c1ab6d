//! The conditions that `status` spells out because they need an operator.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hqueue_delivery::{MessageState, Obstacle, Unserved};
use hqueue_metadata::{GiveUpAfter, SubscriptionConfig};
use hqueue_protocol::duration;
use hqueue_protocol::text::{escaped, trim};

use super::endpoint::Endpoint;
use super::health::State;
use super::report::{LOSS_SHOWN_MS, Reporter};
use super::worker::{RecordDamage, Summary};
use crate::time::Moment;

/// A message is named after this many failures in a row that were not attempts.
const UNCOUNTED_FAILURES: u32 = 2;

/// A request that has been open this long is named if it holds up others. Few working receivers are slower.
const HANGING_AFTER: Duration = Duration::from_secs(5);

/// More unknown tasks than this would push the other warnings off the screen.
const LISTED_TASKS: usize = 20;

/// Precedes the quoted key in a warning. No quotation mark may follow the key.
const BEFORE_KEY: &str = " of key ";

/// Names a message's key in a warning.
pub fn warned_key(key: &[u8]) -> String {
    format!("{BEFORE_KEY}\"{}\"", escaped(key))
}

/// Removes that key from a warning, which may have come from another broker.
pub fn hide_warned_key(warning: &mut String) {
    if let Some((start, end)) = warning.find(BEFORE_KEY).zip(warning.rfind('"')).filter(|(start, end)| start < end) {
        warning.replace_range(start + BEFORE_KEY.len()..=end, "(hidden)");
    }
}

pub fn of_endpoints(endpoints: &[Arc<Endpoint>]) -> Vec<String> {
    let has_healthy = endpoints.iter().any(|endpoint| endpoint.state() == State::Healthy);
    let warning = |endpoint: &Arc<Endpoint>| {
        let problem = if endpoint.is_reserved() {
            "is kept free for the last attempt of a message that may crash it"
        } else if has_healthy && endpoint.state() >= State::Suspect {
            "is unhealthy, and gets no partitions that others can take"
        } else {
            return None;
        };
        Some(format!("endpoint {} {problem}", endpoint.address))
    };
    endpoints.iter().filter_map(warning).collect()
}

/// Requests that hang, and hold up other keys because they count against a limit.
pub fn of_hanging(endpoint: &Endpoint) -> Option<String> {
    let (requests, limit) = endpoint.hanging_at_limit(HANGING_AFTER)?;
    let time = duration::format(HANGING_AFTER);
    Some(format!(
        "messages wait for {limit}, and requests that {} has not answered for over {time} count against that: {requests}; \
         raise the limit or lower --call-timeout",
        endpoint.address
    ))
}

/// Partitions that none of the subscription's endpoints takes.
pub fn of_unserved(mut partitions: impl Iterator<Item = i16>) -> Option<String> {
    let first = partitions.next()?;
    Some(format!("partition {first}{} has no endpoint: no running consumer asks for it", and_more(partitions.count())))
}

/// A topic that was probably meant as a list or a pattern. A sole topic that has matched a message was not.
pub fn of_topics(topics: &[Vec<u8>], reporter: &Reporter) -> Option<String> {
    if topics.len() == 1 && reporter.counters.delivered.load(Relaxed) > 0 {
        return None;
    }
    let is_wildcard = |part: &str| matches!(part, "#" | ">" | "+");
    topics.iter().filter_map(|topic| std::str::from_utf8(topic).ok()).find_map(|topic| {
        let problem = match (topic.contains([',', '*', '|']) || topic.split(['.', '/']).any(is_wildcard), trim(topic) == topic) {
            (true, _) => "is one literal topic, not a list or a pattern",
            (false, false) => "includes whitespace",
            (false, true) => return None,
        };
        Some(format!("the topic filter {topic:?} {problem}; messages that do not match exactly are skipped"))
    })
}

fn and_more(count: usize) -> String {
    if count == 0 { String::new() } else { format!(" (and {count} more)") }
}

/// One line per kind of problem, about the first partition that has it.
pub fn of_partitions(reporter: &Reporter, options: &SubscriptionConfig, partitions: &[(i16, Summary)]) -> Vec<String> {
    let max_span = options.max_span;
    let Reporter { queue, name, .. } = reporter;
    let line = |matches: &dyn Fn(&Summary, &Obstacle) -> bool, problem: &str| {
        let find =
            |summary: &Summary| summary.obstacles.iter().find(|obstacle| matches(summary, obstacle)).map(|obstacle| obstacle.id);
        let mut found = partitions.iter().filter_map(|(partition, summary)| Some((*partition, find(summary)?)));
        let (partition, id) = found.next()?;
        let others = and_more(found.count());
        let advice = format!("`skip {queue} {name} --partition {partition}` dead-letters its oldest failing message");
        Some(format!("partition {partition}{others} waits for message {id}, {problem}; {advice}"))
    };
    let can_skip = |obstacle: &Obstacle| obstacle.state != MessageState::DeadLettering;
    let lines = [
        line(
            &|_, obstacle| can_skip(obstacle) && obstacle.uncounted >= UNCOUNTED_FAILURES,
            "whose failures do not count as attempts until the endpoint accepts another message",
        ),
        line(
            &|summary, obstacle| can_skip(obstacle) && summary.is_span_full,
            &format!("and its span of {max_span} messages is full (--max-span)"),
        ),
        if options.give_up_after() == GiveUpAfter::Never { of_outlasting(reporter, partitions) } else { None },
        of_records(partitions),
        of_expired(partitions),
    ];
    lines.into_iter().flatten().chain(of_unknown_tasks(partitions)).chain(of_damage(reporter, partitions)).collect()
}

fn of_unknown_tasks(partitions: &[(i16, Summary)]) -> impl Iterator<Item = String> {
    let topics: BTreeSet<_> = partitions.iter().flat_map(|(_, summary)| &summary.unknown_tasks).collect();
    topics.into_iter().take(LISTED_TASKS).map(|topic| format!("jobs wait for {}", Unserved::NoWorker.describe(topic)))
}

/// A wait that ends after its message has expired, as when a receiver puts a Unix time into `Retry-After`.
fn of_outlasting(reporter: &Reporter, partitions: &[(i16, Summary)]) -> Option<String> {
    let Reporter { queue, name, .. } = reporter;
    let mut found = partitions.iter().filter_map(|(partition, summary)| Some((partition, summary.outlasting.as_ref()?)));
    let (partition, Obstacle { id, wait, key, .. }) = found.next()?;
    let others = and_more(found.count());
    let key = key.as_deref().map(warned_key).unwrap_or_default();
    let wait = duration::format(Duration::from_secs(wait.unwrap_or_default().as_secs().max(1)));
    Some(format!(
        "in partition {partition}{others}, message {id}{key} is due in {wait}, but expires before then; \
         `resume {queue} {name}` ends the wait, and `skip` makes it a dead letter"
    ))
}

fn of_expired(partitions: &[(i16, Summary)]) -> Option<String> {
    let since = Moment::now().0 - LOSS_SHOWN_MS;
    let recent = partitions.iter().filter(|(_, summary)| summary.discards.expired > 0 && summary.discards.expired_at > since);
    let (partition, latest) = recent.clone().max_by_key(|(_, summary)| summary.discards.expired_at)?;
    let total = recent.clone().map(|(_, summary)| summary.discards.expired).fold(0, u64::saturating_add);
    let others = and_more(recent.count() - 1);
    let at = Moment(latest.discards.expired_at);
    Some(format!(
        "in partition {partition}{others}, messages expired or were evicted unfinished: {total} in all, the latest at {at}"
    ))
}

/// One line for each partition, since each needs its own seek.
fn of_damage(reporter: &Reporter, partitions: &[(i16, Summary)]) -> Vec<String> {
    let Reporter { queue, name, .. } = reporter;
    let line = |(partition, summary): &(i16, Summary)| {
        let RecordDamage { reason, first, messages } = summary.damage.as_ref()?;
        let messages = messages.map_or_else(|| "any".to_owned(), |messages| format!("up to {messages}"));
        Some(format!(
            "partition {partition} is stopped, because its record of waiting messages is damaged, and its messages still expire; \
             `seek {queue} {name} {first} --partition {partition}` skips nothing and repeats {messages} finished messages: {reason}"
        ))
    };
    partitions.iter().filter_map(line).collect()
}

fn of_records(partitions: &[(i16, Summary)]) -> Option<String> {
    let mut found = partitions.iter().filter_map(|(partition, summary)| Some((partition, summary.record_failure.as_ref()?)));
    let (partition, failure) = found.next()?;
    let others = and_more(found.count());
    let effect = if partitions.iter().any(|(_, summary)| summary.record_failure.is_some() && summary.is_memory_full) {
        "no new message is delivered, because the waiting ones fill their memory (--memory-limit)"
    } else {
        "a crash would repeat more messages than usual"
    };
    Some(format!("the record of waiting messages of partition {partition}{others} {failure}; {effect}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_part_of_a_key_survives_hiding() {
        for key in ["acme", "", "a\" of key \"b", "\n"] {
            let mut warning = format!("message 1:0{} is due", warned_key(key.as_bytes()));
            hide_warned_key(&mut warning);
            assert_eq!(warning, "message 1:0 of key (hidden) is due");
        }
    }
}
