//! Keeps the cost of the console's polls in proportion to what they show.
//!
//! Computing a subscriber's status leaves a [`Digest`], and the survey of problems renews the digests every ten seconds. A poll of a
//! large queue takes its totals and its ranking from them, and computes only the statuses that it shows.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use hqueue_protocol::generated::{TProblem, TSubscriptionStatus};

use super::probe::StoreProbe;
use super::subscription_status::{Purpose, lag_among, with_lag};
use crate::catalog::Queue;
use crate::problem::{Kind, derived, list};
use crate::subscription::{Digest, Subscription};

/// A poll may show 100 rows and the problems of 100 other subscribers, so digests would save nothing up to here.
const MAX_ALWAYS_FRESH: usize = 200;

pub type Digested = (Arc<Subscription>, Arc<Digest>);

pub fn is_large(queue: &Queue) -> bool {
    queue.subscription_count() > MAX_ALWAYS_FRESH
}

/// Computes a status, without the options, for a report on `among` subscribers.
pub async fn examine(
    queue: &Queue,
    subscription: &Subscription,
    among: usize,
    probe: &StoreProbe,
) -> (TSubscriptionStatus, Arc<Digest>) {
    examine_for(Purpose::Report, queue, subscription, among, probe).await
}

/// Like [`examine`], for those who need only the problems.
pub async fn diagnose(
    queue: &Queue,
    subscription: &Subscription,
    among: usize,
    probe: &StoreProbe,
) -> (Vec<TProblem>, Arc<Digest>) {
    let (status, digest) = examine_for(Purpose::Problems, queue, subscription, among, probe).await;
    (status.problems.unwrap_or_default(), digest)
}

async fn examine_for(
    purpose: Purpose,
    queue: &Queue,
    subscription: &Subscription,
    among: usize,
    probe: &StoreProbe,
) -> (TSubscriptionStatus, Arc<Digest>) {
    queue.statuses_computed.fetch_add(1, Relaxed);
    let revision = subscription.digest().revision();
    let failed_calls = subscription.reporter().counters.failed.load(Relaxed);
    let lag = probe.read(lag_among(queue, subscription, among)).await;
    if lag.is_none() {
        // The next report has to ask the store itself, so that it says what is missing.
        subscription.digest().clear();
        // After a failure, the probe returns without ever yielding.
        tokio::task::coop::consume_budget().await;
    }
    let lag = lag.unwrap_or_default();
    let status = with_lag(queue, subscription, &lag, purpose);
    let problems = status.problems.as_deref().unwrap_or_default();
    let digest = Arc::new(Digest {
        state: notable_state(&status),
        behind: lag.behind,
        is_partial: !lag.is_whole,
        problems: problems.len(),
        worst_problem: problems.first().map(list::rank),
        is_unhealthy: problems.iter().any(derived::is_unhealthy),
        is_very_late: problems.iter().any(|problem| Kind::of(problem) == Kind::Behind),
        failed_calls,
    });
    subscription.digest().set(revision, Arc::clone(&digest));
    (status, digest)
}

fn notable_state(status: &TSubscriptionStatus) -> Option<String> {
    let state = status.state.as_deref()?;
    let has_partitions = status.checkpoints.as_ref().is_some_and(|checkpoints| !checkpoints.is_empty());
    let is_notable = if has_partitions { state != "active" } else { matches!(state, "broken" | "paused") };
    is_notable.then(|| state.to_owned())
}

/// All subscribers by name. Only those without a digest are examined.
pub async fn of_all(queue: &Queue, probe: &StoreProbe) -> Vec<Digested> {
    let subscriptions = queue.subscriptions();
    let count = subscriptions.len();
    let mut all = Vec::with_capacity(count);
    for subscription in subscriptions {
        let digest = match subscription.digest().get() {
            Some(digest) => digest,
            None => diagnose(queue, &subscription, count, probe).await.1,
        };
        all.push((subscription, digest));
    }
    all
}

/// The subscribers that have problems, the worst first.
pub fn troubled(all: &[Digested]) -> Vec<&Digested> {
    let mut troubled: Vec<_> = all.iter().filter(|(_, digest)| digest.problems > 0).collect();
    troubled.sort_by_key(|(_, digest)| digest.worst_problem);
    troubled
}

/// The problems of the worst subscribers, except for those that are `listed` and so bring their own.
pub async fn unlisted_problems(queue: &Queue, all: &[Digested], listed: &BTreeSet<String>, probe: &StoreProbe) -> Vec<TProblem> {
    let mut problems = Vec::new();
    for (subscription, _) in troubled(all).into_iter().take(list::MAX_PER_QUEUE) {
        if !listed.contains(&subscription.reporter().name) {
            problems.extend(diagnose(queue, subscription, all.len(), probe).await.0);
        }
    }
    problems
}

/// How many problems a status leaves out, if `with_letters` subscribers also have dead letters.
pub fn omitted_problems(all: &[Digested], with_letters: usize) -> usize {
    let problems: usize = all.iter().map(|(_, digest)| digest.problems).sum();
    (problems + with_letters).saturating_sub(list::MAX_PER_QUEUE)
}
