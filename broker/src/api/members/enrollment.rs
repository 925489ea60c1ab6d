//! What all ways to register have in common: checking the request, and creating or extending its subscriber.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hqueue_metadata::{Ordering, SubscriberRecord, SubscriptionConfig, SubscriptionRecord, check_topics};
use hqueue_protocol::generated::{TErrorCode, TRegistration};
use hqueue_protocol::position::Position;

use super::options;
use crate::api::RequestContext;
use crate::api::subscribers::filters;
use crate::api::subscribers::positions::{Positions, check_name, check_partitions, check_size, parse_position};
use crate::api::subscribers::subscriber_records::{SubscriberLock, SubscriberRecords};
use crate::api::subscribers::widening;
use crate::catalog::Queue;
use crate::cluster::Feature;
use crate::memory::Retained;
use crate::memory::limit;
use crate::peer::Router;
use crate::peer::calls::Narrowing;
use crate::reconcile::{shown_until, unapplied_options};
use crate::refusal::Refusal;

/// The subscription that a registration asks for.
#[derive(Debug)]
pub struct Wanted {
    pub name: String,
    pub record: SubscriptionRecord,
    options: BTreeMap<String, String>,
    /// The process has been registered before.
    is_returning: bool,
    runs_tasks: bool,
    start: Position,
    partition_starts: BTreeMap<i16, Position>,
}

impl Wanted {
    pub fn parse(queue: &Queue, request: TRegistration) -> Result<Self, Refusal> {
        let name = check_name(request.subscriber.as_deref().unwrap_or_default())?;
        let mut start = parse_position(request.start_position.as_deref())?;
        let mut partition_starts = BTreeMap::new();
        for (partition, text) in request.partition_start_positions.unwrap_or_default() {
            queue.check_partition(partition)?;
            partition_starts.insert(partition, parse_position(Some(&text))?);
        }
        let is_returning = request.queue_i_d.as_ref().is_some_and(|id| !id.is_empty());
        // The consumer was running before this queue was created, so all of its messages are new to it.
        if request.queue_i_d.is_some_and(|id| !id.is_empty() && id != queue.uid.to_string()) {
            (start, partition_starts) = (Position::Earliest, BTreeMap::new());
        }
        limit::check_filter(request.topics.as_deref())?;
        let mut record = SubscriptionRecord {
            topics: check_topics(request.topics.unwrap_or_default()).map_err(Refusal::invalid)?,
            partitions: check_partitions(queue, request.partitions)?,
            options: SubscriptionConfig::for_new_subscription(),
            ..Default::default()
        };
        record.options.filter = filters::of_subscriber(request.filter)?;
        check_size(&record)?;
        let runs_tasks = request.runs_tasks.unwrap_or_default();
        Ok(Self { name, record, options: request.options.unwrap_or_default(), is_returning, runs_tasks, start, partition_starts })
    }

    /// The topics for the registration's znodes. With a filter there are none, since an older broker would skip all others.
    pub fn member_topics(&self) -> Vec<Vec<u8>> {
        if self.record.options.filter.is_empty() { self.record.topics.clone() } else { Vec::new() }
    }

    fn start_of(&self, partition: i16) -> Position {
        self.partition_starts.get(&partition).copied().unwrap_or(self.start)
    }
}

/// A subscriber that is locked for a registration.
pub struct Locked<'a> {
    stored: Option<SubscriberRecord>,
    _lock: SubscriberLock<'a>,
}

/// The subscriber that a process has joined.
pub struct Enrolled {
    pub options: SubscriptionConfig,
    /// For the process's log.
    pub warnings: Option<Vec<String>>,
}

#[derive(Clone, Debug)]
pub struct Enrollment {
    pub records: Arc<SubscriberRecords>,
    pub positions: Arc<Positions>,
    pub retained: Arc<Retained>,
    pub router: Arc<Router>,
}

impl Enrollment {
    /// Locks the subscriber, and gives `wanted` the operator's topics and partitions where it names none.
    pub async fn lock<'a>(&'a self, queue: &'a Queue, wanted: &mut Wanted) -> Result<Locked<'a>, Refusal> {
        let lock = self.records.lock(queue, &wanted.name).await?;
        let stored = self.records.stored(queue, &wanted.name).await?;
        if let Some(mut next) = stored.clone() {
            let named = (wanted.record.topics.as_slice(), &wanted.record.options.filter);
            filters::check_consumer(&wanted.name, (&next.topics, &next.options.filter), named)?;
            wanted.record.options.filter.clone_from(&next.options.filter);
            next.set_consumer_topics(&wanted.record.topics);
            wanted.record.partitions = next.consumer_partitions(&wanted.record.partitions);
            wanted.record.topics = next.subscription.topics;
        }
        Ok(Locked { stored, _lock: lock })
    }

    /// Creates the subscriber, or adds the wanted partitions to it and stores the wanted topics.
    pub async fn enroll(
        &self,
        context: RequestContext,
        queue: &Queue,
        locked: &Locked<'_>,
        wanted: &Wanted,
    ) -> Result<Enrolled, Refusal> {
        match &locked.stored {
            Some(stored) => self.extend(queue, stored, wanted).await,
            None => self.create(context, queue, wanted).await,
        }
    }

    async fn create(&self, context: RequestContext, queue: &Queue, wanted: &Wanted) -> Result<Enrolled, Refusal> {
        let mut record = SubscriberRecord::from_consumer(wanted.record.clone());
        let mut defaults = SubscriptionConfig::for_new_subscription();
        if wanted.runs_tasks && queue.name.dead_letter_of().is_none() {
            // An older broker ignores the option until it is upgraded, so as a default it does not keep a worker from starting.
            for options in [&mut defaults, &mut record.options] {
                options.set("give-up-after", "ttl").map_err(Refusal::failed)?;
            }
        }
        record.options.apply(&wanted.options).map_err(Refusal::invalid)?;
        record.consumer_options = record.options.texts_of(wanted.options.keys().map(String::as_str));
        self.records.check_options(context, queue, &defaults, &record.options).await?;
        self.router.placement().require(&Feature::of_options(&defaults, &record.options)).await?;
        if wanted.runs_tasks && record.options.ordering == Ordering::Key && !record.consumer_options.contains_key("keyless") {
            // This default is not required of the cluster either.
            record.options.set("keyless", "parallel").map_err(Refusal::failed)?;
        }
        let _memory =
            self.positions.create_subscriber(queue, &wanted.name, &record, |partition| wanted.start_of(partition)).await?;
        Ok(Enrolled { options: record.subscription.options, warnings: None })
    }

    async fn extend(&self, queue: &Queue, stored: &SubscriberRecord, wanted: &Wanted) -> Result<Enrolled, Refusal> {
        let (name, mut added) = (&wanted.name, queue.partitions_or_all(&wanted.record.partitions));
        if !stored.addresses.is_empty() {
            let (queue, addresses) = (&queue.name, stored.addresses.join(", "));
            let message = format!(
                "subscriber {name} of queue {queue} has fixed endpoints ({addresses}): remove them with set_subscriber --no-address"
            );
            return Err(Refusal::new(TErrorCode::EXISTS, message));
        }
        let (consumer_options, invalid) = match options::normalize(&wanted.options, &stored.options) {
            Ok(options) => (options, None),
            // Brokers before 0.1.3 ignore the options, and upgrading one must not stop the processes that it has accepted.
            Err(error) if wanted.is_returning => {
                (BTreeMap::new(), Some(format!("this consumer will be refused at its next start: {error}")))
            }
            Err(error) => return Err(Refusal::invalid(error)),
        };
        let warning = match Narrowing::by_process(queue, name, stored, &wanted.record.topics) {
            // While other processes run, their topics are still delivered.
            Some(change) if !self.records.is_registered(queue, name).await? => change.warning(queue, &self.router).await,
            _ => None,
        };
        let passed = widening::warning(queue, &self.router, name, stored, &wanted.record.topics).await;
        added.retain(|p| !stored.reads(*p));
        // A stored subscriber is always served, even if it is not running yet.
        let _memory = (!added.is_empty()).then(|| self.positions.admit(queue, name, &added, 0)).transpose()?;
        self.positions.initialize(queue, name, &added, |partition| wanted.start_of(partition)).await?;
        let all: BTreeSet<i16> = added.iter().chain(&stored.partitions).copied().collect();
        let extend = |record: &mut SubscriberRecord| {
            let reads_all = all.iter().copied().eq(0..queue.partitions());
            record.partitions = if reads_all { Vec::new() } else { all.iter().copied().collect() };
            record.set_consumer_topics(&wanted.record.topics);
            record.consumer_options.clone_from(&consumer_options);
            if let Some(warning) = &warning {
                record.set_warning(warning.clone(), shown_until().0);
            }
            Ok(())
        };
        let options = self.records.update(queue, name, extend).await?.options;
        if let Some(warning) = &warning {
            tracing::warn!(queue = %queue.name, subscriber = name, "{warning}");
        }
        let unapplied = unapplied_options(queue.name.as_str(), name, &consumer_options, &options);
        let warnings: Vec<String> = [warning, passed, invalid, unapplied].into_iter().flatten().collect();
        Ok(Enrolled { options, warnings: (!warnings.is_empty()).then_some(warnings) })
    }
}
