//! One stream to a consumer. It carries many pushes at a time, and matches each result with its push.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use hqueue_delivery::{Finished, TaskList, Topic};
use hqueue_protocol::client::{Deadline, FrameReader, FrameStream, FrameWriter};
use hqueue_protocol::generated::{TFinishedJobs, TRunningJob};
use hqueue_protocol::id::MessageId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use super::frames::{Announcement, BrokerFrame, NamedJob, Push, PushResult, SkippedJob, read_consumer_frame};
use super::results::Results;
use super::turnover::Turnover;
use super::worker::Worker;
use crate::memory::Reservation;
use crate::refusal::Refusal;
use crate::subscription::flow::{Ramp, Slots};
use crate::time::aligned;

/// The periodic timers of all streams are [`aligned`] to this. Together they wake the broker ten times a second, and each
/// wakeup has only a part of the streams to serve.
pub const STREAM_TIMER_STEP: Duration = Duration::from_millis(100);
const MAX_CONSUMER_FRAME_BYTES: usize = 1 << 20;
/// A frame takes no further push once it is this large.
const FULL_FRAME_BYTES: usize = 256 << 10;
/// The most skipped jobs that wait for a frame, at about 1 KiB each. A worker that reads this slowly misses the others.
const MAX_SKIPPED: usize = 512;
/// Only this many of them keep their stack traces, which are four times as large and mostly alike.
const MAX_SKIPPED_TRACES: usize = 16;
const MISSED_HEARTBEATS: u32 = 10;
/// How long a blocked write may hold memory that is needed: if the consumer is silent too, and at most.
const SILENT_STALL: Duration = Duration::from_secs(2);
const MAX_STALL: Duration = Duration::from_secs(15);
/// How long the consumer has to read the last frame and close its end.
const LINGER: Duration = Duration::from_secs(1);

/// A push that ended without a result.
#[derive(Debug)]
pub struct Lost {
    pub reason: String,
    pub was_sent: bool,
    pub ending: Ending,
}

/// What the end of a stream says about its consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// Its connection was closed, as when its process dies.
    Closed,
    /// It had asked to leave.
    Left,
    /// The broker ended the stream, and the consumer may be alive. It was last heard from at this time.
    OutOfReach { since: Instant },
}

#[derive(Debug, Default)]
pub struct Link {
    /// Set if the consumer is a worker.
    worker: Option<Worker>,
    /// The most pushes that the worker takes at the moment.
    slots: AtomicU32,
    /// The named jobs that have been taken and are still running.
    adopted: AtomicU32,
    /// Those of them that keep all pushes from the worker.
    exclusive: AtomicU32,
    state: Mutex<State>,
    has_news: Notify,
    has_new_slots: Notify,
    has_output: Notify,
    detached: Notify,
    closed: Notify,
}

/// Everything here is bounded by the number of calls in flight, or by `MAX_SKIPPED`.
#[derive(Debug, Default)]
struct State {
    last_id: i64,
    /// The pushes up to this one are in frames, and can no longer be withdrawn.
    last_framed: i64,
    /// The frames up to this push are written completely.
    last_sent: i64,
    last_heard: Option<Instant>,
    queued: VecDeque<(i64, Push)>,
    results: Results,
    /// The id of the latest health check.
    last_check: i64,
    turnover: Turnover,
    /// Set once the worker has raised its slots.
    ramp: Option<Ramp>,
    moved: Vec<i64>,
    released_at: Option<Instant>,
    cancelled: Vec<i64>,
    skipped: Vec<SkippedJob>,
    owners: Option<Vec<String>>,
    connections: Option<i32>,
    /// What the last frame says, if the broker ends the stream.
    farewell: Option<Option<Refusal>>,
    is_leaving: bool,
    /// Why the stream has ended.
    end: Option<(String, Ending)>,
}

impl Link {
    /// The jobs that the worker names are charged to `memory`.
    pub fn for_worker(worker: Worker, running: Vec<TRunningJob>, finished: Vec<TFinishedJobs>, memory: Reservation) -> Self {
        let link = Self { worker: Some(worker), slots: u32::MAX.into(), ..Self::default() };
        link.state.lock().results = Results::charged_to(memory);
        link.state.lock().last_heard = Some(Instant::now());
        link.state.lock().turnover.note();
        for job in running {
            link.apply(Announcement::Running(NamedJob::from_wire(job)));
        }
        for jobs in finished {
            link.apply(Announcement::Finished(jobs));
        }
        link
    }

    /// Stands in for the stream of a worker that had this job, and has had since this time to report it.
    pub fn absent(worker: u64, job: NamedJob, since: Instant) -> Self {
        let link = Self { worker: Some(Worker::absent(worker)), ..Self::default() };
        link.apply(Announcement::Running(job));
        link.state.lock().end = Some(("the worker has not come back".to_owned(), Ending::OutOfReach { since }));
        link
    }

    /// Whether it was made by [`absent`](Self::absent).
    pub fn is_stand_in(&self) -> bool {
        self.worker.is_some() && self.state.lock().last_heard.is_none()
    }

    pub const fn worker(&self) -> Option<&Worker> {
        self.worker.as_ref()
    }

    /// The consumer has sent its latest heartbeat, so it has probably named its jobs.
    pub fn is_responsive(&self) -> bool {
        self.state.lock().last_heard.is_some_and(|at| at.elapsed() < SILENT_STALL)
    }

    /// Waits until the worker names a job, ends a named one, or begins or ends a silence.
    pub async fn news(&self) {
        self.has_news.notified().await;
    }

    /// Waits until the worker states its slots, or a [`Ramp`] allows more of them.
    pub async fn slots_changed(&self) {
        let slots = self.slots.load(Relaxed).min(self.stated().unwrap_or(0));
        let step = self.state.lock().ramp.and_then(|ramp| ramp.next_step(slots, Instant::now()));
        match step {
            Some(step) => _ = timeout_at(step, self.has_new_slots.notified()).await,
            None => self.has_new_slots.notified().await,
        }
    }

    /// The jobs that the worker has named, and that nobody has taken.
    pub fn named(&self) -> Vec<NamedJob> {
        let mut state = self.state.lock();
        state.results.expire();
        state.results.named().all().cloned().collect()
    }

    /// Whether this job is among them.
    pub fn is_named(&self, id: i64) -> bool {
        self.state.lock().results.named().contains(id)
    }

    /// Those that consist of the first of these messages, or the first few.
    pub fn named_prefixes(&self, partition: i16, ids: &[MessageId]) -> Vec<NamedJob> {
        let Some(first) = ids.first() else { return Vec::new() };
        let state = self.state.lock();
        state.results.named().starting_at(partition, *first).filter(|job| ids.starts_with(&job.ids)).cloned().collect()
    }

    /// Notes that the partition of a named job cannot decide about it yet.
    pub fn postpone(&self, id: i64) {
        self.state.lock().results.postpone(id);
    }

    /// Notes that something is in the way of a named job's adoption, and returns for how long that has been so.
    pub fn note_blocked(&self, id: i64) -> Duration {
        self.state.lock().results.note_blocked(id).map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Ends the wait for [`news`](Self::news), because a partition can now decide about its named jobs.
    pub fn review_named(&self) {
        self.has_news.notify_one();
    }

    /// The results that the worker has brought from its earlier streams.
    pub fn finished(&self, partition: i16) -> Vec<Arc<Finished>> {
        self.state.lock().results.reported().of(partition)
    }

    /// The partitions of those results, each with the time of the latest report.
    pub fn reported_partitions(&self) -> BTreeMap<i16, Instant> {
        self.state.lock().results.reported().partitions()
    }

    /// Whether it has named jobs or results.
    pub fn has_reports(&self) -> bool {
        let mut state = self.state.lock();
        state.results.expire();
        state.results.named().count() > 0 || !state.results.reported().partitions().is_empty()
    }

    /// Whether the consumer has asked to leave.
    pub fn is_leaving(&self) -> bool {
        self.state.lock().is_leaving
    }

    /// Whether the worker has asked to leave, and has answered every job that it has named.
    pub fn is_drained(&self) -> bool {
        self.is_leaving() && self.named().iter().all(|job| job.ended_at.is_some())
    }

    /// When a job was last [released](PushHandle::release).
    pub fn released_at(&self) -> Option<Instant> {
        self.state.lock().released_at
    }

    /// Whether anyone is waiting for a result.
    pub fn has_pushes(&self) -> bool {
        self.state.lock().results.is_awaited()
    }

    pub fn take_named(self: &Arc<Self>, id: i64) -> Option<PushHandle> {
        let is_taken = self.state.lock().results.take_named(id);
        self.adopted.fetch_add(is_taken.into(), Relaxed);
        is_taken.then(|| PushHandle::new(self, id))
    }

    /// Like [`take_named`](Self::take_named), and the worker has no free slot until the handle is dropped.
    pub fn take_named_exclusively(self: &Arc<Self>, id: i64) -> Option<PushHandle> {
        let mut handle = self.take_named(id)?;
        handle.is_exclusive = true;
        self.exclusive.fetch_add(1, Relaxed);
        Some(handle)
    }

    /// The tasks of its worker, unless the consumer takes every topic.
    pub fn tasks(&self) -> Option<&Arc<TaskList>> {
        self.worker.as_ref()?.tasks.as_ref()
    }

    pub fn task_names(&self) -> &[Arc<Topic>] {
        self.worker.as_ref().map_or(&[], |worker| &worker.task_names)
    }

    /// How many of a worker's slots are in use and, if all are, for how long it has finished nothing.
    pub fn occupancy(&self, slots: u32) -> (u32, Option<Duration>) {
        let state = self.state.lock();
        let own = u32::try_from(state.results.awaited_beside(state.last_check)).unwrap_or(u32::MAX);
        // A worker lowers its slots while it has no free one. That covers cancelled jobs that hang, and those of other streams.
        let is_full = own >= slots || self.slots.load(Relaxed) < slots;
        if is_full { (slots, Some(state.turnover.elapsed())) } else { (own, None) }
    }

    /// Whether this broker waits for the result of a job.
    pub fn has_jobs(&self) -> bool {
        let state = self.state.lock();
        state.results.awaited_beside(state.last_check) > 0
    }

    /// Whether a job was cancelled, and the worker has finished none since.
    pub fn has_cancelled_job(&self) -> bool {
        self.state.lock().turnover.has_cancelled
    }

    /// Takes that over from another broker, so that it outlasts a rolling restart.
    pub fn note_cancelled_elsewhere(&self) {
        self.state.lock().turnover.has_cancelled = true;
    }

    pub fn push(self: &Arc<Self>, push: Push) -> PushHandle {
        let mut state = self.state.lock();
        state.last_id += 1;
        let id = state.last_id;
        if push.bodies.is_none() {
            state.last_check = id;
        } else if self.worker.is_some() {
            state.turnover.on_push();
        }
        if state.end.is_none() {
            state.queued.push_back((id, push));
            state.results.expect(id);
        }
        drop(state);
        self.has_output.notify_one();
        PushHandle::new(self, id)
    }

    pub fn announce_connections(&self, connections: i32) {
        self.state.lock().connections = Some(connections);
        self.has_output.notify_one();
    }

    pub fn announce_skipped(&self, mut job: SkippedJob) {
        let mut state = self.state.lock();
        if state.skipped.len() >= MAX_SKIPPED_TRACES {
            job.trace = None;
        }
        if state.skipped.len() < MAX_SKIPPED {
            state.skipped.push(job);
            self.has_output.notify_one();
        }
    }

    pub fn announce_owners(&self, owners: Vec<String>) {
        self.state.lock().owners = Some(owners);
        self.has_output.notify_one();
    }

    /// Ends the stream after a last frame with this error. Pushes in flight are lost.
    pub fn close(&self, error: Option<Refusal>) {
        let reason = error.as_ref().map_or_else(|| "the consumer has left".to_owned(), ToString::to_string);
        let mut state = self.state.lock();
        state.farewell.get_or_insert(error);
        if self.worker.is_some() {
            // The frame that is being written may have arrived already, so the worker has to be asked about its jobs.
            state.last_sent = state.last_framed;
        }
        drop(state);
        self.end(reason, false);
    }

    /// Ends a stream on which the consumer no longer answers.
    pub fn abandon(&self) {
        self.state.lock().farewell.get_or_insert(None);
        self.end("the consumer does not answer health checks".to_owned(), false);
    }

    pub fn is_closed(&self) -> bool {
        self.state.lock().end.is_some()
    }

    /// Waits until the consumer asks to leave.
    pub async fn detached(&self) {
        self.detached.notified().await;
    }

    /// Drives the stream until it ends, and returns why. `on_end` is called before the socket is shut down.
    pub async fn run(&self, stream: FrameStream, heartbeat: Option<Duration>, on_end: impl FnOnce()) -> String {
        let (mut reader, mut writer) = stream.split();
        let mut reading = pin!(self.read(&mut reader, heartbeat));
        let mut writing = pin!(self.write(&mut writer, heartbeat.unwrap_or(Duration::MAX)));
        let failure = tokio::select! {
            biased;
            () = self.closed.notified() => None,
            error = &mut reading => Some(error),
            written = &mut writing => Some(written.err().unwrap_or_else(|| io::ErrorKind::ConnectionAborted.into())),
        };
        let is_closed = failure.as_ref().is_some_and(|error| error.kind() != io::ErrorKind::TimedOut);
        let reason = self.end(failure.as_ref().map(ToString::to_string).unwrap_or_default(), is_closed);
        on_end();
        if failure.is_none() {
            let _ = timeout(LINGER, async { tokio::join!(writing, reading) }).await;
        }
        reason
    }

    /// Returns the first reason that was given. `is_closed`: the consumer's side has closed the connection.
    fn end(&self, reason: String, is_closed: bool) -> String {
        let mut state = self.state.lock();
        let ending = match state.last_heard {
            Some(since) if !is_closed => Ending::OutOfReach { since },
            _ if state.is_leaving => Ending::Left,
            _ => Ending::Closed,
        };
        state.queued.clear();
        state.results.wake_all();
        self.closed.notify_one();
        self.has_output.notify_one();
        state.end.get_or_insert((reason, ending)).0.clone()
    }

    async fn read(&self, reader: &mut FrameReader, heartbeat: Option<Duration>) -> io::Error {
        let mut deadline = Deadline::default();
        loop {
            let next = if let Some((worker, heartbeat)) = self.worker.as_ref().zip(heartbeat) {
                let next = reader.read(MAX_CONSUMER_FRAME_BYTES, Duration::MAX);
                worker.listen(next, heartbeat, &mut deadline, &self.has_news).await
            } else {
                let silence = heartbeat.map_or(Duration::MAX, |interval| interval * MISSED_HEARTBEATS);
                reader.read(MAX_CONSUMER_FRAME_BYTES, silence).await
            };
            let frame = match next {
                Ok(Some(frame)) => frame,
                Ok(None) => return io::Error::other("the consumer closed the connection"),
                Err(error) => return error,
            };
            self.state.lock().last_heard = Some(Instant::now());
            if let Err(error) = read_consumer_frame(&frame, |notice| self.apply(notice)) {
                return io::Error::other(format!("the consumer sent an invalid frame: {error}"));
            }
        }
    }

    fn apply(&self, notice: Announcement) {
        let is_worker = self.worker.is_some();
        match notice {
            Announcement::Result(mut result) => {
                let mut state = self.state.lock();
                if is_worker {
                    state.turnover.on_result(&result);
                } else {
                    result.kept = None;
                }
                state.results.deliver(result);
            }
            Announcement::Detach => {
                self.state.lock().is_leaving = true;
                self.detached.notify_one();
            }
            Announcement::Running(job) if is_worker && job.is_valid() => {
                let worker = self.worker().map_or(0, |worker| worker.id);
                self.state.lock().results.name(NamedJob { worker, ..job });
                self.state.lock().turnover.note();
                self.has_news.notify_one();
            }
            Announcement::Finished(jobs) if is_worker => {
                self.state.lock().results.report(&jobs, self.worker());
                self.has_news.notify_one();
            }
            Announcement::Running(_) | Announcement::Finished(_) => {}
            Announcement::Slots(slots) => {
                let mut state = self.state.lock();
                let former = self.slots.swap(slots, Relaxed);
                state.turnover.on_slots(former, slots);
                if slots > former {
                    state.ramp = Some(Ramp::new(former, Instant::now()));
                }
                self.has_new_slots.notify_one();
            }
        }
    }

    async fn write(&self, writer: &mut FrameWriter, heartbeat: Duration) -> io::Result<()> {
        let mut deadline = Deadline::default();
        let mut is_due = false;
        loop {
            let wait = if is_due { aligned(heartbeat, STREAM_TIMER_STEP) } else { heartbeat };
            is_due = deadline.within(wait, self.has_output.notified()).await.is_none();
            let (frame, is_last) = self.next_frame();
            if is_due || is_last || !frame.is_heartbeat() {
                writer.write(frame.encode(), |stalled| self.should_give_up(&frame, stalled)).await?;
                if let Some((id, _)) = frame.pushes.last() {
                    self.state.lock().last_sent = *id;
                }
            }
            if is_last {
                return writer.shutdown().await;
            }
        }
    }

    /// A frame cannot be withdrawn in part, so only closing the stream frees its memory. On a slow network a write blocks for seconds
    /// too, but there the heartbeats continue.
    fn should_give_up(&self, frame: &BrokerFrame, stalled: Duration) -> bool {
        let state = self.state.lock();
        let is_silent = state.last_heard.is_none_or(|at| at.elapsed() >= SILENT_STALL);
        let is_unwanted = |(id, push): &(i64, Push)| {
            state.cancelled.contains(id) || push.bodies.as_ref().is_some_and(|bodies| bodies.memory.is_contended())
        };
        stalled >= if is_silent { SILENT_STALL } else { MAX_STALL } && frame.pushes.iter().any(is_unwanted)
    }

    fn next_frame(&self) -> (BrokerFrame, bool) {
        let mut state = self.state.lock();
        let mut frame = BrokerFrame::default();
        let mut bytes = 0;
        while bytes < FULL_FRAME_BYTES
            && let Some((id, push)) = state.queued.pop_front()
        {
            bytes += push.slices().iter().map(|slice| slice.bytes.len()).sum::<usize>();
            state.last_framed = id;
            if let Some(bodies) = push.bodies.as_ref() {
                bodies.is_framed.store(true, Relaxed);
            }
            frame.pushes.push((id, push));
        }
        if !state.queued.is_empty() {
            self.has_output.notify_one();
        }
        frame.cancelled = std::mem::take(&mut state.cancelled);
        frame.skipped = std::mem::take(&mut state.skipped);
        frame.owners = state.owners.take();
        frame.moved = std::mem::take(&mut state.moved);
        frame.connections = state.connections.take();
        frame.error = state.farewell.clone().flatten();
        (frame, state.farewell.is_some())
    }
}

impl Slots for Link {
    fn stated(&self) -> Option<u32> {
        self.worker.as_ref()?.slots
    }

    fn available(&self, limit: u32) -> u32 {
        if self.is_silent() || self.exclusive.load(Relaxed) > 0 {
            return 0;
        }
        let available = limit.saturating_sub(self.adopted.load(Relaxed)).min(self.slots.load(Relaxed));
        if available <= Ramp::FIRST_STEP {
            return available;
        }
        self.state.lock().ramp.map_or(available, |ramp| ramp.limit(Instant::now()).min(available))
    }

    fn is_silent(&self) -> bool {
        self.worker.as_ref().is_some_and(Worker::is_silent)
    }
}

/// Dropping it before the last result withdraws the push, or tells the consumer that it is cancelled.
#[derive(Debug)]
pub struct PushHandle {
    link: Arc<Link>,
    id: i64,
    is_open: bool,
    is_cancelled: bool,
    is_exclusive: bool,
    /// It is the health check that follows a cancellation.
    is_receipt: bool,
}

impl PushHandle {
    fn new(link: &Arc<Link>, id: i64) -> Self {
        Self { link: Arc::clone(link), id, is_open: true, is_cancelled: false, is_exclusive: false, is_receipt: false }
    }

    pub fn link(&self) -> &Link {
        &self.link
    }

    pub fn is_sent(&self) -> bool {
        self.id <= self.link.state.lock().last_sent
    }

    /// Waits for the next result. This is cancel safe.
    pub async fn result(&mut self) -> Result<PushResult, Lost> {
        self.result_beyond_progress(None).await
    }

    /// The same, but progress within a push of this many messages only adds up, and is part of the next result that is read.
    pub(super) async fn result_beyond_progress(&mut self, messages: Option<u32>) -> Result<PushResult, Lost> {
        poll_fn(|context| {
            let mut state = self.link.state.lock();
            let Poll::Ready(result) = state.results.poll(self.id, messages, context.waker()) else {
                let lost = |(reason, ending)| Poll::Ready(Err(Lost { reason, ending, was_sent: self.id <= state.last_sent }));
                return state.end.clone().map_or(Poll::Pending, lost);
            };
            if result.is_last() {
                state.results.forget(self.id);
                self.is_open = false;
            }
            Poll::Ready(Ok(result))
        })
        .await
    }

    /// Tells the worker to continue, and to name the job to the partition's next owner.
    pub fn release(mut self) {
        self.link.state.lock().released_at = Some(Instant::now());
        self.close(|state| &mut state.moved);
    }

    /// Cancels the push, and returns a health check that the consumer reads after that. A cancellation itself needs no answer, so the
    /// answer to the check is what shows that it has arrived.
    pub(super) fn recall(&mut self, queue: Arc<str>) -> Self {
        self.announce_cancellation();
        let check = Push {
            queue,
            ordering: "none",
            partition: 0,
            attempt: 1,
            is_last_attempt: None,
            epoch: None,
            may_have_run: None,
            bodies: None,
        };
        let mut receipt = self.link.push(check);
        receipt.is_receipt = true;
        receipt
    }

    fn announce_cancellation(&mut self) {
        if !std::mem::replace(&mut self.is_cancelled, true) {
            self.link.state.lock().cancelled.push(self.id);
            self.link.has_output.notify_one();
        }
    }

    /// Cancels the push, and waits up to `grace` for its handler to return. Not every consumer reports that.
    pub async fn cancel(mut self, grace: Duration) {
        if !self.is_open || !self.is_sent() {
            return;
        }
        self.announce_cancellation();
        let ended = async { while self.result().await.is_ok_and(|result| !result.is_last()) {} };
        let _ = timeout(grace, ended).await;
    }

    fn close(&mut self, notices: fn(&mut State) -> &mut Vec<i64>) {
        if !std::mem::take(&mut self.is_open) {
            return;
        }
        let mut state = self.link.state.lock();
        state.results.forget(self.id);
        if self.is_receipt {
            return;
        }
        state.turnover.on_cancel();
        if self.id > state.last_framed {
            state.queued.retain(|(id, _)| *id != self.id);
        } else if state.end.is_none() && !self.is_cancelled {
            notices(&mut state).push(self.id);
            self.link.has_output.notify_one();
        }
    }
}

impl Drop for PushHandle {
    fn drop(&mut self) {
        self.close(|state| &mut state.cancelled);
        if self.id < 0 {
            self.link.adopted.fetch_sub(1, Relaxed);
            self.link.exclusive.fetch_sub(self.is_exclusive.into(), Relaxed);
            self.link.has_news.notify_one();
        }
    }
}
