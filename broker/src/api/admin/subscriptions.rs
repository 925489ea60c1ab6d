//! Subscriber commands: add, delete, reconfigure, pause and unpause.

use std::collections::BTreeMap;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::time::Duration;

use hqueue_metadata::{Notifications, OPTION_NAMES, SubscriberRecord, check_topics};
use hqueue_protocol::generated::{TErrorCode, TSkippedMessages, TSubscriberChanges};
use hqueue_protocol::rpc;

use super::subscriber_endpoints::SubscriberEndpoints;
use crate::api::RequestContext;
use crate::api::consume::browse::Browser;
use crate::api::context::Context;
use crate::api::members::registrations::Registrations;
use crate::api::status::report::Status;
use crate::api::subscribers::defaults::default_options;
use crate::api::subscribers::deletion::DeletionPreview;
use crate::api::subscribers::filters;
use crate::api::subscribers::positions::{Positions, check_name, check_partitions, parse_position};
use crate::api::subscribers::subscriber_records::{SubscriberRecords, already_exists};
use crate::catalog::Queue;
use crate::memory::limit;
use crate::peer::SETTLE_TIMEOUT;
use crate::peer::calls::{BorrowTokens, Narrowing, ReadEvidence};
use crate::reconcile::drain;
use crate::refusal::Refusal;
use crate::subscription::{Evidence, Loan, Subscription, is_for_workers};
use crate::webhook::{FixedHeaders, HEADERS_OPTION};

const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
pub(super) const UPDATE_TIMEOUT: Duration = Duration::from_secs(10);
/// Includes the time that another broker needs to drain the subscriber's calls.
const DELETE_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub struct SubscriptionAdmin {
    pub(super) broker: Arc<Context>,
    pub(super) records: Arc<SubscriberRecords>,
    pub(super) endpoints: SubscriberEndpoints,
    positions: Arc<Positions>,
    registrations: Arc<Registrations>,
    pub(super) browser: Arc<Browser>,
}

impl SubscriptionAdmin {
    pub const fn new(
        broker: Arc<Context>,
        records: Arc<SubscriberRecords>,
        endpoints: SubscriberEndpoints,
        positions: Arc<Positions>,
        registrations: Arc<Registrations>,
        browser: Arc<Browser>,
    ) -> Self {
        Self { records, endpoints, positions, registrations, browser, broker }
    }

    /// Adds a subscriber. Checkpoints without a record, such as those of an interrupted attempt, are kept.
    pub async fn add(&self, context: RequestContext, args: rpc::AddSubscriberArgs) -> Result<(), Refusal> {
        self.create(context, args, false).await
    }

    pub(super) async fn create(
        &self,
        context: RequestContext,
        args: rpc::AddSubscriberArgs,
        paused: bool,
    ) -> Result<(), Refusal> {
        let (queue, spec) = (self.broker.dead_letters.find_to_subscribe(&args.queue_name).await?, args.spec);
        let name = check_name(&spec.name.unwrap_or_default())?;
        let from = spec.start_position.as_deref().map(parse_position).transpose()?;
        let defaults =
            default_options(queue.name.dead_letter_of().is_some(), &name, spec.addresses.as_deref().unwrap_or_default());
        limit::check_filter(spec.topics.as_deref())?;
        let mut record = SubscriberRecord {
            topics: check_topics(spec.topics.unwrap_or_default()).map_err(Refusal::invalid)?,
            partitions: check_partitions(&queue, spec.partitions)?,
            options: defaults.clone(),
            paused,
            ..Default::default()
        };
        record.options.filter = filters::of_subscriber(spec.filter)?;
        let mut options = spec.options.unwrap_or_default();
        let headers = take_headers(&mut options)?;
        record.options.apply(&options).map_err(Refusal::invalid)?;
        self.records.check_options(context, &queue, &defaults, &record.options).await?;
        let _lock = self.records.lock(&queue, &name).await?;
        let is_fixed = spec.addresses.as_ref().is_some_and(|addresses| !addresses.is_empty());
        if self.records.stored(&queue, &name).await?.is_some() || (is_fixed && self.records.is_registered(&queue, &name).await?) {
            return Err(already_exists(&queue, &name));
        }
        self.endpoints.prepare(queue.name.as_str(), &name, &mut record, spec.addresses, spec.secrets, headers).await?;
        let is_from_operator = spec.from_consumer != Some(true);
        if is_from_operator {
            record.mark_chosen_by_operator();
        }
        record.mark_added_by_command(options.keys().map(String::as_str).filter(|_| is_from_operator), &defaults);
        let added = async {
            let default_start = self.positions.default_start(&queue, &name, &record).await?;
            self.positions.create_subscriber(&queue, &name, &record, |_| from.unwrap_or(default_start)).await
        };
        let added = added.await;
        // On ZooKeeper, pruning lists the secrets of all subscribers. Any that an interrupted command has left go with the next change.
        if record.secrets.is_some() && added.is_err() {
            self.endpoints.prune(queue.name.as_str(), &name).await;
        }
        let _memory = added?;
        self.settle(&queue, &name).await;
        Ok(())
    }

    /// Like [`force_delete`](Self::force_delete), unless that would make workers run finished jobs again.
    pub async fn delete(&self, context: RequestContext, args: rpc::DeleteSubscriberArgs) -> Result<(), Refusal> {
        let rpc::DeleteSubscriberArgs { queue_name, subscriber } = args;
        let name = String::from_utf8_lossy(&subscriber);
        if is_for_workers(&name, &[]) {
            let args = rpc::SubscriberStatusArgs { queue_name: queue_name.clone(), subscriber: subscriber.clone() };
            let status = Status::new(Arc::clone(&self.broker)).subscriber(context, args).await?;
            if let Some(mut preview) = DeletionPreview::of(&status, &name) {
                preview.exact &= !self.broker.registry.find(&queue_name).await?.may_hide_expired();
                preview.check_repeats_nothing(&String::from_utf8_lossy(&queue_name), &name)?;
            }
        }
        self.force_delete(context, rpc::ForceDeleteSubscriberArgs { queue_name, subscriber }).await
    }

    /// Deletes a subscriber and its checkpoints. Returns once no broker has a call to it in flight.
    pub async fn force_delete(&self, _: RequestContext, args: rpc::ForceDeleteSubscriberArgs) -> Result<(), Refusal> {
        let args = rpc::DeleteSubscriberArgs { queue_name: args.queue_name, subscriber: args.subscriber };
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let name = &*String::from_utf8_lossy(&args.subscriber);
        let mut lock = self.records.lock(&queue, name).await?;
        self.positions.remember_before_deletion(&queue, name).await?;
        let _suspended = queue.inbox.suspend(name);
        // The record goes first: while it exists, the reconcilers restore deleted checkpoints.
        let mut existed = self.records.delete(&queue, name).await?;
        lock.admit_others();
        self.stop(&queue, name).await?;
        existed |= self.broker.router.broadcast_any::<rpc::DeleteSubscriber>(&args, DELETE_TIMEOUT).await;
        existed |= self.positions.delete(&queue, name, queue.partitions_or_all(&[])).await?;
        self.endpoints.prune(queue.name.as_str(), name).await;
        if !existed {
            return Err(Refusal::no_subscriber(queue.name.as_str(), name));
        }
        self.broker.end_retries(queue.name.as_str(), Some(name)).await;
        tracing::info!(queue = %queue.name, subscriber = name, "deleted");
        Ok(())
    }

    pub async fn delete_local(&self, _: RequestContext, args: rpc::DeleteSubscriberArgs) -> Result<(), Refusal> {
        let (queue, name) = (self.broker.registry.find(&args.queue_name).await?, check_name(&args.subscriber)?);
        let _suspended = queue.inbox.suspend(&name);
        let mut existed = self.stop(&queue, &name).await?;
        let owned = (0..queue.partitions()).filter(|p| queue.owns(*p)).collect();
        existed |= self.positions.delete(&queue, &name, owned).await?;
        if existed { Ok(()) } else { Err(Refusal::no_subscriber(queue.name.as_str(), &name)) }
    }

    /// Changes the named options.
    pub async fn set_options(&self, context: RequestContext, args: rpc::SetSubscriberArgs) -> Result<(), Refusal> {
        let changes = TSubscriberChanges::new(None, None, args.options, None, None, None);
        self.update(context, rpc::UpdateSubscriberArgs { queue_name: args.queue_name, subscriber: args.subscriber, changes })
            .await
    }

    pub async fn update(&self, context: RequestContext, args: rpc::UpdateSubscriberArgs) -> Result<(), Refusal> {
        let rpc::UpdateSubscriberArgs { queue_name, subscriber, changes } = args;
        self.change(context, rpc::ChangeSubscriberArgs { queue_name, subscriber, changes, dry_run: false }).await.map(drop)
    }

    /// Changes addresses, topics, options and secrets together. Once this returns, this broker starts no call with the old ones.
    pub async fn change(&self, context: RequestContext, args: rpc::ChangeSubscriberArgs) -> Result<TSkippedMessages, Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let name = &*String::from_utf8_lossy(&args.subscriber);
        let TSubscriberChanges { addresses, topics, options, secrets, filter, reset_options } = args.changes;
        let reset = reset_options.unwrap_or_default();
        let mut options = options.unwrap_or_default();
        let headers = take_headers(&mut options)?;
        let only_options = addresses.is_none() && topics.is_none() && filter.is_none() && secrets.is_none() && headers.is_none();
        if only_options && options.is_empty() && reset.is_empty() {
            return Err(Refusal::invalid(format!("no option was given; the options are {}", OPTION_NAMES.join(", "))));
        }
        limit::check_filter(topics.as_deref())?;
        let topics = topics.map(check_topics).transpose().map_err(Refusal::invalid)?;
        let _lock = self.records.lock(&queue, name).await?;
        let mut next = self.records.require(&queue, name).await?;
        let filter = filters::changed(&next.options.filter, filter, topics.is_some())?;
        let overrides_members = filter != next.options.filter
            || addresses.as_ref().is_some_and(|new| !new.is_empty())
            || topics.as_ref().is_some_and(|new| *new != next.topics);
        if overrides_members && next.addresses.is_empty() && self.records.is_registered(&queue, name).await? {
            let why = "which choose their own addresses, topics and filters: change or stop them first";
            return Err(Refusal::new(
                TErrorCode::WRONG_STATE,
                format!("subscriber {name} of queue {} has registered processes, {why}", queue.name),
            ));
        }
        // Naming the present filter again says that the messages it has missed are not wanted.
        let confirms_filter = topics.as_ref() == Some(&next.topics) && filter == next.options.filter;
        let unchanged = |error| Refusal::invalid(format!("nothing is changed: {error}"));
        let old = next.clone();
        next.topics = topics.clone().unwrap_or(next.topics);
        next.options.filter = filter;
        let defaults = default_options(queue.name.dead_letter_of().is_some(), name, &old.addresses);
        next.change_options(&options, &reset, &defaults).map_err(unchanged)?;
        self.records.check_options(context, &queue, &old.options, &next.options).await?;
        let added = addresses.as_ref().map_or(0, Vec::len).saturating_sub(next.addresses.len());
        let _memory = (added > 0).then(|| self.positions.admit(&queue, name, &[], added)).transpose()?;
        let sets_filter = topics.is_some() || next.options.filter != old.options.filter;
        let skipped = match Narrowing::by_operator(&queue, name, &old, &next).filter(|_| sets_filter) {
            Some(narrowing) => narrowing.report(&queue, &self.broker.router).await,
            None => TSkippedMessages::new(0, true, None),
        };
        if args.dry_run {
            self.endpoints.check(queue.name.as_str(), name, &mut next, addresses, secrets, headers).await?;
            return Ok(skipped);
        }
        self.endpoints.prepare(queue.name.as_str(), name, &mut next, addresses, secrets, headers).await?;
        let change = |record: &mut SubscriberRecord| {
            (record.addresses, record.secrets) = (next.addresses.clone(), next.secrets);
            record.set_filter(next.options.filter.clone());
            record.passed.take_if(|_| confirms_filter);
            if let Some(topics) = &topics {
                record.set_operator_topics(topics.clone());
            }
            // Unsent events follow a change of the target, but do not outlive the option.
            if next.options.notify_queue().is_none() {
                record.notifications = Notifications::default();
            }
            record.change_options(&options, &reset, &defaults).map_err(unchanged)
        };
        let updated = self.records.update(&queue, name, change).await;
        let mut applied = Ok(());
        if let Ok(SubscriberRecord { addresses, .. }) = &updated {
            if let Some(warning) = &skipped.warning {
                tracing::warn!(queue = %queue.name, subscriber = name, "{warning}");
            }
            let args = no_changes(&queue, name);
            let local = self.update_local(context, args.clone()).await;
            if only_options {
                self.settle(&queue, name).await;
            } else {
                // A broker with the old topics would skip a message that is put after we report success.
                applied = local.and(self.broker.router.broadcast_all::<rpc::UpdateSubscriber>(&args, UPDATE_TIMEOUT).await);
            }
            tracing::info!(queue = %queue.name, subscriber = name, ?options, ?reset, ?addresses, "subscriber settings changed");
        }
        self.endpoints.prune(queue.name.as_str(), name).await;
        updated?;
        applied.map_err(|why| {
            let effect = skipped.warning.as_ref().map(|warning| format!("; {warning}")).unwrap_or_default();
            Refusal::in_progress(format!("subscriber {name} is changed, but not every broker has confirmed it: {why}{effect}"))
        })?;
        Ok(skipped)
    }

    /// Waits until this broker has applied the stored record.
    pub async fn update_local(&self, _: RequestContext, args: rpc::UpdateSubscriberArgs) -> Result<(), Refusal> {
        let (queue, name) = (self.broker.registry.find(&args.queue_name).await?, check_name(&args.subscriber)?);
        self.wait_until_running(&queue, &name).await;
        let stored = self.records.require(&queue, &name).await?;
        let is_applied = || queue.subscription(&name).map_or(true, |s| s.record().has_settings_of(&stored));
        self.broker.registry.wait_until(APPLY_TIMEOUT, is_applied).await.then_some(()).ok_or_else(|| Refusal::busy("timed out"))
    }

    pub async fn pause(&self, context: RequestContext, args: rpc::PauseSubscriberArgs) -> Result<(), Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        let name = String::from_utf8_lossy(&args.subscriber);
        self.add_for_first_worker(context, &queue, &name).await?;
        self.set_paused(&args.queue_name, &args.subscriber, true).await?;
        if let Ok(subscription) = queue.subscription(&name) {
            subscription.store_checkpoints().await;
        }
        Ok(())
    }

    pub async fn unpause(&self, context: RequestContext, args: rpc::UnpauseSubscriberArgs) -> Result<(), Refusal> {
        let queue = self.broker.registry.find(&args.queue_name).await?;
        self.add_for_first_worker(context, &queue, &String::from_utf8_lossy(&args.subscriber)).await?;
        self.set_paused(&args.queue_name, &args.subscriber, false).await
    }

    /// Answers at once, because a failed call on the other broker waits for it.
    pub fn evidence_local(&self, _: RequestContext, question: ReadEvidence) -> Ready<Result<Option<Evidence>, Refusal>> {
        let ReadEvidence { queue, subscriber } = question;
        let queue = self.broker.registry.get_opening(queue.as_bytes());
        ready(Ok(queue.and_then(|queue| Some(queue.subscription(&subscriber).ok()?.evidence()))))
    }

    /// Answers at once, and the other broker waits until the loan is due.
    pub fn lend_tokens(&self, _: RequestContext, question: BorrowTokens) -> Ready<Result<Option<Loan>, Refusal>> {
        let BorrowTokens { queue, subscriber, missing } = question;
        let queue = self.broker.registry.get_opening(queue.as_bytes());
        ready(Ok(queue.and_then(|queue| queue.subscription(&subscriber).ok()?.lend_tokens(missing))))
    }

    pub(super) async fn set_paused(&self, queue: &[u8], name: &[u8], paused: bool) -> Result<(), Refusal> {
        let (queue, name) = (self.broker.registry.find(queue).await?, &*String::from_utf8_lossy(name));
        let _lock = self.records.lock(&queue, name).await?;
        let change = |record: &mut SubscriberRecord| {
            (record.paused, record.pause_reason) = (paused, None);
            Ok(())
        };
        self.records.update(&queue, name, change).await?;
        self.broker
            .registry
            .wait_until(APPLY_TIMEOUT, || queue.subscription(name).map_or(true, |s| s.record().paused == paused))
            .await;
        self.settle(&queue, name).await;
        tracing::info!(queue = %queue.name, subscriber = name, "{}", if paused { "paused" } else { "resumed" });
        Ok(())
    }

    /// Waits until every broker runs the subscriber as stored.
    async fn settle(&self, queue: &Queue, name: &str) {
        let args = no_changes(queue, name);
        tokio::join!(self.wait_until_running(queue, name), self.broker.router.settle::<rpc::UpdateSubscriber>(&args));
    }

    /// Gives the reconciler time to start this broker's workers, and to pause or resume them.
    async fn wait_until_running(&self, queue: &Queue, name: &str) {
        let Ok(Some(record)) = self.records.stored(queue, name).await else { return };
        let is_running = |subscription: Arc<Subscription>| {
            subscription.status().has_faults()
                || (subscription.is_record_stored()
                    && subscription.gate().is_paused() == record.paused
                    && queue.has_all_workers(&subscription))
        };
        self.broker.registry.wait_until(SETTLE_TIMEOUT, || queue.subscription(name).is_ok_and(is_running)).await;
    }

    /// Stops a suspended subscription on this broker and drains its calls. Returns whether it was running.
    async fn stop(&self, queue: &Queue, name: &str) -> Result<bool, Refusal> {
        self.registrations.forget(queue, name);
        let timed_out = |_| Refusal::busy(format!("subscriber {name} of queue {} has not stopped yet: try again", queue.name));
        let removed = tokio::time::timeout(DELETE_TIMEOUT, queue.inbox.request_stop(name)).await.map_err(timed_out)?;
        let Some(subscription) = removed else { return Ok(false) };
        drain(subscription).await;
        Ok(true)
    }
}

/// The arguments of `update_local`, which reads the changes from the record.
pub(super) fn no_changes(queue: &Queue, name: &str) -> rpc::UpdateSubscriberArgs {
    rpc::UpdateSubscriberArgs { queue_name: queue.wire_name(), subscriber: name.into(), changes: TSubscriberChanges::default() }
}

/// Removes the webhook headers from the options, which are logged and stored in the open.
fn take_headers(options: &mut BTreeMap<String, String>) -> Result<Option<FixedHeaders>, Refusal> {
    options.remove(HEADERS_OPTION).as_deref().map(FixedHeaders::parse).transpose().map_err(Refusal::invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_validated_together_with_those_that_keep_their_value() {
        let mut record = SubscriberRecord::default();
        let mut set = |name: &str, value: &str| record.options.apply(&[(name.to_owned(), value.to_owned())].into());
        set("retry-max", "2s").unwrap();
        let error = set("retry-min", "3s").unwrap_err().to_string();
        assert!(error.contains("retry-min") && error.contains("retry-max"), "{error}");
        set("retry-max", "3s").unwrap();
        assert!(set("colour", "red").is_err());
    }
}
