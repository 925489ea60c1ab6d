//! The problems of a subscription that its figures do not show.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hqueue_delivery::{MessageState, Obstacle, Unserved};
use hqueue_metadata::{GiveUpAfter, SubscriptionConfig};
use hqueue_protocol::duration;
use hqueue_protocol::generated::TProblem;
use hqueue_protocol::id::MessageId;
use hqueue_protocol::text::{escaped, trim};

use super::endpoint::Endpoint;
use super::health::State;
use super::report::{Attempt, LOSS_SHOWN_MS, Reporter};
use super::worker::{RecordDamage, Summary};
use crate::problem::sentence::{and_more, with_error};
use crate::problem::subscriber::LISTED_TASKS;
use crate::problem::trend::MIN_SETBACKS;
use crate::problem::{Kind, Severity};
use crate::time::Moment;

/// A message is named after this many failures in a row that were not attempts.
const UNCOUNTED_FAILURES: u32 = 2;

/// A request that has been open this long is named if it holds up others. Few working receivers are slower.
const HANGING_AFTER: Duration = Duration::from_secs(5);

/// An idle worker has no call with which to show that it has recovered, so its failures are only reported for this long.
const WORKER_FAILURE_SHOWN_MS: i64 = 60_000;

/// One problem for each failing endpoint, with its own error. The subscriber's state describes a sole process.
pub fn of_endpoints(endpoints: &[Arc<Endpoint>]) -> Vec<TProblem> {
    let healthy: Vec<_> = endpoints.iter().filter(|endpoint| endpoint.state() == State::Healthy).collect();
    let problem = |endpoint: &Arc<Endpoint>| {
        let about = |kind: Kind, text: &str| TProblem {
            endpoint: Some(endpoint.address.to_string()),
            ..kind.problem(format!("endpoint {} {text}", endpoint.address))
        };
        if endpoint.is_reserved() {
            return Some(about(Kind::Stuck, "is kept free for the last attempt of a message that may crash it"));
        }
        let has_others = endpoints.iter().any(|other| !other.is_same_process(endpoint));
        let has_healthy = healthy.iter().any(|other| !other.is_same_process(endpoint));
        let error = endpoint.last_error();
        let is_recent = error.as_ref().is_some_and(|error| Moment::now().0 - error.at.0 < WORKER_FAILURE_SHOWN_MS);
        let unhealthy = "is unhealthy, and gets no partitions that others can take";
        let problem = match endpoint.state() {
            State::Down if has_healthy => about(Kind::EndpointDown, unhealthy),
            _ if endpoint.is_unreachable() && has_others => about(Kind::EndpointDown, "does not answer"),
            State::Probing if endpoint.worker.is_some() && !is_recent => return None,
            State::Probing | State::Suspect if has_healthy => about(Kind::EndpointFailing, unhealthy),
            _ => return None,
        };
        Some(with_error(problem, error.as_ref().map(|error| &*error.text), error.as_ref().map(|error| error.at.to_string())))
    };
    endpoints.iter().filter_map(problem).collect()
}

/// Requests that hang, and hold up other keys because they count against a limit.
pub fn of_hanging(endpoint: &Endpoint) -> Option<TProblem> {
    let (requests, limit) = endpoint.hanging_at_limit(HANGING_AFTER)?;
    let time = duration::format(HANGING_AFTER);
    Some(Kind::Stuck.problem(format!(
        "messages wait for {limit}, and requests that {} has not answered for over {time} count against that: {requests}; \
         raise the limit or lower --call-timeout",
        endpoint.address
    )))
}

/// Partitions that none of the subscription's endpoints takes.
pub fn of_unserved(mut partitions: impl Iterator<Item = i16>) -> Option<TProblem> {
    let first = partitions.next()?;
    let others = and_more(partitions.count());
    Some(Kind::Stuck.problem(format!("partition {first}{others} has no endpoint: no running consumer asks for it")))
}

/// A topic that was probably meant as a list or a pattern. A sole topic that has matched a message was not.
pub fn of_topics(topics: &[Vec<u8>], reporter: &Reporter) -> Option<TProblem> {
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
        Some(
            Kind::Settings
                .problem(format!("the topic filter {topic:?} {problem}; messages that do not match exactly are skipped")),
        )
    })
}

/// One line per kind of problem, about the first partition that has it.
pub fn of_partitions(
    reporter: &Reporter,
    options: &SubscriptionConfig,
    partitions: &[(i16, Summary)],
    has_held_tasks: bool,
) -> Vec<TProblem> {
    let max_span = options.max_span;
    let Reporter { queue, name, .. } = reporter;
    let line = |matches: &dyn Fn(&Summary, &Obstacle) -> bool, problem: &str| {
        let find =
            |summary: &Summary| summary.obstacles.iter().find(|obstacle| matches(summary, obstacle)).map(|obstacle| obstacle.id);
        let mut found = partitions.iter().filter_map(|(partition, summary)| Some((*partition, find(summary)?)));
        let (partition, id) = found.next()?;
        let others = and_more(found.count());
        let advice = format!("`skip {queue} {name} --partition {partition}` dead-letters its oldest failing message");
        let summary = format!("partition {partition}{others} waits for message {id}, {problem}; {advice}");
        Some(TProblem { partition: Some(partition), message_i_d: Some(id.to_string()), ..Kind::Stuck.problem(summary) })
    };
    let can_skip = |obstacle: &Obstacle| obstacle.state != MessageState::DeadLettering;
    let of_task = if reporter.tasks.is_enabled() { " of its task" } else { "" };
    let lines = [
        // The problem of a task that is held says so itself.
        line(
            &|_, obstacle| !has_held_tasks && can_skip(obstacle) && obstacle.uncounted >= UNCOUNTED_FAILURES,
            &format!("whose failures do not count as attempts until the endpoint accepts another message{of_task}"),
        ),
        line(
            &|summary, obstacle| can_skip(obstacle) && summary.is_span_full,
            &format!("and its span of {max_span} messages is full (--max-span)"),
        ),
        if options.give_up_after() == GiveUpAfter::Never { of_outlasting(reporter, partitions) } else { None },
        of_records(partitions),
        of_expired(partitions),
    ];
    let of_tasks = of_unknown_tasks(partitions).chain(of_failed_jobs(reporter, partitions));
    lines.into_iter().flatten().chain(of_tasks).chain(of_damage(reporter, partitions)).collect()
}

/// The tasks with jobs that wait after a failure. Unlike the figures by task, the attempts outlast a restart and a long backoff.
fn of_failed_jobs(reporter: &Reporter, partitions: &[(i16, Summary)]) -> Vec<TProblem> {
    if !reporter.tasks.is_enabled() {
        return Vec::new();
    }
    let mut failures = BTreeMap::new();
    for (partition, summary) in partitions {
        let failed = summary.obstacles.iter().filter(|job| job.attempts + job.uncounted > 0 && !job.is_deferred);
        failures.extend(failed.map(|job| ((*partition, job.id), u64::from(job.attempts + job.uncounted))));
    }
    if failures.is_empty() {
        return Vec::new();
    }
    let mut by_topic = BTreeMap::<_, Vec<_>>::new();
    for (job, attempt) in reporter.calls.last_failures(&failures.keys().copied().collect()) {
        let is_repeated = failures.get(&job).is_some_and(|count| *count >= MIN_SETBACKS);
        by_topic.entry(attempt.topic.clone()).or_default().push((is_repeated, attempt));
    }
    let problem = |attempts: Vec<(bool, Attempt)>| {
        let (is_repeated, latest) = attempts.into_iter().max_by_key(|(is_repeated, attempt)| (*is_repeated, attempt.ended_ms))?;
        let topic = latest.topic?;
        let summary = format!("task {} has jobs that wait after a failure", escaped(topic.as_bytes()));
        let mut problem = TProblem {
            topic: Some(topic.into()),
            partition: Some(latest.partition),
            message_i_d: Some(MessageId::from(latest.first).to_string()),
            ..Kind::TaskFailing.problem(summary)
        };
        if !is_repeated {
            Severity::Notice.assign(&mut problem);
        }
        Some(with_error(problem, latest.error.as_deref(), Some(Moment(latest.ended_ms).to_string())))
    };
    by_topic.into_values().filter_map(problem).collect()
}

fn of_unknown_tasks(partitions: &[(i16, Summary)]) -> impl Iterator<Item = TProblem> {
    let topics: BTreeSet<_> = partitions.iter().flat_map(|(_, summary)| &summary.unknown_tasks).collect();
    topics.into_iter().take(LISTED_TASKS).map(|topic| TProblem {
        topic: Some(topic.to_vec()),
        ..Kind::TaskUnknown.problem(format!("jobs wait for {}", Unserved::NoWorker.describe(topic)))
    })
}

/// A wait that ends after its message has expired, as when a receiver puts a Unix time into `Retry-After`.
fn of_outlasting(reporter: &Reporter, partitions: &[(i16, Summary)]) -> Option<TProblem> {
    let Reporter { queue, name, .. } = reporter;
    let mut found = partitions.iter().filter_map(|(partition, summary)| Some((partition, summary.outlasting.as_ref()?)));
    let (partition, Obstacle { id, wait, key, .. }) = found.next()?;
    let others = and_more(found.count());
    let wait = duration::format(Duration::from_secs(wait.unwrap_or_default().as_secs().max(1)));
    let advice = format!("`resume {queue} {name}` ends the wait, and `skip` makes it a dead letter");
    Some(TProblem {
        partition: Some(*partition),
        message_i_d: Some(id.to_string()),
        keys: key.as_ref().map(|key| vec![key.to_vec()]),
        detail: Some(format!(" is due in {wait}, but expires before then; {advice}")),
        ..Kind::Stuck.problem(format!("in partition {partition}{others}, message {id}"))
    })
}

fn of_expired(partitions: &[(i16, Summary)]) -> Option<TProblem> {
    let since = Moment::now().0 - LOSS_SHOWN_MS;
    let recent = partitions.iter().filter(|(_, summary)| summary.discards.expired > 0 && summary.discards.expired_at > since);
    let (partition, latest) = recent.clone().max_by_key(|(_, summary)| summary.discards.expired_at)?;
    let total = recent.clone().map(|(_, summary)| summary.discards.expired).fold(0, u64::saturating_add);
    let others = and_more(recent.count() - 1);
    let at = Moment(latest.discards.expired_at);
    Some(Kind::Expired.problem(format!(
        "in partition {partition}{others}, messages expired or were evicted unfinished: {total} in all, the latest at {at}"
    )))
}

/// One line for each partition, since each needs its own seek.
fn of_damage(reporter: &Reporter, partitions: &[(i16, Summary)]) -> Vec<TProblem> {
    let Reporter { queue, name, .. } = reporter;
    let line = |(partition, summary): &(i16, Summary)| {
        let RecordDamage { reason, first, messages } = summary.damage.as_ref()?;
        let messages = messages.map_or_else(|| "any".to_owned(), |messages| format!("up to {messages}"));
        let problem = Kind::Storage.problem(format!(
            "partition {partition} is stopped, because its record of waiting messages is damaged, and its messages still expire; \
             `seek {queue} {name} {first} --partition {partition}` skips nothing and repeats {messages} finished messages: {reason}"
        ));
        Some(TProblem { severity: Some(Severity::Critical.name().to_owned()), partition: Some(*partition), ..problem })
    };
    partitions.iter().filter_map(line).collect()
}

fn of_records(partitions: &[(i16, Summary)]) -> Option<TProblem> {
    let mut found = partitions.iter().filter_map(|(partition, summary)| Some((partition, summary.record_failure.as_ref()?)));
    let (partition, failure) = found.next()?;
    let others = and_more(found.count());
    let effect = if partitions.iter().any(|(_, summary)| summary.record_failure.is_some() && summary.is_memory_full) {
        "no new message is delivered, because the waiting ones fill their memory (--memory-limit)"
    } else {
        "a crash would repeat more messages than usual"
    };
    Some(Kind::Storage.problem(format!("the record of waiting messages of partition {partition}{others} {failure}; {effect}")))
}
