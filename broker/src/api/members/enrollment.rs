//! What all ways to register have in common: checking the request, and creating or extending its subscriber.
//!
//! A whole fleet registers at once, so only a registration that changes the subscriber takes its lock. Any other one writes its nodes
//! and then [confirms](Enrollment::confirm) that no command has got in between. Those that would change the subscriber take turns,
//! and look again when theirs comes. So a broker makes a fleet's change once, and a command waits behind one registration at most.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hqueue_metadata::{OptionError, Ordering, SubscriberRecord, SubscriptionConfig, check_topics};
use hqueue_protocol::generated::{TErrorCode, TRegistration};
use hqueue_protocol::position::Position;
use hqueue_protocol::text::is_keyword;

use super::options;
use crate::api::RequestContext;
use crate::api::subscribers::defaults::default_options;
use crate::api::subscribers::filters;
use crate::api::subscribers::positions::{Positions, check_name, check_partitions, check_size, parse_position};
use crate::api::subscribers::subscriber_records::{SubscriberLock, SubscriberRecords, Turn};
use crate::api::subscribers::widening;
use crate::catalog::Queue;
use crate::memory::Retained;
use crate::memory::limit;
use crate::peer::Router;
use crate::peer::calls::Narrowing;
use crate::reconcile::{shown_until, unapplied_options};
use crate::refusal::Refusal;

/// How often a registration is made before it is refused. Each repetition takes another command that deletes or changes the subscriber.
pub const ATTEMPTS: usize = 3;

/// The subscription that a registration asks for.
#[derive(Clone, Debug)]
pub struct Wanted {
    pub name: String,
    pub record: SubscriberRecord,
    options: BTreeMap<String, String>,
    /// The process is starting, and replaces no other. Only then do its options change an existing subscriber.
    is_deployment: bool,
    /// The process has been registered before.
    pub is_returning: bool,
    /// The process has named no topics, so it gets those of the operator.
    inherits_topics: bool,
    runs_tasks: bool,
    start: Option<Position>,
    partition_starts: BTreeMap<i16, Position>,
}

impl Wanted {
    pub fn parse(queue: &Queue, request: TRegistration) -> Result<Self, Refusal> {
        let is_returning = is_returning(&request);
        let name = check_name(request.subscriber.as_deref().unwrap_or_default())?;
        let mut start = request.start_position.as_deref().map(parse_position).transpose()?;
        let mut partition_starts = BTreeMap::new();
        for (partition, text) in request.partition_start_positions.unwrap_or_default() {
            queue.check_partition(partition)?;
            partition_starts.insert(partition, parse_position(&text)?);
        }
        // The consumer was running before this queue was created, so all of its messages are new to it.
        if request.queue_i_d.is_some_and(|id| !id.is_empty() && id != queue.uid.to_string()) {
            (start, partition_starts) = (Some(Position::Earliest), BTreeMap::new());
        }
        limit::check_filter(request.topics.as_deref())?;
        let mut record = SubscriberRecord {
            topics: check_topics(request.topics.unwrap_or_default()).map_err(Refusal::invalid)?,
            partitions: check_partitions(queue, request.partitions)?,
            options: defaults(queue, &name),
            ..Default::default()
        };
        record.options.filter = filters::of_subscriber(request.filter)?;
        check_size(&record)?;
        let runs_tasks = request.runs_tasks.unwrap_or_default();
        let inherits_topics = record.topics.is_empty();
        Ok(Self {
            name,
            record,
            options: request.options.unwrap_or_default(),
            is_deployment: !is_returning && request.is_replacement != Some(true),
            is_returning,
            inherits_topics,
            runs_tasks,
            start,
            partition_starts,
        })
    }

    /// The topics for the registration's znodes. A subscriber with a filter has its topics in its record instead.
    pub fn member_topics(&self) -> Vec<Vec<u8>> {
        if self.record.options.filter.is_empty() { self.record.topics.clone() } else { Vec::new() }
    }

    /// Takes the operator's topics, filter and partitions where the process names none.
    fn inherit(&mut self, stored: &SubscriberRecord) -> Result<(), Refusal> {
        let named = (self.record.topics.as_slice(), &self.record.options.filter);
        filters::check_consumer(&self.name, (&stored.topics, &stored.options.filter), named)?;
        self.record.options.filter.clone_from(&stored.options.filter);
        self.record.partitions = stored.consumer_partitions(&self.record.partitions);
        self.record.topics = self.topics_under(stored);
        Ok(())
    }

    fn topics_under(&self, stored: &SubscriberRecord) -> Vec<Vec<u8>> {
        let mut next = stored.clone();
        next.set_consumer_topics(if self.inherits_topics { &[] } else { &self.record.topics });
        next.topics
    }

    /// Whether the process can be a member of this subscriber, with what it has inherited.
    fn fits(&self, queue: &Queue, stored: &SubscriberRecord) -> bool {
        stored.addresses.is_empty()
            && stored.options.filter == self.record.options.filter
            && self.topics_under(stored) == self.record.topics
            && queue.partitions_or_all(&self.record.partitions).iter().all(|partition| stored.reads(*partition))
    }

    fn options_in_code(&self, queue: &Queue, stored: &SubscriberRecord) -> Result<BTreeMap<String, String>, OptionError> {
        options::normalize(&self.options, &stored.options, &defaults(queue, &self.name))
    }

    fn store_options(&self, queue: &Queue, record: &mut SubscriberRecord) {
        if !self.is_deployment {
            record.keep_options();
        } else if let Ok(in_code) = self.options_in_code(queue, record) {
            record.deploy_options(&in_code, &defaults(queue, &self.name));
        }
    }

    /// Whether registering the process would leave the record as it is.
    fn changes_nothing(&self, queue: &Queue, stored: &SubscriberRecord) -> bool {
        let mut next = stored.clone();
        next.set_consumer_topics(&self.record.topics);
        self.store_options(queue, &mut next);
        // A new process turns a list of all partitions into none, so that the subscriber reads added ones too.
        let lists_all = stored.partitions.iter().copied().eq(0..queue.partitions());
        next == *stored && self.fits(queue, stored) && (self.is_returning || !lists_all)
    }

    /// [Inherits](Self::inherit) from the record and returns true, if registering would leave it as it is.
    fn inherit_if_unchanged(&mut self, queue: &Queue, stored: Option<&SubscriberRecord>) -> bool {
        let mut completed = self.clone();
        let is_unchanged =
            stored.is_some_and(|stored| completed.inherit(stored).is_ok() && completed.changes_nothing(queue, stored));
        if is_unchanged {
            *self = completed;
        }
        is_unchanged
    }

    fn start_of(&self, partition: i16) -> Option<Position> {
        self.partition_starts.get(&partition).copied().or(self.start)
    }
}

fn defaults(queue: &Queue, name: &str) -> SubscriptionConfig {
    default_options(queue.name.dead_letter_of().is_some(), name, &[])
}

/// Whether the process has been registered before.
pub fn is_returning(request: &TRegistration) -> bool {
    request.queue_i_d.as_ref().is_some_and(|id| !id.is_empty())
}

/// A subscriber as a registration has found it. It is changed only under its lock.
pub struct Found<'a> {
    stored: Option<SubscriberRecord>,
    lock: Option<(SubscriberLock<'a>, Turn)>,
}

impl Found<'_> {
    /// Refuses an address that the broker would never call for this subscriber.
    pub fn check_destination(&self, address: &str) -> Result<(), Refusal> {
        let checked = self.stored.as_ref().map_or(Ok(()), |stored| stored.check_destination(address));
        checked.map_err(|why| Refusal::invalid(format!("{why}; attach instead, or run set_subscriber --destinations any")))
    }

    /// Lets other commands run after [`Enrollment::enroll`]. The caller then has to [confirm](Enrollment::confirm) its registration.
    pub fn unlock(&mut self) {
        self.lock = None;
    }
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
    /// Reads the subscriber, and locks it if the process changes it. Gives `wanted` the operator's topics and partitions where it names
    /// none. The caller has to [`confirm`](Self::confirm) its registration. Cancel safe.
    pub async fn find<'a>(&'a self, queue: &'a Queue, wanted: &mut Wanted) -> Result<Found<'a>, Refusal> {
        // Messages would be held for a process that is waiting in `confirm`. A returning one has jobs to name, which cannot wait.
        if !wanted.is_returning {
            self.records.wait_for_commands(queue, &wanted.name).await?;
        }
        let stored = self.records.stored(queue, &wanted.name).await?;
        if wanted.inherit_if_unchanged(queue, stored.as_ref()) {
            return Ok(Found { stored, lock: None });
        }
        let (mut turn, stored) = self.records.take_turn(queue, &wanted.name).await?;
        if wanted.inherit_if_unchanged(queue, stored.as_ref()) {
            return Ok(Found { stored, lock: None });
        }
        turn.begin_change();
        let lock = self.records.lock(queue, &wanted.name).await?;
        let stored = self.records.stored(queue, &wanted.name).await?;
        if let Some(stored) = &stored {
            wanted.inherit(stored)?;
        }
        Ok(Found { stored, lock: Some((lock, turn)) })
    }

    /// Returns false if a command has deleted or changed the subscriber while the registration's nodes were written without the lock.
    /// A command that begins later sees those nodes.
    pub async fn confirm(&self, queue: &Queue, found: Found<'_>, wanted: &Wanted) -> Result<bool, Refusal> {
        if found.lock.is_some() {
            return Ok(true);
        }
        self.records.wait_for_commands(queue, &wanted.name).await?;
        let Some(stored) = self.records.stored(queue, &wanted.name).await? else { return Ok(false) };
        Ok(found.stored.is_none_or(|earlier| earlier.created == stored.created) && wanted.fits(queue, &stored))
    }

    /// Creates the subscriber, or adds the wanted partitions to it and stores the wanted topics and options.
    pub async fn enroll(
        &self,
        context: RequestContext,
        queue: &Queue,
        found: &Found<'_>,
        wanted: &Wanted,
    ) -> Result<Enrolled, Refusal> {
        match &found.stored {
            Some(stored) => self.join(context, queue, stored, wanted, found.lock.is_some()).await,
            None => self.create(context, queue, wanted).await,
        }
    }

    async fn create(&self, context: RequestContext, queue: &Queue, wanted: &Wanted) -> Result<Enrolled, Refusal> {
        let mut record = wanted.record.clone();
        if wanted.runs_tasks && queue.name.dead_letter_of().is_none() {
            record.options.set("give-up-after", "ttl").map_err(Refusal::failed)?;
        }
        record.options.apply(&wanted.options).map_err(Refusal::invalid)?;
        let defaults = defaults(queue, &wanted.name);
        self.records.check_options(context, queue, &defaults, &record.options).await?;
        let in_code = || wanted.options.keys().map(String::as_str);
        if wanted.runs_tasks && record.options.ordering == Ordering::Key && !in_code().any(|name| is_keyword(name, "keyless")) {
            record.options.set("keyless", "parallel").map_err(Refusal::failed)?;
        }
        record.mark_added_by_process(in_code(), &defaults);
        let default_start = self.positions.default_start(queue, &wanted.name, &record).await?;
        let start_of = |partition| wanted.start_of(partition).unwrap_or(default_start);
        let _memory = self.positions.create_subscriber(queue, &wanted.name, &record, start_of).await?;
        Ok(Enrolled { options: record.options, warnings: None })
    }

    async fn join(
        &self,
        context: RequestContext,
        queue: &Queue,
        stored: &SubscriberRecord,
        wanted: &Wanted,
        is_locked: bool,
    ) -> Result<Enrolled, Refusal> {
        let name = &wanted.name;
        if !stored.addresses.is_empty() {
            let (queue, addresses) = (&queue.name, stored.displayed_addresses().join(", "));
            let message = format!(
                "subscriber {name} of queue {queue} has fixed endpoints ({addresses}): remove them with set_subscriber --no-address"
            );
            return Err(Refusal::new(TErrorCode::EXISTS, message));
        }
        let (in_code, invalid) = match wanted.options_in_code(queue, stored) {
            Ok(options) => (options, None),
            // A change of the stored options can make a running process's options invalid, which must not stop it when it reconnects.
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
        let options = if is_locked {
            self.extend(context, queue, stored, wanted, warning.as_deref()).await?
        } else {
            stored.options.clone()
        };
        if let Some(warning) = &warning {
            tracing::warn!(queue = %queue.name, subscriber = name, "{warning}");
        }
        // Any other process may be older than the options, and its advice would undo a deployment.
        let unapplied = unapplied_options(queue.name.as_str(), name, &in_code, &options).filter(|_| wanted.is_deployment);
        let warnings: Vec<String> = [warning, passed, invalid, unapplied].into_iter().flatten().collect();
        Ok(Enrolled { options, warnings: (!warnings.is_empty()).then_some(warnings) })
    }

    /// Stores what the process adds to the subscriber, and returns the options that are in effect.
    async fn extend(
        &self,
        context: RequestContext,
        queue: &Queue,
        stored: &SubscriberRecord,
        wanted: &Wanted,
        warning: Option<&str>,
    ) -> Result<SubscriptionConfig, Refusal> {
        let name = &wanted.name;
        let mut next = stored.clone();
        wanted.store_options(queue, &mut next);
        self.records.check_options(context, queue, &stored.options, &next.options).await?;
        let mut added = queue.partitions_or_all(&wanted.record.partitions);
        added.retain(|p| !stored.reads(*p));
        // A stored subscriber is always served, even if it is not running yet.
        let _memory = (!added.is_empty()).then(|| self.positions.admit(queue, name, &added, 0)).transpose()?;
        if !added.is_empty() {
            let default_start = self.positions.default_start(queue, name, stored).await?;
            self.positions
                .initialize(queue, name, &added, |partition| wanted.start_of(partition).unwrap_or(default_start))
                .await?;
        }
        let all: BTreeSet<i16> = added.iter().chain(&stored.partitions).copied().collect();
        let extend = |record: &mut SubscriberRecord| {
            let reads_all = all.iter().copied().eq(0..queue.partitions());
            record.partitions = if reads_all { Vec::new() } else { all.iter().copied().collect() };
            record.set_consumer_topics(&wanted.record.topics);
            wanted.store_options(queue, record);
            if let Some(warning) = warning {
                record.set_warning(warning.to_owned(), shown_until().0);
            }
            Ok(())
        };
        let options = self.records.update(queue, name, extend).await?.options;
        let former = stored.options.texts();
        let changed: BTreeMap<_, _> = options.texts().into_iter().filter(|(name, text)| former.get(name) != Some(text)).collect();
        if !changed.is_empty() {
            tracing::info!(queue = %queue.name, subscriber = name, options = ?changed, "a consumer's code has changed options");
        }
        Ok(options)
    }
}
