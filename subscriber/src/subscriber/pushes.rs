//! Follows each push of one stream from its arrival to its result. sdk/protocol.md has the rules.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::consumer::{Consumer, Turn};
use super::frames::{Answer, Push};
use super::job::{Job, Phase};
use super::orphans::Registered;
use super::outbox::Outbox;
use super::worker::{ALL_SLOTS, Worker};
use crate::consume_error::{BatchError, ConsumeError};
use crate::message::Message;
use crate::partial::PartialResults;

/// How long a worker lets a message wait for its turn, or behind the other messages of its push.
pub(super) const SLOW: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(super) struct Pushes {
    pub(super) outbox: Arc<Outbox>,
    consumer: Arc<Consumer>,
    /// `None` for a listening subscriber.
    pub(super) worker: Option<Worker>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The pushes that the broker waits for.
    awaited: HashMap<i64, Job>,
    /// A worker's jobs that were cancelled or have moved, and the id of each that is an orphan.
    released: HashMap<i64, (Job, Option<i64>)>,
    /// The slow jobs that have succeeded since the broker's last frame. The connection may have been dead already.
    unconfirmed: HashMap<i64, Job>,
    last_job_ended: Option<Instant>,
    /// A listening subscriber is stopping: new pushes are answered busy, and the stream ends after the last result.
    is_closing: bool,
    has_lowered_slots: bool,
    /// Waits in line while the slots are lowered, so that other streams cannot starve this one.
    placeholder: Option<AbortOnDropHandle<()>>,
    /// What the placeholder has won for the next push.
    permit: Option<OwnedSemaphorePermit>,
}

impl Pushes {
    pub(super) fn of_worker(consumer: &Arc<Consumer>, worker: Worker, registered: Registered) -> Arc<Self> {
        let outbox = Arc::default();
        consumer.orphans.lock().introduce(&outbox, registered);
        Arc::new(Self { outbox, consumer: Arc::clone(consumer), worker: Some(worker), state: Mutex::default() })
    }

    pub(super) fn of_listener(consumer: &Arc<Consumer>) -> Arc<Self> {
        Arc::new(Self { outbox: Arc::default(), consumer: Arc::clone(consumer), worker: None, state: Mutex::default() })
    }

    pub(super) fn is_idle(&self) -> bool {
        self.state.lock().awaited.is_empty()
    }

    pub(super) fn close(&self) {
        self.state.lock().is_closing = true;
        self.outbox.has_output.notify_one();
    }

    /// Whether the stream is closing, and its last result is in the outbox.
    pub(super) fn is_drained(&self) -> bool {
        let state = self.state.lock();
        state.is_closing && state.awaited.is_empty()
    }

    pub(super) fn start(self: &Arc<Self>, Push { id, mut delivery, order, messages, bytes }: Push) {
        let messages = Arc::new(messages);
        let Some(first) = messages.first() else { return self.outbox.answer(id, &Answer::Consumed(0)) };
        let now = Instant::now();
        self.note_push(first.partition, &messages, now);
        delivery.stopping = Some(Arc::clone(&self.consumer.stopping));
        delivery.lease = self.worker.as_ref().map(|worker| Arc::clone(&worker.lease));
        let bytes = Arc::new(bytes);
        let abandoned = delivery.abandoned.clone();
        let job = Job {
            delivery: delivery.clone(),
            messages: Arc::clone(&messages),
            bytes: Arc::downgrade(&bytes),
            end: messages.len(),
            since: now,
            phase: Phase::New,
        };
        let mut state = self.state.lock();
        if state.is_closing {
            return self.outbox.answer(id, &Answer::declined(ConsumeError::Busy));
        } else if self.consumer.sequencer.retries_hung(first, delivery.attempt) {
            // This cannot wait for the push's task, because the hung job may be blocking the application's runtime.
            let answer = Answer::declined(self.consumer.decline_retry_of_hung(first, &delivery));
            self.remember(&job, &answer, now);
            return self.outbox.answer(id, &answer);
        } else if self.consumer.overdue.is_full() {
            let reason = "too many of its listeners are still running after their jobs were given up".to_owned();
            return self.outbox.answer(id, &Answer::declined(ConsumeError::Unavailable(reason)));
        }
        if delivery.epoch.is_some() && messages.len() > 1 && !self.consumer.takes_batches() {
            delivery.progress.partial.get_or_init(|| self.partial_results(id, now));
        }
        state.awaited.insert(id, job);
        let turn = if self.worker.is_some() { state.permit.take().map_or(Turn::Untimed, Turn::Granted) } else { Turn::Timed };
        drop(state);
        let this = Arc::clone(self);
        self.consumer.spawn(async move {
            let result = delivery.scope(this.consumer.consume(&messages, order, &abandoned, turn)).await;
            this.finish(id, result);
            drop(bytes);
        });
    }

    fn partial_results(self: &Arc<Self>, id: i64, now: Instant) -> PartialResults {
        let this = Arc::downgrade(self);
        PartialResults::new(now, move || {
            let Some(this) = this.upgrade() else { return };
            let state = this.state.lock();
            // The sweep may have come first, and reported the same messages.
            if let Some(job) = state.awaited.get(&id).filter(|job| job.phase != Phase::Slow) {
                this.report_progress(id, job);
            }
        })
    }

    /// Acknowledges the messages before the running one, and keeps the rest of those that are held.
    fn report_progress(&self, id: i64, job: &Job) {
        let progress = &job.delivery.progress;
        let finished = progress.started() - 1;
        let answer = Answer::Kept { consumed: finished - progress.reported(), kept: job.end - finished };
        self.remember(job, &answer, Instant::now());
        progress.set_reported(finished);
        // As soon as the broker has the result, it may push the next messages of the finished keys.
        self.consumer.sequencer.narrow(job.held());
        self.outbox.answer(id, &answer);
    }

    fn remember(&self, job: &Job, answer: &Answer, now: Instant) {
        if let Some(messages) = job.to_remember() {
            self.outbox.remember(messages, answer, now);
        }
    }

    fn note_push(&self, partition: i16, messages: &[Message], now: Instant) {
        let mut orphans = self.consumer.orphans.lock();
        orphans.note_push(&self.outbox, partition, now);
        for job in orphans.repeated_by(messages) {
            job.abandoned.cancel();
            self.worker.iter().for_each(|worker| worker.note_repeated(job, &self.consumer));
        }
    }

    fn finish(&self, id: i64, result: Result<(), BatchError>) {
        let now = Instant::now();
        let mut state = self.state.lock();
        if let Some(job) = state.awaited.remove(&id) {
            let answer = job.answer(result);
            state.last_job_ended = Some(now);
            self.remember(&job, &answer, now);
            self.outbox.answer(id, &answer);
            if job.phase == Phase::Slow && matches!(answer, Answer::Consumed(_)) {
                state.unconfirmed.insert(id, job);
            }
        } else if let Some((job, orphan_id)) = state.released.remove(&id) {
            match orphan_id {
                Some(id) => {
                    let mut orphans = self.consumer.orphans.lock();
                    orphans.note_job_ended(now);
                    orphans.finish(id, job.answer(result));
                }
                None => self.outbox.answer(id, &job.answer(result)),
            }
        }
    }

    /// Applies a broker's frame.
    pub(super) fn update(&self, cancelled: &[i64], moved: &[i64]) {
        let mut state = self.state.lock();
        for id in cancelled {
            if let Some(job) = state.awaited.remove(id) {
                self.abandon(&job);
                // A listening subscriber's call may finish, or one that is slower than the call timeout would never succeed.
                if let Some(worker) = &self.worker {
                    if job.delivery.progress.close() > 0 {
                        worker.note_cancelled(&job.orphan(), &self.consumer);
                    }
                    job.delivery.progress.cancelled.notify_one();
                    state.released.insert(*id, (job, None));
                }
            } else if let Some(job) = self.consumer.orphans.lock().cancel(&self.outbox, *id) {
                self.consumer.overdue.add(job.bytes.clone());
                self.worker.iter().for_each(|worker| worker.note_cancelled(job, &self.consumer));
            }
        }
        moved.iter().for_each(|id| self.release(&mut state, *id));
        state.unconfirmed.clear();
        if let Some(slots) = self.worker.as_ref().and_then(Worker::note_received) {
            self.outbox.send(|frames| frames.slots = frames.slots.or(Some(slots)));
        }
    }

    /// The stream has ended. `is_detached` says that the broker closed it without an error after a detach.
    pub(super) fn lose(&self, is_detached: bool) {
        // No job can finish while this lock is held, so each one is either in the stream's results or named below.
        let mut state = self.state.lock();
        let mut orphans = self.consumer.orphans.lock();
        if let Some(at) = state.last_job_ended {
            orphans.note_job_ended(at);
        }
        orphans.forget(&self.outbox, is_detached && state.awaited.is_empty());
        drop(orphans);
        let ids: Vec<i64> = state.unconfirmed.keys().chain(state.awaited.keys()).copied().collect();
        ids.into_iter().for_each(|id| self.release(&mut state, id));
        (state.placeholder, state.permit) = (None, None);
    }

    /// Handles a push whose result this stream's broker no longer takes.
    fn release(&self, state: &mut State, id: i64) {
        let mut orphans = self.consumer.orphans.lock();
        if let Some(job) = state.unconfirmed.remove(&id) {
            let mut orphan = job.orphan();
            orphan.name.finished = Some(Instant::now());
            let orphan_id = orphans.add(orphan);
            orphans.finish(orphan_id, job.answer(Ok(())));
        } else if let Some(mut job) = state.awaited.remove(&id) {
            if self.worker.is_some() && self.drop_unstarted(&mut job) {
                let orphan_id = orphans.add(job.orphan());
                state.released.insert(id, (job, Some(orphan_id)));
            } else {
                self.abandon(&job);
            }
        } else {
            orphans.name_again(&self.outbox, id);
        }
    }

    fn abandon(&self, job: &Job) {
        job.delivery.abandoned.cancel();
        self.consumer.overdue.add(job.bytes.clone());
    }

    /// Returns whether any message has started.
    fn drop_unstarted(&self, job: &mut Job) -> bool {
        let started = job.delivery.progress.close();
        if started > 0 && !self.consumer.takes_batches() {
            job.end = started;
            self.consumer.sequencer.narrow(job.held());
        }
        started > 0
    }

    /// Gives back the messages that have waited too long. Returns whether any push needs another sweep.
    pub(super) fn sweep(self: &Arc<Self>) -> bool {
        let (mut state, now, mut unstarted) = (self.state.lock(), Instant::now(), Vec::new());
        for (id, job) in state.awaited.iter_mut().filter(|(_, job)| job.phase != Phase::Slow) {
            if !job.delivery.progress.has_begun() {
                job.phase = Phase::Waiting;
            } else if job.phase == Phase::Waiting {
                (job.phase, job.since) = (Phase::New, now);
            }
            if now - job.since < SLOW {
                continue;
            }
            job.phase = Phase::Slow;
            let has_several = job.held().len() > 1;
            if !self.drop_unstarted(job) {
                unstarted.push(*id);
            } else if has_several && !self.consumer.takes_batches() {
                self.report_progress(*id, job);
            }
        }
        if !unstarted.is_empty() {
            self.give_back(&mut state, &unstarted);
        }
        state.awaited.values().any(|job| job.phase != Phase::Slow)
    }

    fn give_back(self: &Arc<Self>, state: &mut State, ids: &[i64]) {
        ids.iter().filter_map(|id| state.awaited.remove(id)).for_each(|job| job.delivery.abandoned.cancel());
        // With a permit at hand, the next push will start at once.
        let lowers = state.permit.is_none();
        self.outbox.send(|frames| {
            ids.iter().for_each(|id| frames.add(*id, &Answer::GIVEN_BACK));
            if lowers {
                frames.slots = Some(state.awaited.values().filter(|job| job.delivery.progress.has_begun()).count());
            }
        });
        if lowers && !std::mem::replace(&mut state.has_lowered_slots, true) {
            state.placeholder = Some(AbortOnDropHandle::new(self.consumer.spawn(Arc::clone(self).hold_place())));
        }
    }

    /// Raises the slots when a push could start. This runs on the application's runtime, which may itself be what is busy.
    async fn hold_place(self: Arc<Self>) {
        let permit = match &self.consumer.share {
            Some(share) => share.acquire_in_turn().await,
            None => None,
        };
        {
            let mut state = self.state.lock();
            (state.has_lowered_slots, state.permit) = (false, permit.filter(|_| state.placeholder.is_some()));
            self.outbox.send(|frames| frames.slots = Some(ALL_SLOTS));
        }
        sleep(SLOW).await;
        self.state.lock().permit = None;
    }
}
