//! Carries out the decisions of the [`rule`] on the subscriber's record.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use hqueue_metadata::{Notifications, SubscriberRecord, paths};
use tokio::time::Instant;

use super::census::{Censuses, has_waiting};
use super::rounds::{CONCURRENT_VISITS, Visitor, find};
use super::rule::{self, Action, Facts, StoredOutage};
use crate::api::Context;
use crate::catalog::Queue;
use crate::refusal::Refusal;
use crate::subscription::{Observed, SubscriberKey, Subscription};
use crate::time::Moment;
use crate::wire::to_i64;

#[derive(Debug)]
pub(super) struct Recorder {
    broker: Arc<Context>,
    censuses: Censuses,
}

/// One subscriber at one moment.
struct Case {
    queue: Arc<Queue>,
    subscription: Arc<Subscription>,
    seen: Observed,
    facts: Facts,
}

impl Visitor for Recorder {
    /// After a visit that has failed, the time before which nobody is asked again.
    type Memo = Option<Instant>;

    async fn visit(&self, key: &SubscriberKey, not_before: Self::Memo) -> Option<Self::Memo> {
        let (queue, subscription) = find(&self.broker, key)?;
        let case = Case::new(queue, subscription)?;
        let action = match rule::alone(case.facts) {
            Action::Rest => return None,
            Action::Wait => return Some(not_before),
            Action::Confirm | Action::Ask if not_before.is_some_and(|time| time > Instant::now()) => return Some(not_before),
            Action::Confirm => {
                let waits = has_waiting(&case.queue, &case.subscription).await;
                waits.map(|waits| if waits { Action::Confirm } else { Action::Dismiss })
            }
            Action::Ask => Ok(rule::after_census(case.facts, self.censuses.take(&case.queue, &case.subscription).await)),
            action => Ok(action),
        };
        let done = match action {
            Ok(action) => self.carry_out(&case, action).await,
            Err(refusal) => Err(refusal),
        };
        if let Err(refusal) = &done {
            tracing::debug!(queue = &*key.queue, subscriber = &*key.subscriber, "its outage is recorded later: {refusal}");
        }
        Some(done.is_err().then(|| Instant::now() + rule::first_step(case.facts.notify_after)))
    }
}

impl Recorder {
    pub(super) fn new(broker: Arc<Context>) -> Self {
        Self { censuses: Censuses::new(Arc::clone(&broker)), broker }
    }

    pub(super) async fn record_at_stop(&self) {
        let mut cases = Vec::new();
        for queue in self.broker.registry.queues() {
            let all = queue.subscriptions().into_iter().filter_map(|subscription| Case::new(Arc::clone(&queue), subscription));
            cases.extend(all.filter_map(|case| Some((rule::at_stop(case.facts)?, case))));
        }
        let record = |(action, case): (Action, Case)| async move {
            if let Err(refusal) = self.carry_out(&case, action).await {
                let subscriber = &case.subscription.reporter().name;
                tracing::debug!(queue = %case.queue.name, subscriber, "its outage or recovery is not recorded: {refusal}");
            }
        };
        stream::iter(cases).for_each_concurrent(CONCURRENT_VISITS, record).await;
    }

    async fn carry_out(&self, case: &Case, action: Action) -> Result<(), Refusal> {
        let Observed { stored, streak, .. } = &case.seen;
        let trouble = &case.subscription.reporter().trouble;
        // Another broker may have extended or announced the outage in the meantime.
        let is_same = |now: &Notifications| now.outage.as_ref().map(|outage| outage.id) == stored.outage.as_ref().map(|o| o.id);
        match action {
            Action::Rest | Action::Wait | Action::Ask => Ok(()),
            Action::Confirm => {
                if let Some(streak) = streak {
                    trouble.confirm(streak);
                }
                Ok(())
            }
            Action::Shorten(ago) => {
                Instant::now().checked_sub(ago).into_iter().for_each(|at| trouble.on_accepted_elsewhere(at));
                Ok(())
            }
            Action::Recover(ago) => {
                let accepted_ms = Moment::now().0.saturating_sub(to_i64(ago.as_millis()));
                let recover = |notifications: &mut Notifications| {
                    notifications.recover();
                    notifications.recovered = Some(accepted_ms);
                };
                self.update(case, |record| is_same(&record.notifications), recover).await
            }
            Action::Dismiss => {
                streak.iter().for_each(|streak| trouble.dismiss(streak));
                if stored.outage.is_none() {
                    return Ok(());
                }
                self.update(case, |record| is_same(&record.notifications), Notifications::dismiss).await
            }
            Action::Store { lasted, is_due } => {
                let error = streak.as_ref().map(|streak| streak.error.as_str());
                let applies = |record: &SubscriberRecord| !record.paused && record.notifications.outage == stored.outage;
                self.update(case, applies, |notifications| extend(notifications, lasted, is_due, error)).await
            }
        }
    }

    /// Changes the record if the decision still `applies` to it. Of several brokers that decide the same, only one finds that it does.
    async fn update(
        &self,
        case: &Case,
        applies: impl Fn(&SubscriberRecord) -> bool,
        change: impl Fn(&mut Notifications),
    ) -> Result<(), Refusal> {
        let name = &case.subscription.reporter().name;
        let update = |record: &mut SubscriberRecord| {
            // Otherwise the record may be that of a later subscriber with the same name.
            let is_running = case.queue.subscription(name).is_ok_and(|running| Arc::ptr_eq(&running, &case.subscription));
            if is_running && record.options.notify_queue().is_some() && applies(record) {
                change(&mut record.notifications);
            }
            Ok(())
        };
        self.broker.metadata.update(&paths::subscriber(case.queue.name.as_str(), name), update).await.map(drop)
    }
}

fn extend(notifications: &mut Notifications, lasted: Duration, is_due: bool, error: Option<&str>) {
    notifications.extend(lasted, Moment::now().0, error);
    if is_due {
        notifications.announce();
    }
}

impl Case {
    /// Returns `None` if the subscriber does not have the option.
    fn new(queue: Arc<Queue>, subscription: Arc<Subscription>) -> Option<Self> {
        let seen = subscription.reporter().trouble.observed()?;
        let now = Instant::now();
        let gate = subscription.gate();
        let facts = Facts {
            notify_after: subscription.options().notify_after(),
            is_suspended: gate.is_paused() || gate.is_disabled() || subscription.is_cut_off(),
            has_room: seen.stored.has_room(),
            outage: seen.stored.outage.as_ref().map(|outage| StoredOutage {
                lasted: outage.lasted(),
                read_ago: now - seen.stored_at,
                is_announced: outage.is_announced,
            }),
            failing_for: seen.streak.as_ref().map(|streak| now - streak.since),
            is_confirmed: seen.streak.as_ref().is_some_and(|streak| streak.is_confirmed),
            accepted_ago: seen.accepted_at.map(|at| now - at),
        };
        Some(Self { queue, subscription, seen, facts })
    }
}
