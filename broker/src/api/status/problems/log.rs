//! Logs each lasting problem once, and its end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hqueue_protocol::generated::TProblem;
use hqueue_protocol::text::{MAX_ERROR_BYTES, escaped, sanitized};

use super::{broker, known, queue, trends};
use crate::api::context::Context;
use crate::api::status::digests::{diagnose, is_large};
use crate::api::status::probe::StoreProbe;
use crate::problem::{Kind, Severity, derived, list, sentence};

/// A problem is logged once two surveys in a row have found it. That leaves out a handover, a single retry and a consumer's restart.
const INTERVAL: Duration = Duration::from_secs(10);
/// An inspection runs several queries, and what it finds changes slowly.
const SURVEYS_PER_INSPECTION: usize = 30;
/// In a large queue, each idle subscriber is examined once a minute. Whatever problem it may get holds no message back.
const SURVEYS_PER_IDLE_VISIT: usize = 6;
/// Nobody has asked for a survey, so it inspects this many times fewer messages than a report.
const EFFORT_DIVISOR: usize = 100;
/// An outage can affect thousands of queues at once. The rest are logged by later surveys.
const MAX_LINES: usize = 100;

/// The fields of a line. They stay the same while the figures in its sentence change.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Subject {
    kind: String,
    cause: Option<&'static str>,
    queue: String,
    subscriber: String,
    topic: Option<String>,
    endpoint: Option<String>,
}

impl Subject {
    fn of(problem: &TProblem) -> Self {
        Self {
            kind: problem.kind.clone().unwrap_or_default(),
            cause: derived::cause(problem),
            queue: problem.queue.clone().unwrap_or_default(),
            subscriber: problem.subscriber.clone().unwrap_or_default(),
            topic: problem.topic.as_deref().map(|topic| escaped(topic).into_owned()),
            endpoint: problem.endpoint.clone(),
        }
    }
}

/// Runs forever.
pub async fn log_problems(context: Arc<Context>) {
    // A broker that does not answer must not delay the surveys.
    let exchange = async {
        loop {
            tokio::time::sleep(INTERVAL).await;
            trends::refresh(&context).await;
        }
    };
    tokio::join!(log_surveys(&context), exchange);
}

async fn log_surveys(context: &Context) {
    let mut known = Known::default();
    for round in 1..=usize::MAX {
        tokio::time::sleep(INTERVAL).await;
        if round % SURVEYS_PER_INSPECTION == 0 {
            broker::inspect(context).await;
        }
        let (lasting, ended) = known.update(survey(context, round).await);
        for problem in lasting {
            log_start(problem);
        }
        for Subject { kind, cause, queue, subscriber, topic, endpoint } in ended {
            let text = if cause.is_some() { "messages are no longer held back" } else { "a problem has ended" };
            tracing::info!(queue, subscriber, cause, kind, topic, endpoint, "{text}");
        }
    }
}

fn log_start(mut problem: TProblem) {
    sentence::hide(&mut problem);
    let text = sanitized(&sentence::headline(&problem), MAX_ERROR_BYTES);
    let Subject { kind, cause, queue, subscriber, topic, endpoint } = Subject::of(&problem);
    let is_notice = Severity::of(&problem) == Severity::Notice;
    let is_excused = is_notice && problem.subscriber.is_some() && Kind::of(&problem).usual_severity() != Severity::Notice;
    if cause.is_some() && !is_excused {
        tracing::warn!(queue, subscriber, cause, kind, event = "messages_held_back", "messages are held back: {text}");
    } else if is_notice {
        tracing::info!(queue, subscriber, kind, topic, "notice: {text}");
    } else {
        tracing::warn!(queue, subscriber, kind, topic, endpoint, event = "problem", "a problem persists: {text}");
    }
}

/// Also renews the digests.
async fn survey(context: &Context, round: usize) -> Vec<TProblem> {
    let probe = StoreProbe::new(&*context.store);
    let mut all = known(context);
    for open in context.registry.queues() {
        all.extend(probe.read(async { Ok(queue::read(context, &open).await) }).await.unwrap_or_default());
        let among = open.subscription_count().saturating_mul(EFFORT_DIVISOR);
        let skips_idle = is_large(&open);
        for (turn, subscription) in (round..).zip(open.subscriptions()) {
            if !skips_idle || turn % SURVEYS_PER_IDLE_VISIT == 0 || !subscription.is_idle() {
                all.extend(diagnose(&open, &subscription, among, &probe).await.0);
            }
            tokio::task::coop::consume_budget().await;
        }
    }
    all.sort_by_cached_key(list::rank);
    all
}

/// What the previous survey found, and the worst severity with which it has been logged.
#[derive(Default)]
struct Known(BTreeMap<Subject, Option<Severity>>);

impl Known {
    /// Returns the problems to log now, and the logged ones that have ended.
    fn update(&mut self, found: Vec<TProblem>) -> (Vec<TProblem>, Vec<Subject>) {
        let mut previous = std::mem::take(&mut self.0);
        let mut lasting = Vec::new();
        for problem in found {
            let subject = Subject::of(&problem);
            let severity = Severity::of(&problem);
            let logged = match previous.remove(&subject) {
                Some(logged) if logged.is_none_or(|logged| severity < logged) && lasting.len() < MAX_LINES => {
                    lasting.push(problem);
                    Some(severity)
                }
                logged => logged.flatten(),
            };
            self.0.entry(subject).or_insert(logged);
        }
        (lasting, previous.into_iter().filter_map(|(subject, logged)| logged.map(|_| subject)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers of begun and ended problems that are logged when each survey finds this many offline queues.
    fn logged<const N: usize>(surveys: [usize; N]) -> [(usize, usize); N] {
        let mut known = Known::default();
        surveys.map(|count| {
            let found = (0..count).map(|n| Kind::Offline.of_queue(&n.to_string(), ""));
            let (lasting, ended) = known.update(found.collect());
            (lasting.len(), ended.len())
        })
    }

    #[test]
    fn only_a_lasting_problem_is_logged_and_only_once() {
        assert_eq!(logged([1, 0, 1, 1, 1, 0, 0]), [(0, 0), (0, 0), (0, 0), (1, 0), (0, 0), (0, 1), (0, 0)]);
    }

    #[test]
    fn a_notice_is_logged_again_when_it_becomes_a_warning() {
        let mut known = Known::default();
        let lines =
            [Severity::Notice, Severity::Notice, Severity::Warning, Severity::Notice, Severity::Warning].map(|severity| {
                let mut problem = Kind::Retrying.problem("");
                severity.assign(&mut problem);
                known.update(vec![problem]).0.len()
            });
        assert_eq!(lines, [0, 1, 1, 0, 0]);
    }

    #[test]
    fn a_flood_is_logged_in_parts() {
        assert_eq!(logged([150; 4]), [(0, 0), (100, 0), (50, 0), (0, 0)]);
    }
}
