//! Slows down the calls of a partition while they keep failing.
//!
//! Without partition ordering, an outage would make every suspect fail and retry on its own. So after a streak of failures of
//! different messages, resends are throttled until a call succeeds. Only a new message can show that the consumer works, so those are
//! merely spaced out.
//!
//! The subscriber has one such streak, and so has each task that is failing. A task is held back only by its own. Its suspects are held
//! back only while the subscriber's throttle is closed too, because jobs of other tasks may be waiting behind them.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::call::CallId;
use crate::lanes::{Class, Classes};
use crate::tasks::TopicId;

/// The length of the streak at which throttling starts.
const OUTAGE_STREAK: u32 = 32;
/// After this many unsuccessful calls in a row, messages are not tried oldest first, because the oldest ones may all be poison.
const SEARCH_AFTER: u32 = 2;
/// New messages are spaced by a millisecond for each this many unsuccessful calls in a row. So 5,000 bad messages are passed in
/// seconds, while a consumer that is down for an hour gets about ten calls a second.
const MISSES_PER_MILLISECOND: u32 = 1000;

/// What an unsuccessful call says about the other messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sign {
    /// Its own message is probably the cause.
    Isolated,
    /// They may fail too.
    Spreading,
    /// Every message fails, so one is resent per maximum backoff.
    Total,
}

#[derive(Debug, Default)]
pub struct Outages {
    subscriber: Outage,
    /// The tasks whose latest call was unsuccessful. It is empty for a consumer without tasks.
    tasks: BTreeMap<TopicId, Outage>,
}

#[derive(Debug, Default)]
struct Outage {
    /// Unsuccessful calls since the last success.
    misses: u32,
    /// Those of them that suggest an outage, not counting any during a throttle.
    streak: u32,
    throttle: Option<Throttle>,
    /// When the next new message may be sent.
    spaced_until: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Throttle {
    until: Instant,
    /// The throttled call that is in flight.
    call: Option<CallId>,
}

impl Sign {
    pub const fn of(is_total: bool, may_spread: bool) -> Self {
        if is_total {
            Self::Total
        } else if may_spread {
            Self::Spreading
        } else {
            Self::Isolated
        }
    }
}

impl Outages {
    pub fn has_failing_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }

    pub fn is_failing(&self, task: TopicId) -> bool {
        self.tasks.contains_key(&task)
    }

    pub fn failing_tasks(&self) -> impl Iterator<Item = TopicId> {
        self.tasks.keys().copied()
    }

    /// The [`open_classes`](Self::open_classes) of every task that is not failing.
    pub fn open_to_healthy_tasks(&self, now: Instant) -> Classes {
        if self.tasks.is_empty() { self.subscriber.open_classes(now) } else { Outage::default().open_classes(now) }
    }

    /// The classes of a pool that may be sent now.
    #[inline]
    pub fn open_classes(&self, pool: Option<TopicId>, now: Instant) -> Classes {
        let common = self.subscriber.open_classes(now);
        if self.tasks.is_empty() {
            return common;
        }
        match pool.map(|task| self.tasks.get(&task)) {
            Some(Some(own)) => own.open_classes(now).or(common.and(Classes::of(Class::SUSPECT))),
            Some(None) => self.open_to_healthy_tasks(now),
            // These lanes move to the pools of their tasks before they are resent.
            None => common.or(Classes::THROTTLED),
        }
    }

    /// Until when a throttle holds back the lanes of this pool and class.
    pub fn throttled_until(&self, pool: Option<TopicId>, class: Class) -> Option<Instant> {
        let until = self.of(pool)?.throttle?.until;
        match class {
            Class::FAILED => Some(until),
            Class::SUSPECT => Some(until.min(self.subscriber.throttle?.until)),
            _ => None,
        }
    }

    /// When a throttled task may next retry one of its jobs.
    pub fn next_probe(&self, task: TopicId) -> Option<Instant> {
        Some(self.tasks.get(&task)?.throttle?.until)
    }

    /// Whether any lane could be held back.
    pub fn may_hold_back(&self) -> bool {
        self.has_failing_tasks() || self.subscriber.misses > 0
    }

    /// When one of these classes of a pool may open.
    pub fn deadline(&self, pool: Option<TopicId>, classes: Classes, now: Instant) -> Option<Instant> {
        let own = pool.and_then(|task| self.tasks.get(&task));
        own.into_iter().chain([&self.subscriber]).filter_map(|outage| outage.deadline(classes, now)).min()
    }

    /// Whether the resends of this pool are chosen at random.
    pub fn is_searching(&self, pool: Option<TopicId>) -> bool {
        self.of(pool).is_some_and(|outage| outage.throttle.is_some() || outage.misses >= SEARCH_AFTER)
    }

    pub(super) fn on_call(&mut self, pool: Option<TopicId>, class: Class, call: CallId, max_spacing: Duration, now: Instant) {
        let own = pool.and_then(|task| self.tasks.get_mut(&task));
        if own.is_none() || class == Class::SUSPECT {
            self.subscriber.on_call(class, call, max_spacing, now);
        }
        if let Some(own) = own {
            own.on_call(class, call, max_spacing, now);
        }
    }

    pub(super) fn end_call(&mut self, call: CallId) {
        for throttle in self.all_mut().filter_map(|outage| outage.throttle.as_mut()) {
            throttle.call.take_if(|own| *own == call);
        }
    }

    /// Records an unsuccessful call, and what it says about its task if it has one. `delay` gives the backoff after so many failures.
    pub(super) fn on_miss(
        &mut self,
        sign: Sign,
        task: Option<(TopicId, Sign)>,
        mut delay: impl FnMut(u32) -> Duration,
        now: Instant,
    ) {
        self.subscriber.on_miss(sign, &mut delay, now);
        match task {
            Some((task, sign)) => self.tasks.entry(task).or_default().on_miss(sign, delay, now),
            None => self.tasks.clear(),
        }
    }

    /// Ends the subscriber's streak, and that of this task.
    pub fn end(&mut self, task: Option<TopicId>) {
        self.subscriber = Outage::default();
        if let Some(task) = task {
            self.tasks.remove(&task);
        }
    }

    pub(super) fn end_all(&mut self) {
        self.subscriber = Outage::default();
        if self.has_failing_tasks() {
            self.tasks.clear();
        }
    }

    pub(super) fn lift_throttles(&mut self) {
        for outage in self.all_mut() {
            outage.throttle = None;
        }
    }

    fn of(&self, pool: Option<TopicId>) -> Option<&Outage> {
        if self.tasks.is_empty() { Some(&self.subscriber) } else { self.tasks.get(&pool?) }
    }

    fn all_mut(&mut self) -> impl Iterator<Item = &mut Outage> {
        self.tasks.values_mut().chain([&mut self.subscriber])
    }
}

impl Outage {
    /// Throttled lanes are sent one call at a time.
    fn open_classes(&self, now: Instant) -> Classes {
        let mut open = Classes::of(Class::RETRY);
        if self.spaced_until.is_none_or(|until| until <= now) {
            open = open.or(Classes::CLEAN);
        }
        if self.throttle.is_none_or(|throttle| throttle.until <= now && throttle.call.is_none()) {
            open = open.or(Classes::THROTTLED);
        }
        open
    }

    fn deadline(&self, classes: Classes, now: Instant) -> Option<Instant> {
        let throttle = if classes.and(Classes::THROTTLED).is_empty() { None } else { self.throttle };
        throttle.map(|throttle| throttle.until).into_iter().chain(self.spaced_until).filter(|at| *at > now).min()
    }

    fn on_call(&mut self, class: Class, call: CallId, max_spacing: Duration, now: Instant) {
        if Classes::THROTTLED.has(class)
            && let Some(throttle) = &mut self.throttle
        {
            throttle.call = Some(call);
        } else if class.is_clean() && self.misses >= MISSES_PER_MILLISECOND {
            self.spaced_until = Some(now + Duration::from_millis((self.misses / MISSES_PER_MILLISECOND).into()).min(max_spacing));
        }
    }

    fn on_miss(&mut self, sign: Sign, delay: impl FnOnce(u32) -> Duration, now: Instant) {
        self.misses = self.misses.saturating_add(1);
        let is_throttled = self.throttle.is_some_and(|throttle| throttle.until > now);
        let failures = match sign {
            Sign::Total => Some(u32::MAX),
            // The throttle doubles once per period, so that its length follows the duration of an outage and not the traffic during it.
            Sign::Spreading if !is_throttled => {
                self.streak = self.streak.saturating_add(1);
                self.streak.checked_sub(OUTAGE_STREAK)
            }
            Sign::Spreading | Sign::Isolated => None,
        };
        if let Some(failures) = failures {
            self.throttle = Some(Throttle { until: now + delay(failures), call: None });
        }
    }
}
