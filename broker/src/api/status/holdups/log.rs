//! Logs each lasting holdup once, and its end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{Cause, Holdup, cause_of, of_broker_and_queues, of_subscription};
use crate::api::context::Context;
use crate::api::status::diagnostics::StoreProbe;
use crate::api::status::subscription_status::count_lag;

/// A holdup is logged once two surveys in a row have found it. That leaves out a handover, a single retry and a consumer's restart.
const INTERVAL: Duration = Duration::from_secs(10);
/// An outage can affect thousands of queues at once. The rest are logged by later surveys.
const MAX_LINES: usize = 100;

/// The cause, the queue and the subscriber.
type Subject = (Cause, String, String);

/// Runs forever.
pub async fn log_holdups(broker: Arc<Context>) {
    let mut known = Known::default();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let (lasting, ended) = known.update(survey(&broker).await);
        for Holdup { cause, queue, subscriber, text, .. } in lasting {
            let cause = cause.name();
            tracing::warn!(queue, subscriber, cause, event = "messages_held_back", "messages are held back: {text}");
        }
        for (cause, queue, subscriber) in ended {
            tracing::info!(queue, subscriber, cause = cause.name(), "messages are no longer held back");
        }
    }
}

async fn survey(broker: &Context) -> Vec<Holdup> {
    let probe = StoreProbe::new(&*broker.store);
    let mut all = of_broker_and_queues(broker);
    for queue in broker.registry.queues() {
        for subscription in queue.subscriptions() {
            let has_backlog =
                cause_of(&queue, &subscription).is_some() && probe.read(count_lag(&queue, &subscription)).await > Some(0);
            all.extend(of_subscription(&queue, &subscription, has_backlog));
            tokio::task::coop::consume_budget().await;
        }
    }
    all
}

/// What the previous survey found, and whether it has been logged.
#[derive(Default)]
struct Known(BTreeMap<Subject, bool>);

impl Known {
    /// Returns the holdups to log now, and the logged ones that have ended.
    fn update(&mut self, found: Vec<Holdup>) -> (Vec<Holdup>, Vec<Subject>) {
        let mut previous = std::mem::take(&mut self.0);
        let mut lasting = Vec::new();
        for holdup in found {
            let subject = (holdup.cause, holdup.queue.clone(), holdup.subscriber.clone());
            let is_logged = match previous.remove(&subject) {
                Some(false) if lasting.len() < MAX_LINES => {
                    lasting.push(holdup);
                    true
                }
                was_logged => was_logged == Some(true),
            };
            self.0.insert(subject, is_logged);
        }
        (lasting, previous.into_iter().filter_map(|(subject, is_logged)| is_logged.then_some(subject)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers of begun and ended holdups that are logged when each survey finds this many offline queues.
    fn logged<const N: usize>(surveys: [usize; N]) -> [(usize, usize); N] {
        let mut known = Known::default();
        surveys.map(|count| {
            let found = (0..count).map(|n| Holdup::state(Cause::Offline, &n.to_string(), String::new()));
            let (lasting, ended) = known.update(found.collect());
            (lasting.len(), ended.len())
        })
    }

    #[test]
    fn only_a_lasting_holdup_is_logged_and_only_once() {
        assert_eq!(logged([1, 0, 1, 1, 1, 0, 0]), [(0, 0), (0, 0), (0, 0), (1, 0), (0, 0), (0, 1), (0, 0)]);
    }

    #[test]
    fn a_flood_is_logged_in_parts() {
        assert_eq!(logged([150; 4]), [(0, 0), (100, 0), (50, 0), (0, 0)]);
    }
}
