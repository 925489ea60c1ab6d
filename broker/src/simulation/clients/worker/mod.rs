//! A consumer that keeps its jobs and their results across streams, as the SDKs do.
//!
//! Unlike them, it runs a push even if that conflicts with one of its jobs, so that it hides no fault of a broker.

mod cut;
mod ledger;
mod state;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::client::FrameStream;
use hqueue_protocol::dial::{DialOptions, Dialer};
use hqueue_protocol::generated::{
    TBrokerFrame, TConsumerFrame, TDeclaredSchedule, TPush, TPushFailure, TRegistration, TRunningJob, TTask,
};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

pub use self::cut::Step;
use self::state::{FrameSender, Job, State, result_of};
use super::consumer::{Consumer, ConsumerWith, PATIENCE, decode, encode, registration};
use crate::simulation::cluster::{BROKERS, Cluster, address};
use crate::simulation::history::Label;
use crate::simulation::world::host::{Host, millis};
use crate::wire::read_id;

const SLOW: Duration = Duration::from_millis(200);
/// A handler returns this to have its job retried after `DEFERRAL`. It is not a value of the protocol.
pub const DEFERRED: TPushFailure = TPushFailure(-1);
pub const DEFERRAL: Duration = Duration::from_secs(3);

/// Like a consumer's `Handler`, and also sees the job's push.
pub type JobHandler = Box<dyn Fn(Label, &TPush) -> (Duration, Option<TPushFailure>) + Send + Sync>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sdk {
    Current,
    /// It leaves out the optional parts of the protocol: epochs, progress within a push, and finished jobs.
    IgnoresEpochs,
    /// It names its jobs without their epochs.
    NamesNoEpochs,
    /// A planted fault: it reports its results under the epoch of their partition's latest push.
    ForgesEpochs,
}

pub struct Worker {
    sdk: Sdk,
    consumer: ConsumerWith<JobHandler>,
    threads: u16,
    tasks: Option<Vec<TTask>>,
    state: Mutex<State>,
}

impl Worker {
    pub fn new(consumer: ConsumerWith<JobHandler>, threads: u8, tasks: Option<Vec<TTask>>) -> Arc<Self> {
        Self::with_sdk(Sdk::Current, consumer, threads.into(), tasks)
    }

    pub fn with_sdk(sdk: Sdk, consumer: ConsumerWith<JobHandler>, threads: u16, tasks: Option<Vec<TTask>>) -> Arc<Self> {
        Arc::new(Self { sdk, consumer, threads, tasks, state: Mutex::default() })
    }

    /// Spawns a worker without a list of tasks.
    pub fn start(consumer: &Consumer, threads: u8, cluster: &Cluster, host: &Arc<Host>) -> AbortOnDropHandle<()> {
        let Consumer { queue, history, handler } = consumer.clone();
        let handler: JobHandler = Box::new(move |label, _| handler(label));
        Self::new(ConsumerWith { queue, history, handler }, threads, None).spawn(cluster, host)
    }

    /// Runs until the handle is dropped or its host crashes.
    pub fn spawn(self: &Arc<Self>, cluster: &Cluster, host: &Arc<Host>) -> AbortOnDropHandle<()> {
        self.spawn_for(0..BROKERS, cluster, host)
    }

    /// The same, but it attaches only to these brokers.
    pub fn spawn_for(self: &Arc<Self>, brokers: Range<u8>, cluster: &Cluster, host: &Arc<Host>) -> AbortOnDropHandle<()> {
        let dial = cluster.switch.dial(host);
        let id = format!("worker-{}", fastrand::u32(..));
        let worker = Arc::clone(self);
        let crashed = host.crashed.clone();
        AbortOnDropHandle::new(tokio::spawn(async move {
            crashed.run_until_cancelled(join_all(brokers.map(|broker| worker.stay_attached(broker, &dial, &id)))).await;
        }))
    }

    /// Sets the filter of its next registrations.
    pub fn set_topics(&self, topics: Vec<Vec<u8>>) {
        self.state.lock().topics = Some(topics);
    }

    /// Sets the schedules of its next registrations.
    pub fn set_schedules(&self, schedules: Vec<TDeclaredSchedule>) {
        self.state.lock().schedules = Some(schedules);
    }

    /// Sets the subscriber of its next registrations.
    pub fn set_subscriber(&self, name: &'static str) {
        self.state.lock().subscriber = Some(name);
    }

    /// Breaks the stream on which this step happens next, and returns at that moment. Dropping the future calls that off.
    pub async fn cut_at(&self, step: Step) {
        let happened = self.state.lock().cut.aim(step);
        drop(happened.await);
    }

    pub fn is_idle(&self) -> bool {
        self.state.lock().busy_threads == 0
    }

    /// Asks the brokers for no more jobs. The running ones continue.
    pub fn detach(&self) {
        let mut state = self.state.lock();
        state.is_leaving = true;
        state.broadcast(&TConsumerFrame::new(None, true, None, None, None));
    }

    async fn stay_attached(self: &Arc<Self>, broker: u8, dial: &DialOptions, id: &str) {
        let dialer = Dialer::new(address(broker).to_string(), dial.clone());
        let mut handlers = JoinSet::new();
        while !self.state.lock().is_leaving {
            let running = self.state.lock().named();
            let finished = self.state.lock().ledger.unconfirmed();
            let subscriber = self.state.lock().subscriber.unwrap_or("s");
            let schedules = self.state.lock().schedules.clone();
            let registration = TRegistration {
                subscriber: Some(subscriber.into()),
                worker_i_d: Some(id.to_owned()),
                running: Some(running.clone()),
                finished: Some(finished.clone()),
                topics: self.state.lock().topics.clone(),
                tasks: self.tasks.clone(),
                schedules,
                runs_tasks: self.tasks.is_some().then_some(true),
                ..registration(self.threads)
            };
            if let Ok(Some(stream)) = timeout(PATIENCE, self.consumer.attach(&dialer, id, registration)).await {
                let (to_broker, frames) = mpsc::channel(4096);
                self.state.lock().begin_stream(broker, to_broker, &running, &finished);
                self.serve(broker, stream, frames, &mut handlers).await;
                self.state.lock().end_stream(broker);
            }
            sleep(millis(100..250)).await;
        }
        handlers.join_all().await;
    }

    async fn serve(
        self: &Arc<Self>,
        broker: u8,
        stream: FrameStream,
        mut frames: mpsc::Receiver<TConsumerFrame>,
        handlers: &mut JoinSet<()>,
    ) -> Option<()> {
        let (mut reader, mut writer) = stream.split();
        let mut heartbeats = interval(Duration::from_secs(1));
        let mut heard = Instant::now();
        let pass = |step, happens: bool| (!(happens && self.state.lock().cut.strikes(step))).then_some(());
        pass(Step::Attached, true)?;
        while heard.elapsed() < PATIENCE {
            let frame = tokio::select! {
                frame = reader.read(usize::MAX, PATIENCE) => {
                    let frame: TBrokerFrame = decode(&frame.ok()??);
                    let has_jobs = frame.pushes.iter().flatten().any(|push| push.messages.iter().flatten().next().is_some());
                    if pass(Step::PushSent, has_jobs).is_none() {
                        // The pushes for the other slots are lost too.
                        sleep(millis(0..300)).await;
                        return None;
                    }
                    self.receive(broker, frame, handlers)?;
                    heard = Instant::now();
                    continue;
                }
                frame = frames.recv() => frame?,
                _ = heartbeats.tick() => TConsumerFrame::new(None, None, None, None, None),
            };
            let results = frame.results.as_deref().unwrap_or_default();
            pass(Step::ResultReady, results.iter().any(|result| result.kept.is_none()))?;
            pass(Step::JobStarted, results.iter().any(|result| result.kept > Some(0)))?;
            writer.write(vec![encode(&frame).into()], |_| true).await.ok()?;
            pass(Step::ResultSent, !results.is_empty())?;
        }
        None
    }

    /// Returns `None` if the frame ends its stream.
    fn receive(self: &Arc<Self>, broker: u8, frame: TBrokerFrame, handlers: &mut JoinSet<()>) -> Option<()> {
        let TBrokerFrame { pushes, cancelled, moved, error, .. } = frame;
        let cancelled = cancelled.unwrap_or_default();
        let moved = moved.unwrap_or_default();
        let lists_push = |ids: &[i64], job: &Job| ids.iter().any(|id| job.origin == Some((broker, *id)));
        self.cancel(|id, job| cancelled.contains(&id) || lists_push(&cancelled, job));
        let mut state = self.state.lock();
        state.withdrawn.extend(cancelled.iter().chain(&moved).map(|id| (broker, *id)));
        state.name_jobs(|_, job| lists_push(&moved, job));
        state.name_jobs_to(&[broker], |id, _| moved.contains(&id));
        if error.is_some() {
            return None;
        }
        state.jobs.retain(|_, job| !(job.result.is_some() && job.is_from(broker)));
        for push in pushes.into_iter().flatten() {
            if push.messages.as_ref().is_some_and(|messages| !messages.is_empty()) {
                let partition = push.partition_i_d;
                state.jobs.retain(|_, job| !(job.result.is_some() && job.name.partition_i_d == partition));
                state.ledger.confirm(broker, partition);
                if self.sdk == Sdk::ForgesEpochs {
                    state.ledger.forge_epoch(partition, push.epoch);
                }
            }
            handlers.spawn(Arc::clone(self).handle(broker, push, state.streams[&broker].clone()));
        }
        Some(())
    }

    fn cancel(&self, matches: impl Fn(i64, &Job) -> bool) {
        let mut state = self.state.lock();
        for (id, job) in state.jobs.iter().filter(|(id, job)| job.result.is_none() && matches(**id, job)) {
            tracing::info!(label = ?job.label, "a running job is cancelled");
            self.consumer.history.lock().cancelled.insert((job.label, job.started));
            state.give_back(*id);
        }
        state.jobs.retain(|id, job| !matches(*id, job));
    }

    async fn handle(self: Arc<Self>, broker: u8, push: TPush, to_broker: FrameSender) {
        let push_id = push.push_i_d.unwrap();
        let answer = |consumed: i32, failure: Option<i32>, kept: Option<i32>| {
            let result = result_of(push_id, consumed, failure, kept);
            drop(to_broker.try_send(TConsumerFrame::new(vec![result], None, None, kept.filter(|kept| *kept == 0), None)));
        };
        let messages = push.messages.as_deref().unwrap_or_default();
        // A push can cross the request to leave. The SDKs give it back.
        let is_leaving = self.state.lock().is_leaving;
        if messages.is_empty() {
            return answer(0, None, None);
        } else if is_leaving || self.state.lock().busy_threads == self.threads {
            return answer(0, None, Some(0));
        }
        self.state.lock().busy_threads += 1;
        let began = Instant::now();
        let epoch = push.epoch.filter(|_| self.sdk != Sdk::IgnoresEpochs);
        let mut reported = 0;
        let mut consumed = 0;
        let mut failure = None;
        let mut kept = None;
        for (position, message) in messages.iter().enumerate() {
            if to_broker.is_closed() || self.state.lock().withdrawn.contains(&(broker, push_id)) {
                kept = Some(0);
                break;
            }
            let label = Label::of(message);
            let (time, outcome) = (self.consumer.handler)(label, &push);
            tracing::debug!(?label, id = ?message.id.as_ref().map(read_id), ?time, broker, push.attempt, "a run starts");
            // The handler's time is known in advance, so giving messages back needs no timer.
            let is_slow = began.elapsed() + time >= SLOW;
            if is_slow || (epoch.is_some() && consumed > 0) {
                let rest = if is_slow { 1 } else { messages.len() - position };
                answer(std::mem::take(&mut consumed), None, rest.try_into().ok());
                reported = position;
            }
            let id = fastrand::i64(..0);
            let ids: Vec<_> = messages[reported..=position].iter().filter_map(|message| message.id.clone()).collect();
            let attempt = if reported == 0 { push.attempt } else { Some(1) };
            let name =
                TRunningJob::new(id, push.partition_i_d, ids, 0, attempt, epoch.filter(|_| self.sdk != Sdk::NamesNoEpochs), None);
            let job = Job { label, origin: Some((broker, push_id)), epoch, name, started: Instant::now(), result: None };
            self.state.lock().jobs.insert(id, job);
            failure = self.consumer.run(label, time, outcome).await;
            consumed += i32::from(failure.is_none());
            self.state.lock().end_job(id, consumed, failure, is_slow);
            if failure.is_some() || is_slow {
                break;
            }
        }
        answer(consumed, failure, kept);
        let mut state = self.state.lock();
        state.busy_threads -= 1;
        state.broadcast(&TConsumerFrame::new(None, None, None, i32::from(self.threads), None));
    }
}
