//! The state that a subscription's workers, endpoints and senders share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use hqueue_metadata::SubscriptionConfig;
use hqueue_protocol::dial::DialOptions;
use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::budget::{CacheAccount, DeliveryBudget};
use super::call_log::{Calls, What};
use super::checkpoint::CheckpointUpdater;
use super::delivery::Capacity;
use super::endpoint::Endpoint;
use super::error_log::ErrorLog;
use super::letter::SharedDeadLetterBox;
use super::outcome::Outcome;
use super::rate::Bucket;
use super::routes::Routes;
use super::unread::Unread;
use super::window::Window;
use super::worker::SubscriptionWorker;
use crate::cluster::Ownership;
use crate::partition::TopicFilter;
use crate::tasks::TaskScope;
use crate::time::Moment;

/// A dead-letter queue writes one letter at a time, so more would only hold memory.
const CONCURRENT_DEAD_LETTERS: usize = 2;

#[derive(Debug)]
pub struct SubscriptionShared {
    pub queue: String,
    pub name: String,
    pub options: SubscriptionConfig,
    pub counters: Arc<SubscriptionCounters>,
    pub calls: Calls,
    pub(super) checkpoints: Arc<CheckpointUpdater>,
    pub(super) scope: TaskScope,
    pub(super) routes: Mutex<Routes>,
    pub(super) ownership: Arc<Ownership>,
    pub(super) paused: AtomicBool,
    pub(super) letters: SharedDeadLetterBox,
    pub(super) dead_letter_writes: Semaphore,
    pub(super) window: Arc<Window>,
    pub(super) budget: Arc<DeliveryBudget>,
    pub(super) cache: CacheAccount,
    /// TLS and the allow-list, for every connection to an endpoint.
    pub(super) dial: DialOptions,
    filter: Mutex<TopicFilter>,
    queue_disabled: Arc<AtomicBool>,
    unread: Arc<Unread>,
    /// Dead letters since the last successful call.
    dead_in_a_row: AtomicU32,
    /// Messages and bytes.
    rates: Mutex<(Bucket, Bucket)>,
    errors: Mutex<(Option<LastError>, ErrorLog)>,
}

#[derive(Clone, Debug)]
pub struct LastError {
    pub text: String,
    pub at: Moment,
}

/// Totals since the broker started.
#[derive(Debug, Default)]
pub struct SubscriptionCounters {
    pub delivered: AtomicU64,
    /// Calls that failed.
    pub failed: AtomicU64,
    /// Calls that consumed something.
    pub consumed: AtomicU64,
    /// Calls answered with -2.
    pub busy: AtomicU64,
    /// The duration of all calls that got a reply.
    pub call_micros: AtomicU64,
    /// A moving average of those durations, or 0 before the first reply.
    pub recent_call_micros: AtomicU64,
    pub expired: AtomicU64,
    pub damaged: AtomicU64,
    pub dead_lettered: AtomicU64,
}

impl SubscriptionCounters {
    pub(super) fn record_call(&self, outcome: &Outcome, took: Duration) {
        let calls = match outcome {
            Outcome::Consumed(_) => &self.consumed,
            Outcome::Busy => &self.busy,
            Outcome::Failed(_) | Outcome::Refused | Outcome::NoAnswer { .. } => &self.failed,
        };
        calls.fetch_add(1, Ordering::Relaxed);
        if !matches!(outcome, Outcome::NoAnswer { .. }) {
            let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
            self.call_micros.fetch_add(micros, Ordering::Relaxed);
            // Concurrent calls can overwrite each other's sample, which does not bias the average.
            let recent = self.recent_call_micros.load(Ordering::Relaxed);
            self.recent_call_micros.store(if recent == 0 { micros } else { recent - recent / 8 + micros / 8 }, Ordering::Relaxed);
        }
    }
}

impl SubscriptionShared {
    #[expect(clippy::too_many_arguments, reason = "called in one place, which has all of these")]
    pub fn new(
        queue: String,
        name: String,
        options: SubscriptionConfig,
        filter: TopicFilter,
        checkpoints: Arc<CheckpointUpdater>,
        scope: TaskScope,
        queue_disabled: Arc<AtomicBool>,
        ownership: Arc<Ownership>,
        letters: SharedDeadLetterBox,
        unread: Arc<Unread>,
        calls: Calls,
        budget: Arc<DeliveryBudget>,
        dial: DialOptions,
    ) -> Self {
        let now = Instant::now();
        Self {
            window: Window::new(options.window_messages, options.window_bytes as usize),
            rates: Mutex::new((Bucket::new(options.rate_messages, now), Bucket::new(options.rate_bytes, now))),
            cache: CacheAccount::new(Arc::clone(&budget)),
            dead_letter_writes: Semaphore::new(CONCURRENT_DEAD_LETTERS),
            filter: Mutex::new(filter),
            paused: false.into(),
            dead_in_a_row: 0.into(),
            counters: Arc::default(),
            routes: Mutex::default(),
            errors: Mutex::default(),
            queue,
            name,
            options,
            checkpoints,
            scope,
            queue_disabled,
            ownership,
            letters,
            unread,
            calls,
            budget,
            dial,
        }
    }

    /// Keeps the counters, history and errors of the subscription that this one replaces.
    pub(super) fn following(mut self, former: &Self) -> Self {
        self.counters = Arc::clone(&former.counters);
        self.calls = former.calls.clone();
        self.dead_in_a_row = former.dead_in_a_row.load(Ordering::Acquire).into();
        self.errors = Mutex::new(std::mem::take(&mut former.errors.lock()));
        self
    }

    pub fn filter(&self) -> TopicFilter {
        self.filter.lock().clone()
    }

    /// Returns false if the topics are unchanged.
    pub(super) fn set_topics(&self, topics: &[Vec<u8>]) -> bool {
        let mut filter = self.filter.lock();
        let next = filter.with_topics(topics.to_vec());
        if *filter == next {
            return false;
        }
        self.calls.note(None, What::Topics { before: Arc::clone(filter.topics()) });
        *filter = next;
        true
    }

    #[must_use]
    pub fn is_disabled(&self) -> bool {
        self.queue_disabled.load(Ordering::Acquire)
    }

    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.paused.load(Ordering::Acquire)
    }

    /// No call may start for this partition.
    pub(super) fn is_suspended(&self, partition: i16) -> bool {
        self.is_disabled() || self.is_paused() || self.scope.stop.is_cancelled() || self.ownership.held(partition).is_none()
    }

    pub(super) fn why_no_calls(&self, partition: i16) -> Option<String> {
        let Self { queue, name, .. } = self;
        if self.is_disabled() {
            Some(format!("queue {queue} is disabled"))
        } else if self.is_paused() {
            Some(format!("subscriber {name} of queue {queue} is paused"))
        } else if self.is_suspended(partition) {
            Some(format!("partition {partition} of queue {queue} is not owned by this broker"))
        } else {
            self.routes.lock().of(partition).is_none().then(|| "the subscription has no endpoint".to_owned())
        }
    }

    /// Adds a worker to the ready queue of its endpoint, which the caller then has to dispatch.
    pub(super) fn enqueue(&self, worker: &Arc<SubscriptionWorker>) -> Option<Arc<Endpoint>> {
        // Under the lock, so that the endpoint cannot be removed in between.
        let routes = self.routes.lock();
        let endpoint = routes.of(worker.partition()).filter(|_| !self.is_suspended(worker.partition()))?;
        endpoint.pool().push(Arc::clone(worker));
        Some(Arc::clone(endpoint))
    }

    /// The address that serves a partition, and whether it is down.
    #[must_use]
    pub fn endpoint_of(&self, partition: i16) -> Option<(Arc<str>, bool)> {
        self.routes.lock().of(partition).map(|endpoint| (Arc::clone(&endpoint.address), endpoint.pool().health.is_down()))
    }

    #[must_use]
    pub fn is_window_full(&self, partition: i16) -> bool {
        self.window.is_full() || self.routes.lock().of(partition).is_some_and(|endpoint| endpoint.window.is_full())
    }

    /// Limits an endpoint's preferred batch size by the options. A batch holds at most one second of a rate limit.
    pub(super) fn capacity(&self, messages: u32, connections: u32) -> Capacity {
        let within = |limit: u32, rate: u32| if rate == 0 { limit } else { limit.min(rate) };
        let messages = within(messages.min(self.options.batch_messages), self.options.rate_messages);
        Capacity { messages, bytes: within(self.options.batch_bytes, self.options.rate_bytes) as usize, connections }
    }

    /// Charges a batch to the rate limits, and returns how long to wait before sending it.
    pub(super) fn pace(&self, messages: u32, bytes: usize) -> Duration {
        if self.options.rate_messages == 0 && self.options.rate_bytes == 0 {
            return Duration::ZERO;
        }
        let (mut rates, now) = (self.rates.lock(), Instant::now());
        rates.0.take(messages.into(), now).max(rates.1.take(bytes as u64, now))
    }

    /// Tells retention that a checkpoint at `id` is stored.
    pub(super) fn stored(&self, partition: i16, id: MessageId) {
        self.unread.stored(partition, &self.name, id.successor());
    }

    /// Tells retention that the messages after `id` are about to be needed again.
    pub(super) fn lowers(&self, partition: i16, id: MessageId) {
        self.unread.lowers(partition, &self.name, id.successor());
    }

    /// The guard against dead-lettering an outage: allows `--max-dead-in-a-row` letters between two successful calls.
    pub(super) fn admit_dead_letter(&self) -> bool {
        let most = self.options.max_dead_in_a_row;
        let before = self.dead_in_a_row.fetch_update(Ordering::AcqRel, Ordering::Acquire, |n| (n < most).then_some(n + 1));
        if before.is_ok_and(|before| before + 1 == most) {
            let reason = self.last_error().map(|error| error.text).unwrap_or_default();
            tracing::warn!(
                queue = self.queue,
                subscriber = self.name,
                dead_letters = most,
                "failing: so many dead letters in a row that dead-lettering is suspended until a message is consumed; last error: {reason}"
            );
        }
        before.is_ok()
    }

    /// The guard has tripped.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.dead_in_a_row.load(Ordering::Acquire) >= self.options.max_dead_in_a_row
    }

    /// Returns whether the guard had tripped.
    pub(super) fn reset_guard(&self) -> bool {
        self.dead_in_a_row.swap(0, Ordering::AcqRel) >= self.options.max_dead_in_a_row
    }

    pub(super) fn succeeded(&self, messages: u32) {
        self.counters.delivered.fetch_add(messages.into(), Ordering::Relaxed);
        if self.reset_guard() {
            tracing::info!(queue = self.queue, subscriber = self.name, "subscription recovered: a message was consumed");
        }
    }

    pub(super) fn count_missing(&self, partition: i16, after: MessageId, expired: u64, damaged: u64) {
        let (queue, subscriber) = (&self.queue, &self.name);
        if expired > 0 {
            self.counters.expired.fetch_add(expired, Ordering::Relaxed);
            tracing::warn!(queue, subscriber, partition, "{expired} messages expired unread, starting after {after}");
        }
        if damaged > 0 {
            self.counters.damaged.fetch_add(damaged, Ordering::Relaxed);
            tracing::error!(queue, subscriber, partition, "{damaged} messages are damaged and are not delivered");
        }
    }

    pub fn last_error(&self) -> Option<LastError> {
        self.errors.lock().0.clone()
    }

    /// Keeps the error for `status`, and logs it at a limited rate.
    pub fn note_error(&self, text: &str) {
        let (last, log) = &mut *self.errors.lock();
        if let Some(held_back) = log.pass(Instant::now().into_std(), last.as_ref().is_none_or(|last| last.text != text)) {
            tracing::warn!(queue = self.queue, subscriber = self.name, held_back, "call failed: {text}");
        }
        *last = Some(LastError { text: text.to_owned(), at: Moment::now() });
    }
}
