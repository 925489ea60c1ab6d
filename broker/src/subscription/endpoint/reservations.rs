//! Gives a suspect's last attempt its consumer to itself.
//!
//! A quarantine keeps away only the known suspects, so a new message can still crash the consumer beside a healthy one. That may cost
//! an attempt, but not the last, which is repeated alone. Every subscription that has seen a crash watches the quarantine's nodes, and
//! starts no call to a consumer that one of them reserves.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use hqueue_coordination::Observed;
use hqueue_metadata::paths::SUSPECTS;
use tokio::time::{Instant, sleep, timeout};

use super::context::SenderContext;
use super::group::EndpointGroup;
use super::quarantine::{ALONE, are_rivals, node_name};
use super::server::Endpoint;
use super::supervisor::CHECK_INTERVAL;
use crate::subscription::report::Reporter;

/// The time for other brokers to see a reservation, and for the calls that they have just started to end or crash.
const MIN_SETTLING: Duration = Duration::from_secs(1);
/// The consumer's other slots are idle meanwhile. A job that has run for this long is unlikely to crash just now.
const MAX_SETTLING: Duration = Duration::from_secs(10);
/// The watch ends once no suspect has run for this long, which is ten times the default for the longest backoff.
const WATCH_TIME: Duration = Duration::from_secs(600);

/// Waits for the other calls to a consumer that the caller has reserved.
pub async fn settle(context: &SenderContext, endpoint: &Endpoint, partition: i16) {
    watch(context);
    let deadline = Instant::now() + MAX_SETTLING;
    sleep(MIN_SETTLING).await;
    while endpoint.scheduler().health.calls() > 1 && context.gate.is_open(partition) && Instant::now() < deadline {
        sleep(CHECK_INTERVAL).await;
    }
}

/// Makes the subscription respect reservations from now on.
pub fn watch(context: &SenderContext) {
    if context.is_watching_suspects.swap(true, SeqCst) {
        return;
    }
    let mut nodes = context.metadata.coordinator().watch_children(SUSPECTS);
    let is_watching = Arc::clone(&context.is_watching_suspects);
    let group = Arc::clone(&context.group);
    let reporter = Arc::clone(&context.reporter);
    context.scope.spawn_until_stop(async move {
        loop {
            let reservations = match &*nodes.borrow_and_update() {
                Observed::Seen(Some(names)) => names.iter().filter(|name| name.ends_with(ALONE)).cloned().collect(),
                Observed::Seen(None) | Observed::Pending => Vec::new(),
            };
            apply(&group, &reporter, &reservations);
            match timeout(WATCH_TIME, nodes.changed()).await {
                Ok(Ok(())) => {}
                Err(_) if !reservations.is_empty() => {}
                Ok(Err(_)) | Err(_) => break,
            }
        }
        apply(&group, &reporter, &[]);
        is_watching.store(false, SeqCst);
    });
}

fn apply(group: &EndpointGroup, reporter: &Reporter, reservations: &[String]) {
    for endpoint in group.endpoints() {
        let own = node_name(reporter, &endpoint);
        let is_reserved = reservations.iter().any(|other| are_rivals(&own, other));
        if std::mem::replace(&mut endpoint.scheduler().is_reserved, is_reserved) != is_reserved {
            group.review(&endpoint);
            // Each source then queues again, which starts a sender if it can.
            let ready = std::mem::take(&mut endpoint.scheduler().ready);
            ready.into_iter().for_each(|source| source.end_turn());
        }
    }
}
