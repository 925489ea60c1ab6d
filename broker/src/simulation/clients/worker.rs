//! A consumer that keeps its slow jobs across streams, as the SDKs do.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hqueue_protocol::client::FrameStream;
use hqueue_protocol::dial::{DialOptions, Dialer};
use hqueue_protocol::generated::{TBrokerFrame, TConsumerFrame, TPush, TPushResult, TRunningJob};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::consumer::{Consumer, PATIENCE, decode, encode};
use crate::simulation::cluster::{BROKERS, Cluster, address};
use crate::simulation::history::Label;
use crate::simulation::world::host::{Host, millis};

const SLOW: Duration = Duration::from_millis(200);

type Outbox = mpsc::Sender<TConsumerFrame>;

struct Job {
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
        TConsumerFrame::new(Vec::from_iter(self.result.clone()), None, vec![self.name()], None)
    }
}

#[derive(Default)]
struct State {
    streams: BTreeMap<u8, Outbox>,
    /// By the id under which they are named. Finished ones stay until a broker cancels them.
    jobs: BTreeMap<i64, Job>,
    busy_threads: u8,
}

impl State {
    fn broadcast(&self, frame: &TConsumerFrame) {
        self.streams.values().for_each(|outbox| drop(outbox.try_send(frame.clone())));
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
    consumer: Consumer,
    threads: u8,
    state: Mutex<State>,
}

impl Worker {
    /// Runs until the handle is dropped.
    pub fn start(consumer: &Consumer, threads: u8, cluster: &Cluster, host: &Arc<Host>) -> AbortOnDropHandle<()> {
        let (dial, id) = (cluster.switch.dial(host), format!("worker-{}", fastrand::u32(..)));
        let worker = Arc::new(Self { consumer: consumer.clone(), threads, state: Mutex::default() });
        AbortOnDropHandle::new(tokio::spawn(async move {
            join_all((0..BROKERS).map(|broker| worker.stay_attached(broker, &dial, &id))).await;
        }))
    }

    async fn stay_attached(self: &Arc<Self>, broker: u8, dial: &DialOptions, id: &str) {
        let (dialer, mut handlers) = (Dialer::new(address(broker).to_string(), dial.clone()), JoinSet::new());
        loop {
            let running = self.state.lock().jobs.values().filter(|job| job.origin.is_none()).map(Job::name).collect();
            if let Ok(Some(stream)) = timeout(PATIENCE, self.consumer.attach(&dialer, id, self.threads, Some(running))).await {
                self.serve(broker, stream, &mut handlers).await;
                self.state.lock().name_jobs(|_, job| job.origin.is_none_or(|(origin, _)| origin == broker));
            }
            sleep(millis(100..500)).await;
        }
    }

    async fn serve(self: &Arc<Self>, broker: u8, stream: FrameStream, handlers: &mut JoinSet<()>) -> Option<()> {
        let ((mut reader, mut writer), (outbox, mut frames)) = (stream.split(), mpsc::channel(4096));
        self.state.lock().streams.insert(broker, outbox.clone());
        self.state.lock().name_jobs(|_, job| job.origin.is_none());
        let (mut heartbeats, mut heard) = (interval(Duration::from_secs(1)), Instant::now());
        while heard.elapsed() < PATIENCE {
            let frame = tokio::select! {
                frame = reader.read(usize::MAX, PATIENCE) => {
                    let TBrokerFrame { pushes, cancelled, moved, .. } = decode(&frame.ok()??);
                    let lists = |ids: &Option<Vec<i64>>, own: i64, job: &Job| {
                        ids.iter().flatten().any(|id| *id == own || job.origin == Some((broker, *id)))
                    };
                    self.state.lock().jobs.retain(|id, job| !lists(&cancelled, *id, job));
                    self.state.lock().name_jobs(|id, job| lists(&moved, id, job));
                    for push in pushes.into_iter().flatten() {
                        handlers.spawn(Arc::clone(self).handle(broker, push, outbox.clone()));
                    }
                    heard = Instant::now();
                    continue;
                }
                frame = frames.recv() => frame?,
                _ = heartbeats.tick() => TConsumerFrame::new(None, None, None, None),
            };
            writer.write(vec![encode(&frame).into()], |_| true).await.ok()?;
        }
        None
    }

    async fn handle(self: Arc<Self>, broker: u8, push: TPush, outbox: Outbox) {
        let answer = |consumed: i32, failure: Option<i32>, kept: Option<i32>| {
            let result = TPushResult::new(push.push_i_d, consumed, failure, None, None, kept, None);
            drop(outbox.try_send(TConsumerFrame::new(vec![result], None, None, kept.filter(|kept| *kept == 0))));
        };
        let messages = push.messages.as_deref().unwrap_or_default();
        if messages.is_empty() {
            return answer(0, None, None);
        } else if self.state.lock().busy_threads == self.threads {
            return answer(0, None, Some(0));
        }
        self.state.lock().busy_threads += 1;
        let (mut consumed, mut failure, id) = (0, None, fastrand::i64(..0));
        for message in messages {
            let (time, outcome) = (self.consumer.handler)(Label::of(message));
            if time >= SLOW {
                answer(std::mem::take(&mut consumed), None, Some(1));
                let name = TRunningJob::new(id, push.partition_i_d, Vec::from_iter(message.id.clone()), 0, push.attempt);
                let job = Job { origin: Some(broker).zip(push.push_i_d), name, started: Instant::now(), result: None };
                self.state.lock().jobs.insert(id, job);
            }
            failure = self.consumer.run(Label::of(message), time, outcome).await;
            consumed += i32::from(failure.is_none());
            if failure.is_some() || time >= SLOW {
                break;
            }
        }
        answer(consumed, failure, None);
        let mut state = self.state.lock();
        state.jobs.entry(id).and_modify(|job| job.result = Some(TPushResult::new(id, consumed, failure, None, None, None, None)));
        state.name_jobs(|other, job| other == id && job.origin.is_none());
        state.busy_threads -= 1;
        state.broadcast(&TConsumerFrame::new(None, None, None, i32::from(self.threads)));
    }
}
