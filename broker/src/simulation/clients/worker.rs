//! A consumer that keeps its slow jobs across streams, as the SDKs do.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::client::FrameStream;
use hqueue_protocol::dial::{DialOptions, Dialer};
use hqueue_protocol::generated::{TBrokerFrame, TConsumerFrame, TPush, TPushFailure, TPushResult, TRunningJob, TTask};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::consumer::{Consumer, ConsumerWith, PATIENCE, decode, encode};
use crate::simulation::cluster::{BROKERS, Cluster, address};
use crate::simulation::history::Label;
use crate::simulation::world::host::{Host, millis};

const SLOW: Duration = Duration::from_millis(200);
/// A handler returns this to have its job retried after `DEFERRAL`. It is not a value of the protocol.
pub const DEFERRED: TPushFailure = TPushFailure(-1);
pub const DEFERRAL: Duration = Duration::from_secs(3);

/// Like a consumer's `Handler`, and also sees the job's push.
pub type JobHandler = Box<dyn Fn(Label, &TPush) -> (Duration, Option<TPushFailure>) + Send + Sync>;
type FrameSender = mpsc::Sender<TConsumerFrame>;

struct Job {
    label: Label,
    /// The broker and the id of its push, until the job is named.
    origin: Option<(u8, i64)>,
    name: TRunningJob,
    started: Instant,
    result: Option<TPushResult>,
}

impl Job {
    fn name(&self) -> TRunningJob {
        TRunningJob { running_ms: self.started.elapsed().as_millis().try_into().ok(), ..self.name.clone() }
    }

    fn frame(&self) -> TConsumerFrame {
        TConsumerFrame::new(Vec::from_iter(self.result.clone()), None, vec![self.name()], None, None)
    }
}

#[derive(Default)]
struct State {
    streams: BTreeMap<u8, FrameSender>,
    /// By the id under which they are named. Successful ones stay until a broker cancels them.
    jobs: BTreeMap<i64, Job>,
    /// The pushes that were cancelled or moved on the current streams, by broker and id.
    withdrawn: BTreeSet<(u8, i64)>,
    busy_threads: u8,
    is_leaving: bool,
}

impl State {
    fn broadcast(&self, frame: &TConsumerFrame) {
        self.streams.values().for_each(|to_broker| drop(to_broker.try_send(frame.clone())));
    }

    /// An old failure must not be reported to the partition's next owner.
    fn forget_failures(&mut self, push: &TPush) {
        let has_failed = |job: &Job| job.result.as_ref().is_some_and(|result| result.failure.is_some());
        self.jobs.retain(|_, job| !(has_failed(job) && job.name.partition_i_d == push.partition_i_d));
    }

    /// Ends a job that is forgotten. A broker that knows its name would otherwise adopt it later, and wait for its result.
    fn give_back(&self, id: i64) {
        self.broadcast(&TConsumerFrame::new(vec![result_of(id, 0, None, Some(0))], None, None, None, None));
    }

    fn name_jobs(&mut self, matches: impl Fn(i64, &Job) -> bool) {
        let mut frames = Vec::new();
        for (_, job) in self.jobs.iter_mut().filter(|(id, job)| matches(**id, job)) {
            job.origin = None;
            frames.push(job.frame());
        }
        frames.iter().for_each(|frame| self.broadcast(frame));
    }
}

pub struct Worker {
    consumer: ConsumerWith<JobHandler>,
    threads: u8,
    tasks: Option<Vec<TTask>>,
    state: Mutex<State>,
}

impl Worker {
    pub fn new(consumer: ConsumerWith<JobHandler>, threads: u8, tasks: Option<Vec<TTask>>) -> Arc<Self> {
        Arc::new(Self { consumer, threads, tasks, state: Mutex::default() })
    }

    /// Spawns a worker without a list of tasks.
    pub fn start(consumer: &Consumer, threads: u8, cluster: &Cluster, host: &Arc<Host>) -> AbortOnDropHandle<()> {
        let Consumer { queue, history, handler } = consumer.clone();
        let handler: JobHandler = Box::new(move |label, _| handler(label));
        Self::new(ConsumerWith { queue, history, handler }, threads, None).spawn(cluster, host)
    }

    /// Runs until the handle is dropped.
    pub fn spawn(self: &Arc<Self>, cluster: &Cluster, host: &Arc<Host>) -> AbortOnDropHandle<()> {
        let dial = cluster.switch.dial(host);
        let id = format!("worker-{}", fastrand::u32(..));
        let worker = Arc::clone(self);
        AbortOnDropHandle::new(tokio::spawn(async move {
            join_all((0..BROKERS).map(|broker| worker.stay_attached(broker, &dial, &id))).await;
        }))
    }

    /// Asks the brokers for no more jobs. The running ones continue.
    pub fn detach(&self) {
        let mut state = self.state.lock();
        state.is_leaving = true;
        state.broadcast(&TConsumerFrame::new(None, true, None, None, None));
    }

    async fn stay_attached(self: &Arc<Self>, broker: u8, dial: &DialOptions, id: &str) {
        let (dialer, mut handlers) = (Dialer::new(address(broker).to_string(), dial.clone()), JoinSet::new());
        while !self.state.lock().is_leaving {
            let running: Vec<_> = self.state.lock().jobs.values().filter(|job| job.origin.is_none()).map(Job::name).collect();
            let registered: Vec<i64> = running.iter().filter_map(|job| job.push_i_d).collect();
            let attach = self.consumer.attach(&dialer, id, self.threads, Some(running), self.tasks.clone());
            if let Ok(Some(stream)) = timeout(PATIENCE, attach).await {
                self.serve(broker, stream, &registered, &mut handlers).await;
                self.state.lock().name_jobs(|_, job| job.origin.is_none_or(|(origin, _)| origin == broker));
            }
            sleep(millis(100..500)).await;
        }
        handlers.join_all().await;
    }

    async fn serve(
        self: &Arc<Self>,
        broker: u8,
        stream: FrameStream,
        registered: &[i64],
        handlers: &mut JoinSet<()>,
    ) -> Option<()> {
        let ((mut reader, mut writer), (to_broker, mut frames)) = (stream.split(), mpsc::channel(4096));
        self.state.lock().streams.insert(broker, to_broker.clone());
        self.state.lock().withdrawn.retain(|(origin, _)| *origin != broker);
        self.state.lock().name_jobs(|_, job| job.origin.is_none());
        for id in registered {
            let state = self.state.lock();
            if !state.jobs.contains_key(id) {
                state.give_back(*id);
            }
        }
        let (mut heartbeats, mut heard) = (interval(Duration::from_secs(1)), Instant::now());
        while heard.elapsed() < PATIENCE {
            let frame = tokio::select! {
                frame = reader.read(usize::MAX, PATIENCE) => {
                    let TBrokerFrame { pushes, cancelled, moved, .. } = decode(&frame.ok()??);
                    let lists = |ids: &Option<Vec<i64>>, own: i64, job: &Job| {
                        ids.iter().flatten().any(|id| *id == own || job.origin == Some((broker, *id)))
                    };
                    self.state.lock().withdrawn.extend(cancelled.iter().chain(&moved).flatten().map(|id| (broker, *id)));
                    self.cancel(|id, job| lists(&cancelled, id, job));
                    self.state.lock().name_jobs(|id, job| lists(&moved, id, job));
                    for push in pushes.into_iter().flatten() {
                        self.state.lock().forget_failures(&push);
                        handlers.spawn(Arc::clone(self).handle(broker, push, to_broker.clone()));
                    }
                    heard = Instant::now();
                    continue;
                }
                frame = frames.recv() => frame?,
                _ = heartbeats.tick() => TConsumerFrame::new(None, None, None, None, None),
            };
            writer.write(vec![encode(&frame).into()], |_| true).await.ok()?;
        }
        None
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
        if messages.is_empty() {
            return answer(0, None, None);
        } else if self.state.lock().busy_threads == self.threads {
            return answer(0, None, Some(0));
        }
        self.state.lock().busy_threads += 1;
        let (mut consumed, mut failure, id) = (0, None, fastrand::i64(..0));
        let mut kept = None;
        for message in messages {
            if to_broker.is_closed() || self.state.lock().withdrawn.contains(&(broker, push_id)) {
                kept = Some(0);
                break;
            }
            let (time, outcome) = (self.consumer.handler)(Label::of(message), &push);
            if time >= SLOW {
                answer(std::mem::take(&mut consumed), None, Some(1));
                let name = TRunningJob::new(id, push.partition_i_d, Vec::from_iter(message.id.clone()), 0, push.attempt);
                let job = Job {
                    label: Label::of(message),
                    origin: Some((broker, push_id)),
                    name,
                    started: Instant::now(),
                    result: None,
                };
                self.state.lock().jobs.insert(id, job);
            }
            failure = self.consumer.run(Label::of(message), time, outcome).await;
            consumed += i32::from(failure.is_none());
            if failure.is_some() || time >= SLOW {
                break;
            }
        }
        answer(consumed, failure, kept);
        let mut state = self.state.lock();
        state.jobs.entry(id).and_modify(|job| job.result = Some(result_of(id, consumed, failure, None)));
        state.name_jobs(|other, job| other == id && job.origin.is_none());
        state.busy_threads -= 1;
        state.broadcast(&TConsumerFrame::new(None, None, None, i32::from(self.threads), None));
    }
}

fn result_of(id: i64, consumed: i32, failure: Option<i32>, kept: Option<i32>) -> TPushResult {
    let mut result = TPushResult::new(id, consumed, failure, None, None, kept, None);
    if failure == Some(DEFERRED.0) {
        result.failure = Some(TPushFailure::BUSY.0);
        result.retry_after_ms = DEFERRAL.as_millis().try_into().ok();
    }
    result
}
